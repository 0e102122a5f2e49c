package stats

import (
	"time"

	"github.com/dbbasic/station/sdk/id"
)

// Query asks how the calls of the last hour went.
type Query struct {
	Sort   Order
	Limit  int       // objects that are listed
	Since  time.Time // minutes that ended before do not count; zero for the whole hour
	Object id.Object // lists this one alone; empty for the first ones in the order of Sort
}

// Order says which objects come first.
type Order string

// The orders.
const (
	ByErrors Order = "errors" // those with most errors, then those with most calls
	BySlow   Order = "slow"   // those whose slowest calls took longest: the 95th percentile counts
	ByBusy   Order = "busy"   // those with most calls
)

// Report says how the calls of all objects went, on all stations that answer. A job that has run is a call too.
type Report struct {
	Since        time.Time // the beginning of the first minute
	Total        CallStats
	P95          []time.Duration // of all calls, by the minute; 0 where there was none
	Objects      []ObjectStats
	Others       CallCount    // the calls of objects that are not listed
	ObjectsSince time.Time    // the figures of objects lack calls before this time, see package figures; zero if they have all
	Unreachable  []id.Station // do not answer: their calls are missing
}

// CallStats says how some calls went.
type CallStats struct {
	CallCount
	Median, P95 time.Duration // waiting included; about, see figures.Times
	LastError   time.Time     // zero without one
	Minutes     []CallCount   // from Report.Since on; the last minute has not ended
}

// ObjectStats says how the calls of an object went.
type ObjectStats struct {
	CallStats
	Object id.Object
	Home   id.Station // empty if the object is deleted
	Queued int        // calls that wait for it now
}

// CallCount counts calls that have ended.
type CallCount struct {
	Calls  uint64 `json:"calls"`
	Errors uint64 `json:"errors"` // of these, those that the object or the station failed to answer
}
