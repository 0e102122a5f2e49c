package health

import (
	"strings"

	"github.com/dbbasic/station/sdk/errs"
)

// Health says what a station needs to answer calls, and whether it has it.
type Health struct {
	Checks []Check // each of CheckPlugins, CheckStorage and CheckRegistry once, in this order, and CheckReplicas in a cluster
}

// Disk is the room on a disk, in bytes.
type Disk struct{ Free, Total uint64 }

// Check is one thing that a station needs.
type Check struct {
	Name    string
	Problem string // what is missing, one or several sentences; empty where nothing is
	Minor   bool   // calls are answered all the same
}

// What is checked.
const (
	CheckPlugins  = "plugins"     // all are up and well
	CheckStorage  = "storage"     // it takes changes
	CheckRegistry = "registry"    // it takes changes: of source versions, and in a cluster of its members
	CheckReplicas = "replication" // the station has caught up with its peers since it started
)

// Check returns the check with the given name, or nil if there is none.
func (h Health) Check(name string) *Check {
	for i := range h.Checks {
		if h.Checks[i].Name == name {
			return &h.Checks[i]
		}
	}
	return nil
}

// Ready gives nil where the station answers calls, else errs.Unavailable (not_ready) that says
// what is missing.
func (h Health) Ready() error {
	var missing []string
	for _, c := range h.Checks {
		if c.Problem != "" && !c.Minor {
			missing = append(missing, c.Name+": "+c.Problem)
		}
	}
	if len(missing) == 0 {
		return nil
	}
	return errs.New(errs.Unavailable, "not_ready", "The station is not ready. %s", strings.Join(missing, " "))
}
