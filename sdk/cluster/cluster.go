// Package cluster is the contract between the kernel and a cluster plugin: a small store on
// which all stations of a cluster agree. What its keys mean is the kernel's alone.
//
// Package clustertest checks whether a plugin keeps the contract.
package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"net"

	"github.com/dbbasic/station/sdk/plugin"
)

// Cluster is what a cluster plugin implements. Its Config names a folder of its own.
type Cluster interface {
	plugin.Plugin
	Store
}

// Store is a map of keys to JSON values on which all stations agree. Its methods are
// linearizable (https://jepsen.io/consistency/models/linearizable) but for Watch, which may
// tell a station late what has changed.
type Store interface {
	// Change puts all values of c, or none if one of its conditions does not hold. Whoever
	// does not learn the outcome may ask again with the same ID: a change is applied once.
	// Errors, after which c may still be applied: errs.Unavailable while nobody can decide, with
	// the code NotLeader if another station may.
	Change(ctx context.Context, c Change) (Changed, error)

	// Watch waits until the store has a later revision than after, and gives each key that has
	// changed since, with its newest value. Its error is that of ctx.
	Watch(ctx context.Context, after uint64) (News, error)
}

// NotLeader is the code of a Change that only the station which leads can decide.
const NotLeader = "not_leader"

// Change is one transaction.
type Change struct {
	ID  string                     `json:"id"`           // unique; 1 to 64 bytes
	If  map[string]uint64          `json:"if,omitempty"` // revisions that keys must have; 0 for a key that was never put
	Put map[string]json.RawMessage `json:"put"`          // null deletes a key, which keeps a revision
}

// Changed is the outcome of a Change.
type Changed struct {
	Applied  bool   `json:"applied"`
	Revision uint64 `json:"revision"` // of the store, since which this is so
}

// News are keys that have changed.
type News struct {
	Revision uint64          `json:"revision"` // of the store
	Items    map[string]Item `json:"items"`
}

// Item is the value of a key.
type Item struct {
	Revision uint64          `json:"revision"` // of the change that put it
	Value    json.RawMessage `json:"value"`    // null for a key that was deleted
}

// Voters is what a Cluster implements too if the stations decide by votes, as raft does. The
// kernel connects them with each other. A plugin that asks a service such as etcd needs none of it.
type Voters interface {
	// Open starts Raft. The kernel calls it once, after Configure. Before Open,
	// Change gives errs.Unavailable.
	Open(ctx context.Context, o Open) error

	// Status reports the state of Raft. It returns within milliseconds.
	Status(ctx context.Context) (Status, error)

	// SetMember adds, changes or removes a member. It works only on the leader. Errors: errs.Unavailable.
	SetMember(ctx context.Context, s Member) error
}

// Open says as whom a station takes part.
type Open struct {
	ID      string // that no station has had with another folder: who lost its folder must not vote twice
	Found   bool   // this station is the first; otherwise an empty folder waits until the leader adds it
	Recover bool   // this station goes on alone with what its folder has: the others are lost
	Network Network
}

// Network connects the plugins of the stations. Stations are called by their Open.ID.
type Network interface {
	net.Listener // of connections from others
	Dial(ctx context.Context, to string) (net.Conn, error)
}

// Status is the state of Raft as one station sees it.
type Status struct {
	Leader  string          `json:"leader"`  // empty if there is none
	Leads   bool            `json:"leads"`   // this station is the leader
	Follows bool            `json:"follows"` // it leads, or has heard the leader within the last second and has caught up
	Members map[string]bool `json:"members"` // by voter ID; true for voters
	Stored  Stored          `json:"stored"`  // what this station has on disk
}

// Stored identifies the end of a station's Raft log on disk. It only goes back if the disk loses writes or an operator
// restores an older folder, which lets the peers detect that.
type Stored struct {
	Term      uint64 `json:"term"`       // of the newest election in which it may have voted
	EntryTerm uint64 `json:"entry_term"` // of the last entry
	Entry     uint64 `json:"entry"`      // its number
}

// Lacks reports whether some of what before had is missing.
func (s Stored) Lacks(before Stored) bool {
	return s.Term < before.Term || cmp.Or(cmp.Compare(s.EntryTerm, before.EntryTerm), cmp.Compare(s.Entry, before.Entry)) < 0
}

// Member describes a station's membership in Raft.
type Member struct {
	ID     string
	Votes  bool
	Remove bool // it takes part no longer
}
