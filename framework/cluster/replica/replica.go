// Package replica describes the condition of a station's replicas, and decides whether the cluster can do without them. It has only types
// and pure functions. Package replication determines the condition, and package cluster sends it with each heartbeat.
package replica

import (
	"slices"

	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/id"
)

// Condition holds three facts about a station's replica of a script, including the script's instances. The zero value means that the
// replica is complete, intact and writable. A station of version 0.2.0 always reports that.
type Condition struct {
	// Incomplete is set until the first copy has finished, and while the replica is being replaced. A complete replica may still lag.
	Incomplete bool `json:"incomplete,omitzero"`
	// Damaged is set if the script or one of its instances has lost data, and the operator has not accepted the loss.
	Damaged bool `json:"damaged,omitzero"`
	// DamagedLocally is set along with Damaged if this station's own disk has lost data, which another damaged replica may still have.
	// Otherwise, the loss was copied along with the data.
	DamagedLocally bool `json:"damaged_locally,omitzero"`
	// Unwritable is set if storage refuses the replica's commits or files.
	Unwritable bool `json:"unwritable,omitzero"`
}

// Status is the condition of all of a station's replicas.
type Status struct {
	Default    Condition               `json:"default,omitzero"`     // of the scripts that are not in Exceptions
	Exceptions map[id.Object]Condition `json:"exceptions,omitempty"` // has at most maxExceptions elements
	// UnknownLoss is set if the station has lost data of unknown objects. That may include commits that no other station has received.
	UnknownLoss bool `json:"unknown_loss,omitzero"`
}

// maxExceptions keeps a heartbeat small.
const maxExceptions = 500

// NewStatus returns a Status with the given default and exceptions. If there are too many exceptions, each of their faults applies to all
// scripts.
func NewStatus(usual Condition, exceptions map[id.Object]Condition) Status {
	if len(exceptions) <= maxExceptions {
		return Status{Default: usual, Exceptions: exceptions}
	}
	for _, c := range exceptions {
		usual.Incomplete = usual.Incomplete || c.Incomplete
		usual.Damaged = usual.Damaged || c.Damaged
		usual.DamagedLocally = usual.DamagedLocally || c.DamagedLocally
		usual.Unwritable = usual.Unwritable || c.Unwritable
	}
	return Status{Default: usual}
}

// IsFlawless reports whether all replicas are complete, intact and writable.
func (s Status) IsFlawless() bool { return s.Default == Condition{} && len(s.Exceptions) == 0 }

// Of returns the condition of a script's replica.
func (s Status) Of(script id.Object) Condition {
	if c, differs := s.Exceptions[script]; differs {
		return c
	}
	return s.Default
}

// CodeLagging is the error code for a replica that has not caught up.
const CodeLagging = "replica_behind"

// Handover is a planned change of home.
type Handover struct {
	From, To id.Station
	Scripts  []id.Object
	Progress func(left int) // receives the number of objects and instances that To is known to lack
}

// Removal is the plan to remove a station from the cluster.
type Removal struct {
	Station   id.Station
	Reachable bool                  // the station can still hand over its commits
	Status    Status                // as last reported by the station
	Others    map[id.Station]Status // the other stations that respond
}

// AtRisk returns the sorted scripts that the removal could cost data. A reachable station is needed until each script runs on another
// station, and while it may have data that the others have lost. An unreachable station is needed only if no other has a complete replica.
func (r *Removal) AtRisk(scripts map[id.Object]lineage.Ownership) (atRisk []id.Object) {
	isComplete := func(c Condition) bool { return !c.Incomplete }
	isIntact := func(c Condition) bool { return !c.Incomplete && !c.Damaged }
	for script, l := range scripts {
		home, homeResponds := r.Others[l.Home]
		needed := r.Reachable || !r.anyOther(script, isComplete)
		switch own := r.Status.Of(script); {
		case l.IsOpen() && homeResponds && !home.Of(script).Incomplete:
			mayHelp := home.Of(script).Damaged && isIntact(own) || home.Of(script).DamagedLocally && isComplete(own)
			needed = r.Reachable && mayHelp && !r.anyOther(script, isIntact)
		case own.Incomplete && l.Home != r.Station && l.Former != r.Station: // the station is of no help
			needed = false
		}
		if needed {
			atRisk = append(atRisk, script)
		}
	}
	slices.Sort(atRisk)
	return atRisk
}

// anyOther reports whether the replica on one of the other stations satisfies ok.
func (r *Removal) anyOther(script id.Object, ok func(Condition) bool) bool {
	for _, s := range r.Others {
		if ok(s.Of(script)) {
			return true
		}
	}
	return false
}
