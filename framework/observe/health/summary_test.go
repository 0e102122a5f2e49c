package health

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/id"
)

// TestSentence checks that the summary starts with the worst problem and counts problems of the same kind.
func TestSentence(t *testing.T) {
	about := func(kind ReasonKind, grade Grade, object id.Object, station id.Station) Reason {
		return Reason{Kind: kind, Grade: grade, Object: object, Station: station}
	}
	shop, news := about(ReasonErrors, Critical, "shop", "s1"), about(ReasonErrors, Warning, "news", "s1")
	disk, gone := about(ReasonDisk, Warning, "", "s1"), about(ReasonStation, Critical, "", "s2")
	for _, c := range []struct {
		reasons []Reason
		grade   Grade
		want    string
	}{
		{nil, OK, "No problems found."},
		{[]Reason{disk}, Warning, "The disk on s1 is almost full."},
		{[]Reason{disk, news, gone, shop}, Critical,
			"The station s2 is not responding, 2 objects have errors and the disk on s1 is almost full."},
		{[]Reason{shop, about(ReasonErrors, Warning, "shop", "s2")}, Critical, "The object shop has errors."}, // the object has moved
		{[]Reason{about(ReasonEarlier, Warning, "news", "s2"), news}, Warning, "The object news has errors."},
		{
			[]Reason{disk, shop, gone, about(ReasonJobs, Critical, "shop", "s1")}, Critical,
			"The station s2 is not responding, the object shop has errors, " +
				"a job for shop has failed permanently and there are other problems.",
		},
		{[]Reason{about("new", Warning, "", "s3")}, Warning, "There is a problem with s3."},
	} {
		if s := Summarize(c.reasons); s.Sentence != c.want || s.Grade != c.grade {
			t.Errorf("%s: %s\nwant %s: %s", s.Grade, s.Sentence, c.grade, c.want)
		}
	}
	many := make([]Reason, maxReasons+7)
	for i := range many {
		many[i] = about(ReasonErrors, Critical, id.Object(strings.Repeat("o", i+1)), "s1")
		many[i].Weight = uint64(i)
	}
	s := Summarize(many)
	if len(s.Reasons) != maxReasons || s.Others != 7 || s.Reasons[0].Weight != maxReasons+6 || s.Sentence != "107 objects have errors." {
		t.Errorf("%d reasons, %d others, the first %+v: %s", len(s.Reasons), s.Others, s.Reasons[0], s.Sentence)
	}
}

// TestNotes checks that a note is listed once and is not a problem.
func TestNotes(t *testing.T) {
	s := Summarize([]Reason{Note("B."), Note("A."), Note("B.")})
	if s.Grade != OK || s.Sentence != "No problems found." || len(s.Reasons) != 0 || strings.Join(s.Notes, " ") != "A. B." {
		t.Errorf("only notes: %+v", s)
	}
	s = Summarize([]Reason{Note("A."), {Kind: ReasonDisk, Grade: Warning, Station: "s1"}})
	if s.Grade != Warning || s.Sentence != "The disk on s1 is almost full." || len(s.Reasons) != 1 || len(s.Notes) != 1 {
		t.Errorf("a note and a problem: %+v", s)
	}
}

// TestInodeReasons checks the thresholds for inodes, and that a file system without a limit is never reported.
func TestInodeReasons(t *testing.T) {
	for _, c := range []struct {
		free, total uint64
		want        Grade
	}{{0, 0, OK}, {100, 1000, OK}, {99, 1000, Warning}, {49, 1000, Critical}, {2 << 20, 1 << 30, OK}, {1 << 20, 1 << 30, Warning}} {
		if s := Summarize(InodeReasons(Disk{FreeInodes: c.free, TotalInodes: c.total})); s.Grade != c.want {
			t.Errorf("%d of %d inodes are free: %s, want %s", c.free, c.total, s.Grade, c.want)
		}
	}
}

// TestDiskReasons checks that a disk counts as almost full only if both its free fraction and its free bytes are low.
func TestDiskReasons(t *testing.T) {
	for _, c := range []struct {
		free, total uint64 // MiB
		want        Grade
	}{
		{500, 1000, ""}, {99, 1000, Warning}, {49, 1000, Critical}, {0, 4, Critical},
		{30 << 10, 4 << 20, ""}, {10 << 10, 4 << 20, Warning}, {1 << 10, 4 << 20, Critical},
	} {
		grade := Grade("")
		for _, r := range DiskReasons(Disk{Free: c.free << 20, Total: c.total << 20}, false, nil) {
			grade = r.Grade
		}
		if grade != c.want {
			t.Errorf("%d of %d MiB are free: %q, want %q", c.free, c.total, grade, c.want)
		}
	}
	if r := DiskReasons(Disk{Total: 1 << 30}, true, nil); len(r) != 1 || strings.Contains(r[0].Problem, "log_retention") {
		t.Errorf("a full disk with shared storage: got %+v, want one problem without advice about objects", r)
	}
	if r := DiskReasons(Disk{}, false, errors.New("no such disk")); len(r) != 1 || r[0].Problem != "no such disk" {
		t.Errorf("got %+v, want the measurement error as the problem", r)
	}
}

// TestEarlierReason checks that the reason uses everyday language to say when the calls failed.
func TestEarlierReason(t *testing.T) {
	now := time.Date(2026, 12, 24, 8, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		count       uint64
		first, last time.Duration // time before now
		want        string
	}{
		{1, time.Hour, time.Hour, "A call or job for shop failed today at 07:00 UTC."},
		{3, 10 * time.Hour, 5 * time.Hour, "3 calls and jobs for shop failed since yesterday at 22:00, most recently today at 03:00 UTC."},
		{9, 96 * time.Hour, 23 * time.Hour,
			"9 calls and jobs for shop failed since 20 December at 08:00, most recently yesterday at 09:00 UTC."},
	} {
		r := EarlierReason("shop", c.count, now.Add(-c.first), now.Add(-c.last), now)
		if r.Text() != c.want+` Run "station logs shop --level error" for details.` || r.Grade != Warning {
			t.Errorf("%s: %s\nwant %s", r.Grade, r.Problem, c.want)
		}
	}
}

// TestEmailReason checks that the reason says how many emails were not sent, and why.
func TestEmailReason(t *testing.T) {
	now := time.Date(2026, 12, 24, 8, 0, 0, 0, time.UTC)
	r := EmailReason("shop", 870, now.Add(-10*time.Hour), now.Add(-5*time.Hour), now, "too many: send it later")
	want := "870 emails from shop were not sent since yesterday at 22:00, most recently today at 03:00 UTC: too many: send it later."
	if r.Problem != want {
		t.Errorf("%s\nwant %s", r.Problem, want)
	}
}

// TestBusy checks that high CPU usage is reported after a minute, and that the report clears once usage drops.
func TestBusy(t *testing.T) {
	m := &Machine{}
	began := time.Now().Add(-2 * busyTime)
	m.note(Load{CPU: 100, Own: 40}, began)
	m.note(Load{CPU: 97, Own: 40}, began.Add(busyTime))
	if r := BusyReasons(m.busy); len(r) != 1 || !r[0].Since.Equal(began) || !strings.Contains(r[0].Problem, "high for 2 minutes,") {
		t.Errorf("after two minutes: %+v", r)
	}
	m.note(Load{CPU: 80, Own: 40}, began)
	m.note(Load{CPU: 100, Own: 40}, time.Now())
	if r := BusyReasons(m.busy); r != nil {
		t.Errorf("after a moment: %+v", r)
	}
}

// TestIdleStationIsNotBusy checks that load from other programs is not reported, and does not count once the station gets work.
func TestIdleStationIsNotBusy(t *testing.T) {
	m := &Machine{}
	m.note(Load{CPU: 100, Own: 1}, time.Now().Add(-2*busyTime))
	if r := BusyReasons(m.busy); r != nil {
		t.Errorf("while idle: %+v", r)
	}
	m.note(Load{CPU: 100, Own: 40}, time.Now())
	if r := BusyReasons(m.busy); r != nil {
		t.Errorf("after a moment of work: %+v", r)
	}
}

func TestDuration(t *testing.T) {
	for d, want := range map[time.Duration]string{
		time.Second:              "1 second",
		12300 * time.Millisecond: "12 seconds",
		90 * time.Second:         "1 minute",
		119 * time.Minute:        "119 minutes",
		50 * time.Hour:           "50 hours",
	} {
		if got := Duration(d); got != want {
			t.Errorf("Duration(%v) = %q, want %q", d, got, want)
		}
	}
}

func TestLateReasons(t *testing.T) {
	if all := LateReasons("cart:ada", time.Minute, false); len(all) > 0 {
		t.Errorf("after a minute: %+v", all)
	}
	s := Summarize(LateReasons("cart:ada", 90*time.Second, false))
	if s.Grade != Warning || s.Sentence != "Jobs or messages of cart are late." || !strings.Contains(s.Reasons[0].Advice, "ls cart:ada") {
		t.Errorf("after 90 seconds: %+v", s)
	}
	if all := LateReasons("cart:ada", 90*time.Second, true); !strings.Contains(all[0].Problem, "of cart have used up their share") {
		t.Errorf("while waiting for a slot: %+v", all)
	}
}
