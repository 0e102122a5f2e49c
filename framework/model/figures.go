package model

import (
	"time"

	"github.com/dbbasic/station/sdk/id"
)

// FiguresQuery asks how the calls of the last hour went.
type FiguresQuery struct {
	Sort   FiguresSort
	Limit  int       // objects that are listed
	Since  time.Time // minutes that ended before do not count; zero for the whole hour
	Object id.Object // lists this one alone; empty for the first ones in the order of Sort
}

// FiguresSort says which objects come first.
type FiguresSort string

// The orders.
const (
	ByErrors FiguresSort = "errors" // those with most errors, then those with most calls
	BySlow   FiguresSort = "slow"   // those whose slowest calls took longest: the 95th percentile counts
	ByBusy   FiguresSort = "busy"   // those with most calls
)

// Figures says how the calls of all objects went, on all stations that answer. A job that has run is a call too.
type Figures struct {
	Since        time.Time // the beginning of the first minute
	Total        Figure
	P95          []time.Duration // of all calls, by the minute; 0 where there was none
	Objects      []ObjectFigure
	Others       CallCount    // the calls of objects that are not listed
	ObjectsSince time.Time    // the figures of objects lack calls before this time, see package figures; zero if they have all
	Silent       []id.Station // do not answer: their calls are missing
}

// Figure says how some calls went.
type Figure struct {
	CallCount
	Median, P95 time.Duration // waiting included; about, see figures.Times
	LastError   time.Time     // zero without one
	Minutes     []CallCount   // from Figures.Since on; the last minute has not ended
}

// ObjectFigure says how the calls of an object went.
type ObjectFigure struct {
	Figure
	Object id.Object
	Home   id.Station // empty if the object is deleted
	Queued int        // calls that wait for it now
}

// CallCount counts calls that have ended.
type CallCount struct {
	Calls  uint64 `json:"calls"`
	Errors uint64 `json:"errors"` // of these, those that the object or the station failed to answer
}
