package cluster

import (
	"time"

	"github.com/dbbasic/station/sdk/id"
)

// Info describes the cluster as one station sees it, itself included. A standalone station is its own leader.
type Info struct {
	Leader  id.Station // that decides for the cluster; empty where there is none now
	Members []Member   // by their ids
}

// Member is one station of a cluster.
type Member struct {
	Station   id.Station
	URL       string // where its HTTP API answers; empty of the station itself, whose transports know it
	Version   string // of the station binary
	Active    bool   // whether it is heard of
	Heartbeat time.Time
	CPU       float64 // CPU usage of its machine, in percent
	Memory    float64 // percent of its machine's memory in use
	Objects   int     // in service

	Address string // HOST:PORT at which the other stations reach it; empty of one that is in no cluster
	Voter   bool   // whether it has a vote when the stations decide
	Homes   int    // objects whose calls it runs
	Taking  int    // of these, those that it is still taking over from another station

	Drained bool          // it gives its objects to other stations, and gets none
	Copying bool          // it has not copied yet all that the others had when it started
	Lag     time.Duration // how old the oldest change is that it has not copied yet, as far as the homes know
}
