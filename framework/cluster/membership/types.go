package membership

import (
	"time"

	"github.com/dbbasic/station/sdk/id"
)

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
