// Package hlc implements a hybrid logical clock (Kulkarni, Demirbas et al., "Logical Physical Clocks", 2014). A time
// has 48 bits of wall-clock milliseconds and a 16-bit counter. The station ID breaks ties, so all stations order any
// two changes the same way.
//
// Storage plugins store and compare stamps. Only the kernel creates them, using a Clock.
package hlc

import (
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// Time is the 64-bit part of a Stamp. The upper 48 bits are milliseconds since the Unix epoch, and the lower 16 are a
// counter.
type Time uint64

// At returns the earliest Time in the same millisecond as t, or 0 if t is before 1970.
func At(t time.Time) Time { return Time(max(t.UnixMilli(), 0)) << 16 }

// Milli returns the wall-clock part in milliseconds since the Unix epoch.
func (t Time) Milli() int64 { return int64(t >> 16) }

// Counter returns the logical part.
func (t Time) Counter() uint16 { return uint16(t) }

// Wall returns the wall-clock part as a time in UTC.
func (t Time) Wall() time.Time { return time.UnixMilli(t.Milli()).UTC() }

// Stamp orders the changes to a key across stations.
type Stamp struct {
	Time    Time
	Station id.Station
}

// Compare returns -1, 0 or +1 if s is before, equal to or after o. It compares by time, then by station.
func (s Stamp) Compare(o Stamp) int {
	switch {
	case s.Time < o.Time:
		return -1
	case s.Time > o.Time:
		return 1
	}
	return strings.Compare(string(s.Station), string(o.Station))
}

// String returns "<milliseconds>.<counter>.<station>".
func (s Stamp) String() string { return string(s.AppendTo(nil)) }

// AppendTo appends the text form of s to b.
func (s Stamp) AppendTo(b []byte) []byte {
	b = strconv.AppendInt(b, s.Time.Milli(), 10)
	b = append(b, '.')
	b = strconv.AppendUint(b, uint64(s.Time.Counter()), 10)
	b = append(b, '.')
	return append(b, s.Station...)
}

// Parse parses the text form of a Stamp. Errors: errs.Invalid.
func Parse(s string) (Stamp, error) {
	ms, rest, _ := strings.Cut(s, ".")
	ct, st, _ := strings.Cut(rest, ".")
	m, err1 := strconv.ParseUint(ms, 10, 48)
	c, err2 := strconv.ParseUint(ct, 10, 16)
	_, err3 := id.ParseStation(st)
	if err1 != nil || err2 != nil || err3 != nil {
		return Stamp{}, errs.New(errs.Invalid, "bad_stamp", "%q is not a valid stamp. Use the form milliseconds.counter.station.", s)
	}
	return Stamp{Time: Time(m<<16 | c), Station: id.Station(st)}, nil
}

// MaxAhead is how far a Clock may be ahead of the wall clock.
const MaxAhead = time.Minute

// Clock generates increasing times. It is safe for concurrent use.
//
// If the wall clock jumps back by more than MaxAhead, the Clock assumes that the reading before the jump was wrong, and
// jumps back too. A caller that overwrites a value must therefore ensure that the new stamp is later than the old stamp.
type Clock struct {
	now  func() time.Time
	mu   sync.Mutex
	last Time
}

// NewClock returns a Clock that calls the now function, usually time.Now, to read the wall clock. The Clock starts
// after high, the highest time that the station is known to have used.
func NewClock(now func() time.Time, high Time) *Clock {
	return &Clock{now: now, last: high}
}

// Next returns the next Time and the wall-clock reading from which that Time was derived.
func (c *Clock) Next() (Time, time.Time) {
	wall := c.now()
	c.mu.Lock()
	defer c.mu.Unlock()
	if t := At(wall); t > c.last || c.last > At(wall.Add(MaxAhead)) {
		c.last = t
	} else {
		c.last++ // a counter overflow carries into the milliseconds, which preserves the order
	}
	return c.last, wall
}
