// Package cluster defines the contract between the kernel and a cluster plugin, which provides a small consensus store
// shared by all stations in a cluster. The keys are opaque to the plugin.
//
// Package clustertest checks that a plugin follows the contract.
package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"net"

	"github.com/dbbasic/station/sdk/plugin"
)

// Cluster is the interface that a cluster plugin implements. The plugin gets its own folder in plugin.Config.DataDir.
type Cluster interface {
	plugin.Plugin
	Store
	Voters
}

// Store is a map from keys to JSON values on which all stations agree. Its methods are linearizable
// (https://jepsen.io/consistency/models/linearizable), except that Watch may report changes late.
type Store interface {
	// Change atomically writes all values in c if all conditions in c hold. A change is applied at most once, so a
	// caller that did not learn the outcome can retry with the same ID.
	//
	// Errors: errs.Unavailable while the cluster cannot reach consensus. The error code is NotLeader if the call might
	// succeed on another station. The change might be applied even if Change returns an error.
	Change(ctx context.Context, c Change) (Changed, error)

	// Watch waits until the store's revision is greater than after, and returns the latest value of every key that has
	// changed since. The only error that it returns is ctx.Err().
	Watch(ctx context.Context, after uint64) (Delta, error)
}

// NotLeader is the error code for a Change that must be sent to the leader.
const NotLeader = "not_leader"

// Change is one transaction.
type Change struct {
	ID  string                     `json:"id"`           // unique; 1 to 64 bytes
	If  map[string]uint64          `json:"if,omitempty"` // revision that each key must have; 0 if the key was never written
	Put map[string]json.RawMessage `json:"put"`          // null deletes a key, but the key keeps a revision
}

// Changed is the outcome of a Change.
type Changed struct {
	Applied  bool   `json:"applied"`
	Revision uint64 `json:"revision"` // store revision at which the change was decided
}

// Delta holds the keys that have changed since a revision.
type Delta struct {
	Revision uint64          `json:"revision"` // current revision of the store
	Items    map[string]Item `json:"items"`
}

// Item is the value of a key.
type Item struct {
	Revision uint64          `json:"revision"` // revision of the change that wrote the value
	Value    json.RawMessage `json:"value"`    // null if the key was deleted
}

// Voters manages the consensus group, in which the stations elect a leader, as in Raft. The kernel chooses the members and provides
// the connections between them.
//
// A plugin that sets plugin.Info.Shared keeps its data in the stations' database and has no group. Every station opens it with Bootstrap,
// it needs no folder, Status names the station itself as Leader without setting Leads, and SetMember is never called.
type Voters interface {
	// Open joins the consensus group. The kernel calls it once, after Configure. Before Open, Change returns errs.Unavailable.
	// Open must leave a file in the plugin's folder, because the kernel treats an empty folder as lost data at the next start.
	Open(ctx context.Context, o Open) error

	// Status reports the state of Raft. It returns within milliseconds.
	Status(ctx context.Context) (Status, error)

	// SetMember adds, changes or removes a member. It works only on the leader. Errors: errs.Unavailable.
	SetMember(ctx context.Context, s Member) error
}

// Open holds the parameters with which a station joins the consensus group.
type Open struct {
	ID        string // voter ID; tied to one data folder, so that a station cannot vote twice after losing its folder
	Bootstrap bool   // bootstraps a new cluster; otherwise a station with an empty folder waits for the leader to add it
	Recover   bool   // forms a one-station cluster from the data in the folder, after the other stations have been lost
	Network   Network
}

// Network connects the cluster plugins of different stations. Stations are addressed by their Open.ID.
type Network interface {
	net.Listener // accepts connections from other stations
	Dial(ctx context.Context, to string) (net.Conn, error)
}

// Status is the state of Raft as one station sees it.
type Status struct {
	Leader  string          `json:"leader"`  // empty if there is no leader
	Leads   bool            `json:"leads"`   // this station is the leader
	Follows bool            `json:"follows"` // this station is the leader, or has heard from the leader in the last second and is caught up
	Members map[string]bool `json:"members"` // keyed by Open.ID; true if the member can vote
	Stored  Stored          `json:"stored"`  // what this station has on disk
}

// Stored identifies the end of a station's Raft log on disk. This position moves backward only if the disk loses writes
// or an operator restores an older folder, so peers can detect both cases by tracking the position.
type Stored struct {
	Term      uint64 `json:"term"`       // latest election term in which the station may have voted
	EntryTerm uint64 `json:"entry_term"` // term of the last log entry
	Entry     uint64 `json:"entry"`      // index of the last log entry
}

// IsBehind reports whether s is behind a previously reported position, which means that stored data was lost.
func (s Stored) IsBehind(before Stored) bool {
	return s.Term < before.Term || cmp.Or(cmp.Compare(s.EntryTerm, before.EntryTerm), cmp.Compare(s.Entry, before.Entry)) < 0
}

// Member describes a station's membership in Raft.
type Member struct {
	ID     string
	Votes  bool
	Remove bool // removes the station from the group
}
