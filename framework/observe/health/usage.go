package health

import (
	"fmt"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/sdk/id"
)

// These constants name the settings in the limits block that restrict the size of an object's data.
const (
	LimitState     = "state"
	LimitFileCount = "file_count"
	LimitFileBytes = "total_file_size"
)

const (
	// AlmostFull is the fraction of a limit at which an object is reported as almost full.
	AlmostFull = 0.8
	// criticallyFull is the fraction of a limit at which the problem becomes critical.
	criticallyFull = 0.95
)

// Usage describes how much of one limit an object uses, measured in bytes or as a number of files. Used can exceed Limit.
type Usage struct {
	Setting string
	Used    int64
	Limit   int64
}

// Ratio returns the fraction of the limit that is used.
func (u Usage) Ratio() float64 { return float64(u.Used) / float64(u.Limit) }

// Percent returns the percentage of the limit that is used, rounded down.
func (u Usage) Percent() int64 { return u.Used * 100 / u.Limit }

// FullReason reports an object that has reached AlmostFull for at least one of its limits.
func FullReason(object id.Object, usage []Usage) Reason {
	r := Reason{Kind: ReasonFull, Grade: Warning, Object: object}
	var problems, settings []string
	for _, u := range usage {
		if u.Ratio() < AlmostFull {
			continue
		}
		if u.Ratio() >= criticallyFull {
			r.Grade = Critical
		}
		r.Weight = max(r.Weight, uint64(u.Percent()))
		problems = append(problems, fmt.Sprintf("%d%% of its limit of %s", u.Percent(), u.limitText()))
		settings = append(settings, "limits."+u.Setting)
	}
	r.Problem = fmt.Sprintf("The object %s uses %s.", object, strings.Join(problems, " and "))
	r.Advice = fmt.Sprintf("Delete data, or raise %s.", strings.Join(settings, " and "))
	return r
}

// MinHistory is the minimum period that an object's history is expected to cover. If the size limit forces the history to drop more recent
// changes, the station reports a problem.
const MinHistory = 24 * time.Hour

// ShortHistoryReason reports an object whose history has dropped changes that are less than MinHistory old. largest lists the key
// prefixes that take the most room.
func ShortHistoryReason(object id.Object, limit int64, largest []string) Reason {
	advice := "Raise history.size, or list keys that you would never restore in object.history.except."
	if len(largest) > 0 {
		advice += fmt.Sprintf(` The keys that take the most room start with "%s".`, strings.Join(largest, `" or "`))
	}
	return Reason{
		Kind: ReasonHistory, Grade: Warning, Object: object,
		Problem: fmt.Sprintf("The history of the object %s holds less than a day of changes because it is limited to %s.",
			object, textutil.Size(limit)),
		Advice: advice,
	}
}

func (u Usage) limitText() string {
	switch u.Setting {
	case LimitFileCount:
		return fmt.Sprintf("%d files", u.Limit)
	case LimitFileBytes:
		return textutil.Size(u.Limit) + " for files"
	}
	return textutil.Size(u.Limit) + " for state"
}
