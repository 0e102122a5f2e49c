package model

import (
	"time"

	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Cluster is what a station knows of the stations, itself among them. One that is
// in no cluster is its own leader.
type Cluster struct {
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
	CPU       float64 // percent of its machine's processors in use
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

// Home says which station runs an object, and how far the copies of the others are.
type Home struct {
	Station id.Station
	Since   time.Time // zero where nobody knows
	Copies  []Copy    // of the other stations, by their ids; none on a station on its own
}

// Copy is another station's copy of an object.
type Copy struct {
	Station id.Station
	Known   bool   // it has answered; else Missing says nothing
	Missing uint64 // commits of the home that it does not have yet
}

// Move asks for another home of an object.
type Move struct {
	Object   id.Object
	From     id.Station // that must be its home until then; empty: whichever is
	To       id.Station
	CopyOnly bool // the home stays: only the copy of To must have all that the home has now
}

// Moved is what a Move has done.
type Moved struct {
	From id.Station    // the home until then
	Took time.Duration // until the new one ran the object, or the copy had all
}

// Aside names changes of an object that only one station had, and that could not be joined with what the object's home
// had changed meanwhile.
type Aside struct {
	ID     string // in the object's log too
	Object id.Object
	From   id.Station // that had made them
	At     id.Station // one of the stations that store the conflict, preferably the object's home
}

// AsideChange is an Aside with what was changed. The log entries are in the object's log already.
type AsideChange struct {
	Aside
	State []storage.StateChange
	Files []storage.FileChange
}

// Copying says how far a station is that copies what the others had when it joined, or was
// started again.
type Copying struct {
	Done    bool  // it has all
	Objects int   // that have changed on the others
	Copied  int   // of these
	Bytes   int64 // so far

	Waits []id.Station // have not said yet what has changed on them
}
