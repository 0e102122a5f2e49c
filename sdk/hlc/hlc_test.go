package hlc

import (
	"cmp"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/dbbasic/station/sdk/id"
)

// TestClock checks that generated times increase and stay close to the wall clock, and that they jump back when the
// wall clock is set back by a large amount.
func TestClock(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		wall := time.UnixMilli(1_700_000_000_000)
		c := NewClock(func() time.Time { return wall }, Time(rapid.Uint64Range(0, 1<<62).Draw(t, "high")))
		var last Time
		for range rapid.IntRange(1, 50).Draw(t, "steps") {
			wall = wall.Add(time.Duration(rapid.Int64Range(-int64(time.Minute), int64(time.Minute)).Draw(t, "step")))
			if rapid.Bool().Draw(t, "wrong") {
				wall = wall.Add(time.Duration(rapid.Int64Range(-int64(1000*time.Hour), int64(1000*time.Hour)).Draw(t, "jump")))
			}
			next, read := c.Next()
			if limit := At(wall.Add(MaxAhead)); next <= last && last <= limit || next > limit+1 {
				t.Fatalf("Next() = %v after %v, with the wall clock at %v", next.Wall(), last.Wall(), wall)
			}
			if !read.Equal(wall) || next < At(wall) {
				t.Fatalf("Next() = %d, want a time no earlier than the wall clock %v", next, wall)
			}
			last = next
		}
	})
}

// TestBefore1970 covers a system clock that has not been set yet.
func TestBefore1970(t *testing.T) {
	if at := At(time.UnixMilli(-1)); at != 0 {
		t.Errorf("At(before 1970) = %v, want 0", at.Wall())
	}
}

func TestManyTimesInOneMillisecond(t *testing.T) {
	wall := time.UnixMilli(1_700_000_000_000)
	c := NewClock(func() time.Time { return wall }, 0)
	last, _ := c.Next()
	for range 1 << 17 { // twice the range of the counter
		next, _ := c.Next()
		if next <= last {
			t.Fatalf("Next() = %d, want more than %d", next, last)
		}
		last = next
	}
}

func TestStamp(t *testing.T) {
	stamp := rapid.Custom(func(t *rapid.T) Stamp {
		return Stamp{
			Time:    Time(rapid.Uint64().Draw(t, "time")),
			Station: id.Station(rapid.StringMatching(`[a-z0-9][a-z0-9_-]{0,5}`).Draw(t, "station")),
		}
	})
	rapid.Check(t, func(t *rapid.T) {
		a, b := stamp.Draw(t, "a"), stamp.Draw(t, "b")
		if got, err := Parse(a.String()); err != nil || got != a {
			t.Fatalf("Parse(%q) = %v, %v", a, got, err)
		}
		want := cmp.Or(cmp.Compare(a.Time, b.Time), cmp.Compare(a.Station, b.Station))
		if a.Compare(b) != want || b.Compare(a) != -want {
			t.Fatalf("Compare(%v, %v) = %d, want %d", a, b, a.Compare(b), want)
		}
	})
	for _, s := range []string{"", "1", "1.2", "1.2.", "x.2.s", "1.65536.s", "281474976710656.0.s", "1.2.S", "-1.2.s"} {
		if got, err := Parse(s); err == nil {
			t.Errorf("Parse(%q) = %v, want an error", s, got)
		}
	}
}
