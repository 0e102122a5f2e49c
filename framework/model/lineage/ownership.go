// Package lineage has the rules for the copies of one object as pure functions: who has to take over
// what, where two copies parted, and whether they can be joined. It knows no network, no clock and
// no goroutine, so that a simulation can run it.
//
// An object has one line of commits, and each station's copy is a beginning of it. The time during which one station is the
// object's home is an epoch, and a home that writes without a break makes a run of commits. If a station went on writing while
// another one had taken over, or forgot commits that others have, the copies have parted: what only one of them has is a branch.
package lineage

import (
	"fmt"
	"slices"

	"github.com/dbbasic/station/sdk/id"
)

// Position says how far a copy is: the epoch of its last commit in the upper 24 bits, and the
// number of its commits in the lower 40. The number goes on from epoch to epoch. It is 0 where there is no copy. Two commits may
// have the same one, if a station forgot the first: see Place.
type Position uint64

const numberBits = 40

// At is the Position after so many commits, the last one of an epoch.
func At(epoch, number uint64) Position { return Position(epoch<<numberBits | number) }

// Epoch is that of the last commit.
func (p Position) Epoch() uint64 { return uint64(p >> numberBits) }

// Number counts the commits from the object's first one on.
func (p Position) Number() uint64 { return uint64(p & (1<<numberBits - 1)) }

// Next is the Position after one more commit in the same epoch.
func (p Position) Next() Position { return p + 1 }

func (p Position) String() string { return fmt.Sprintf("%d/%d", p.Epoch(), p.Number()) }

// EpochStart is what a home tells the registry when it begins an epoch.
type EpochStart struct {
	Epoch uint64 // that begins
	After uint64 // the epoch of the last commit of the home's copy
}

// Ownership is what the registry knows of an object's commits. A station may write only while it is the
// home and the line is open.
type Ownership struct {
	Home         id.Station `json:"home"`
	Epoch        uint64     `json:"epoch"`
	StartedEpoch uint64     `json:"begun"`           // the last epoch that its home has begun; in those after it nobody wrote
	FirstEpoch   uint64     `json:"born,omitempty"`  // copies from before that epoch are of an earlier life of the object
	Since        int64      `json:"since,omitempty"` // when Home got the object, in Unix milliseconds; only to be shown
}

// New is the line of an object that has no commits yet, so that its home has nothing to ask for.
// Before is the line of the object's earlier life, or the zero value.
func New(home id.Station, before Ownership) Ownership {
	l := Ownership{Home: home, Epoch: before.Epoch + 1, StartedEpoch: before.Epoch + 1}
	if before.Epoch > 0 {
		l.FirstEpoch = l.Epoch
	}
	return l
}

// IsOpen reports whether the home has begun its epoch.
func (l Ownership) IsOpen() bool { return l.Epoch == l.StartedEpoch }

// MoveTo gives the object to a station, which then has to begin the next epoch. It may be the
// home itself, if that one has lost commits.
func (l Ownership) MoveTo(s id.Station) Ownership {
	l.Home = s
	l.Epoch++
	return l
}

// StartEpoch opens the epoch of the home. It becomes a later one if the home's copy is ahead of a registry that has lost something.
func (l Ownership) StartEpoch(s EpochStart) Ownership {
	l.Epoch = max(l.Epoch, s.After+1)
	l.StartedEpoch = l.Epoch
	return l
}

// ChangeSet are the names of what some commits changed or deleted.
type ChangeSet struct{ Keys, Files []string }

// CanMerge reports whether a branch can be joined with the home's line: whether that one, since they
// parted, has changed nothing that the branch changed too.
func CanMerge(own, branch ChangeSet) bool {
	return !overlap(own.Keys, branch.Keys) && !overlap(own.Files, branch.Files)
}

func overlap(a, b []string) bool {
	in := make(map[string]bool, len(a))
	for _, name := range a {
		in[name] = true
	}
	return slices.ContainsFunc(b, func(name string) bool { return in[name] })
}
