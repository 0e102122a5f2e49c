package health

import (
	"time"

	"github.com/dbbasic/station/sdk/id"
)

// Summary says whether all is well, on all stations of the cluster.
type Summary struct {
	Grade    Grade  // the worst of the reasons; OK if there is none
	Sentence string // for people
	Reasons  []Reason
	Others   int // reasons that are not listed
}

// Grade says how well something is.
type Grade string

// The grades.
const (
	OK       Grade = "ok"
	Warning  Grade = "warning"  // somebody should look at it some time
	Critical Grade = "critical" // calls or jobs fail, or will soon
)

// Reason is one thing that is not well.
type Reason struct {
	Kind    ReasonKind `json:"kind"`
	Grade   Grade      `json:"grade"`
	Object  id.Object  `json:"object,omitempty"` // that it is about; empty for none
	Station id.Station `json:"station"`          // that it is about, or that has noticed it
	Problem string     `json:"problem"`          // what is wrong
	Advice  string     `json:"advice,omitempty"` // which command helps; empty if none does
	Since   time.Time  `json:"since,omitzero"`   // zero if nobody knows
	Weight  uint64     `json:"weight,omitempty"` // of two reasons of a kind and grade the heavier is worse
}

// Text says what is wrong, and which command helps.
func (r *Reason) Text() string {
	if r.Advice == "" {
		return r.Problem
	}
	return r.Problem + " " + r.Advice
}

// ReasonKind says what is not well.
type ReasonKind string

// The kinds, the worst first.
const (
	ReasonPlugin   ReasonKind = "plugin"      // is down or not well
	ReasonDisk     ReasonKind = "disk"        // has little room
	ReasonStation  ReasonKind = "station"     // does not answer
	ReasonCluster  ReasonKind = "cluster"     // has no leader, or a station takes no full part in it
	ReasonErrors   ReasonKind = "errors"      // calls of an object fail
	ReasonJobs     ReasonKind = "jobs"        // of an object have failed permanently
	ReasonEmails   ReasonKind = "email"       // the station refused to send an object's emails
	ReasonWaiting  ReasonKind = "waiting"     // calls of an object wait for long
	ReasonEarlier  ReasonKind = "past_errors" // calls of an object failed within a day, but not now
	ReasonScript   ReasonKind = "script"      // an object does not run what its file holds
	ReasonReplicas ReasonKind = "replication" // a station's replicas are behind
	ReasonCPU      ReasonKind = "cpu"         // a station's CPUs are saturated
)
