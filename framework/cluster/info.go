package cluster

import (
	"time"

	"github.com/dbbasic/station/sdk/id"
)

// Info describes the cluster as one station sees it, itself included. A standalone station is its own leader.
type Info struct {
	Leader  id.Station // empty if there is currently no leader
	Members []Member   // sorted by ID
}

// Member is one station of a cluster.
type Member struct {
	Station   id.Station
	URL       string // URL of its HTTP API; empty for the local station, whose transports know the URL
	Version   string // version of the station binary
	Active    bool   // it responds to heartbeats
	Heartbeat time.Time
	CPU       float64 // CPU usage of its machine, in percent
	Memory    float64 // memory usage of its machine, in percent
	Objects   int     // number of objects in service

	Address string // HOST:PORT at which its peers reach it; empty for a standalone station
	Voter   bool   // it is a Raft voter
	Homes   int    // number of objects whose calls it runs
	Taking  int    // how many of those it is still taking over from another station

	Drained bool          // it hands over its objects and accepts no new ones
	Copying bool          // it is still catching up with its peers after a start
	Lag     time.Duration // age of the oldest change that it has not replicated, as reported by the homes
}
