package cluster

import (
	"time"

	"github.com/dbbasic/station/sdk/id"
)

// Info is one station's view of the cluster, including the station itself. A standalone station is its own leader.
type Info struct {
	Leader  id.Station // empty if there is currently no leader
	Shared  bool       // the stations share their storage, so they have shards, and Leader is merely the oldest one
	Members []Member   // sorted by ID
}

// Member is one station of a cluster.
type Member struct {
	Station   id.Station
	URL       string // URL of the station's HTTP API; empty for the local station, whose transports know the URL
	Version   string // version of the station binary
	Active    bool   // the station responds to heartbeats
	Heartbeat time.Time
	CPU       float64 // CPU usage of the station's machine, in percent
	Memory    float64 // memory usage of the station's machine, in percent
	Objects   int     // number of objects in service

	Address    string // HOST:PORT at which peers reach the station; empty for a standalone station
	Voter      bool   // the station is a Raft voter
	Homes      int    // number of objects that have this station as their home
	Shards     int    // number of shards that the station owns; see Info.Shared
	TakingOver int    // number of objects in Homes that the station is still taking over from a peer

	Drained bool          // the station hands over its objects and accepts no new ones
	Syncing bool          // the station is still catching up with its peers after startup
	Lag     time.Duration // age of the oldest change that the station has not replicated, as reported by the homes

	Unwritable bool  // the station's storage refuses commits
	Copied     int64 // bytes that the station has copied or verified since startup, except for ordinary replication

	Backlog int    // objects and instances that the station's planned moves are waiting for
	Stalled string // why the station cannot hand over its objects, with advice
}
