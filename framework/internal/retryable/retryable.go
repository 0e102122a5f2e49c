// Package retryable defines which errors allow another attempt, with one policy for each kind of work. No policy retries a nil error.
package retryable

import (
	"errors"
	"slices"

	"github.com/dbbasic/station/sdk/errs"
)

// Read reports whether a read may succeed later, because its source was unreachable, overloaded or slow.
func Read(err error) bool { return isAny(err, errs.Unavailable, errs.Unknown, errs.Busy, errs.Timeout) }

// Storage reports whether an idempotent storage operation may succeed once storage has restarted.
func Storage(err error) bool { return isAny(err, errs.Unavailable, errs.Unknown, errs.OutOfSequence) }

// Run reports whether a job or a migration batch failed because of the station rather than the script. A timeout counts against the script.
func Run(err error) bool { return Storage(err) || isAny(err, errs.Busy, errs.Fenced) }

// outageCodes are the errs.Unavailable codes that a restart, a failover or a move causes.
var outageCodes = []string{
	"cluster_down", "home_down", "home_unknown", "no_leader", "no_lease", "object_moving", "replica_behind",
	"stopping", "storage_down",
}

// Outage reports whether err, or an error that it wraps, means that a station or a plugin is unreachable for now.
// Unlike Read, it excludes failures that last until the operator acts, such as a full disk or an unreadable file.
func Outage(err error) bool {
	e, ok := errors.AsType[*errs.Error](err)
	if !ok {
		return false
	}
	lostConnection := e.Kind == errs.Unknown
	return lostConnection || slices.Contains(outageCodes, e.Code) || Outage(e.Err)
}

func isAny(err error, kinds ...errs.Kind) bool { return slices.Contains(kinds, errs.KindOf(err)) }
