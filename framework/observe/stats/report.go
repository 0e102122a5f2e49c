package stats

import (
	"time"

	"github.com/dbbasic/station/framework/access/token"
	"github.com/dbbasic/station/sdk/id"
)

// Query selects call statistics from the last hour.
type Query struct {
	Sort   Order
	Limit  int         // maximum number of objects to list
	Since  time.Time   // excludes minutes that ended before this time; zero for the whole hour
	Object id.Object   // lists only this object; if empty, lists the top objects by Sort
	Only   token.Scope // ignores the calls to other objects, also in the totals
}

// Order is the sort order of the objects in a Report.
type Order string

// The sort orders.
const (
	ByErrors Order = "errors" // most errors first, then most calls
	BySlow   Order = "slow"   // highest p95 latency first
	ByBusy   Order = "busy"   // most calls first
)

// Report holds the call statistics from all stations that respond. Job runs count as calls.
type Report struct {
	Since        time.Time // start of the first minute
	Total        CallStats
	P95          []time.Duration // p95 latency of all calls per minute; 0 for a minute without calls
	Objects      []ObjectStats
	Others       CallCount    // calls to the objects that are not listed
	ObjectsSince time.Time    // per-object stats are incomplete before this time (see Limit); zero if complete
	Unreachable  []id.Station // stations that did not respond; their calls are missing
}

// CallStats holds the counts and latencies of a set of calls.
type CallStats struct {
	CallCount
	Median, P95 time.Duration // estimated latency, including waiting; see Times
	LastError   time.Time     // zero if there was no error
	Minutes     []CallCount   // counts per minute since Report.Since; the last minute is incomplete
}

// ObjectStats holds the call statistics of one object.
type ObjectStats struct {
	CallStats
	Object id.Object
	Home   id.Station // empty if the object has been deleted
	Queued int        // number of calls waiting now
}

// CallCount counts calls that have ended.
type CallCount struct {
	Calls  uint64 `json:"calls"`
	Errors uint64 `json:"errors"` // calls that failed because of the object or the station, not the client
}
