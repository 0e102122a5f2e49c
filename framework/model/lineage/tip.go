package lineage

import (
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/archive"
)

// Tip describes how much of an object a replica has. Stations exchange tips to find out what to send.
type Tip struct {
	Position    Position `json:"position"`      // 0 for a replica that is empty or incomplete
	Stamp       hlc.Time `json:"stamp"`         // the highest stamp of the replica's keys and files, including deleted ones
	Entry       id.Entry `json:"entry"`         // the replica's last log entry
	Incarnation uint64   `json:"life"`          // see IncarnationOf
	Timelines   string   `json:"runs"`          // see ParseTimelines
	Due         uint64   `json:"due,omitempty"` // see storage.Commit

	// The remaining fields are the cursor of a catch-up that is transferred in several parts.

	Key   string   `json:"key,omitempty"`   // the last key received with Stamp, or empty if all such keys have been received
	Log   string   `json:"log,omitempty"`   // the cursor after Entry in the sender's log
	Began hlc.Time `json:"began,omitempty"` // the object's Stamp when the replica received its first keys, or 0
}

// Misses reports whether the replica might still hold deleted keys or files whose tombstones the object has dropped. Such a replica
// must be reset. forgotten is the stamp up to which tombstones were dropped.
func (t Tip) Misses(forgotten hlc.Time) bool {
	known := t.Began
	if t.Position > 0 {
		known = t.Stamp
	}
	return known > 0 && forgotten > known
}

// CommitID identifies the replica's last commit.
func (t Tip) CommitID() CommitID { return CommitIDAt(t.Position, t.Timelines) }

// Replica converts the tip to the form that the divergence rules use.
func (t Tip) Replica() Replica {
	r := Replica{Position: t.Position, Stamp: t.Stamp, Timelines: ParseTimelines(t.Timelines, t.Position)}
	if t.Entry != (id.Entry{}) {
		r.Entry = t.Entry.String()
	}
	return r
}

// NoData is the stored position of an object without data, and of an incomplete replica. The first commit therefore has
// number 2. A stored position of 0 means that the data was imported.
const NoData = 1

// PositionOf returns the position of a stored object.
func PositionOf(o storage.ObjectInfo) Position {
	switch {
	case o.Position == NoData || o.Sequence == 0:
		return 0
	case o.Position == 0:
		return At(0, NoData+o.Sequence)
	}
	return Position(o.Position)
}

// CommitIDOf identifies the last commit of a stored object.
func CommitIDOf(o storage.ObjectInfo) CommitID { return CommitIDAt(PositionOf(o), o.Timelines) }

// deletionBits is the number of low bits of a stored incarnation that count the object's deletions. The higher bits count
// the resets of this station's replica. Storage drops the object's data when either part changes.
const deletionBits = 32

// IncarnationOf returns the part of a stored incarnation on which all stations agree. That part starts at 1.
func IncarnationOf(stored uint64) uint64 { return max(stored&(1<<deletionBits-1), 1) }

// NextReset returns the stored incarnation that follows a reset of the replica.
func NextReset(stored uint64) uint64 { return max(stored, 1) + 1<<deletionBits }

// ImportAfter returns the starting point for an import that replaces a deleted object. The import is assigned the given incarnation
// and starts in the given epoch, which is 0 on a standalone station.
func ImportAfter(deleted storage.ObjectInfo, incarnation, epoch uint64) archive.After {
	a := archive.After{
		Incarnation: (deleted.Incarnation>>deletionBits+1)<<deletionBits | incarnation,
		Sequence:    deleted.Sequence,
		Head:        deleted.Head,
	}
	if epoch > 0 {
		a.Position = uint64(At(epoch, NoData+1))
	}
	return a
}
