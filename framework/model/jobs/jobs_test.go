package jobs

import (
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/outgoing"
)

func TestRow(t *testing.T) {
	j := Job{Due: time.Unix(1766492872, 5000).UTC(), Name: "order 5", Run: "f", Payload: []byte("1")}
	key := j.Key()
	value, err := j.Value()
	if err != nil {
		t.Fatal(err)
	}
	got, ok := Parse(key, value)
	name, waits := NameOf(key)
	if !ok || !waits || name != j.Name || got.Name != j.Name || !got.Due.Equal(j.Due) || DueOf(key) != uint64(j.Due.UnixMicro()) {
		t.Errorf("%q %s %+v", key, value, got)
	}
}

// TestNow checks that a manual run has its own run key and does not shift the schedule's regular time. A failing schedule
// reports its error until a run succeeds, and is retried before its next regular time.
func TestNow(t *testing.T) {
	now := time.Date(2026, 12, 24, 12, 0, 0, 0, time.UTC)
	for _, s := range []Schedule{{Cron: "0 3 * * *", Run: "f"}, {Every: 3600, Run: "f"}} {
		j := Job{Due: now.Add(15 * time.Hour), Name: s.Name(), Schedule: &s, Run: "f"}
		if key := j.RunKey(); j.Now(now).RunKey() == key {
			t.Errorf("%s: the manual run has the same key as the regular one: %s", j.Name, key)
		}
		early := j.Now(now).Now(now)
		if next := early.Next(now.Add(time.Second)); !next.Due.Equal(j.Due) || next.Back != nil {
			t.Errorf("%s is due next at %v", j.Name, next.Due)
		}
		if next := early.Next(j.Due.Add(time.Second)); !next.Due.After(j.Due) { // the station was down until then
			t.Errorf("%s runs again immediately, at %v", j.Name, next.Due)
		}
		failed := early.Again(now, "no", 0)
		if !failed.Due.Equal(now.Add(time.Minute)) || failed.Error != "no" || failed.Failed != 1 ||
			failed.Attempt() != 2 || failed.RunKey() != early.RunKey() {
			t.Errorf("after a failure: %+v", failed)
		}
		if next := failed.Now(now.Add(time.Second)).Next(now.Add(2 * time.Second)); !next.Due.Equal(j.Due) {
			t.Errorf("%s: after a failure and a manual run, the next run is due at %v", j.Name, next.Due)
		}
		last := failed.Again(j.Due.Add(-time.Minute), "no", 0)
		if !last.Due.Equal(j.Due) || last.Attempt() != 1 || last.RunKey() != j.RunKey() {
			t.Errorf("after the last failure before its next time: %+v", last)
		}
		if next := failed.Next(failed.Due); next.Error != "" || next.Failed != 0 {
			t.Errorf("after a success: %+v", next)
		}
	}
	once := Job{Due: now.Add(time.Hour), Name: "x", ID: "1", Failed: 2, Retries: 2}
	gone := once.Again(now, "no", 0)
	if name, ok := NameOf(gone.Key()); !ok || name != "x" {
		t.Errorf("NameOf(%q) = %q, %t", gone.Key(), name, ok)
	}
	if again := gone.Now(now); !gone.GaveUp || again.GaveUp || again.Attempt() != 1 || again.RunKey() != "1" || again.Due.After(now) {
		t.Errorf("%+v runs again as %+v", gone, again)
	}
	if DueOf(gone.Key()) != FailedOnly || !keyspace.IsJob(gone.Key()) || !keyspace.IsJob(once.Key()) {
		t.Errorf("%q", gone.Key())
	}
}

// TestLostRequest checks that a permanently failed request stays listed even though a function handled the response, so that
// an operator can retry the request.
func TestLostRequest(t *testing.T) {
	now := time.Now()
	j := Job{Name: "x", ID: "1", Send: &outgoing.Request{URL: outgoing.Plain("https://a.example")}, Run: "callback", Retries: 5}
	callback := j.WithResponse(now, outgoing.Response{Status: 404})
	if callback == nil || callback.GaveUp || callback.Sends() || callback.Response.Status != 404 {
		t.Fatalf("job after the response = %+v, want a pending callback", callback)
	}
	left := callback.Ran(now)
	if left == nil || !left.GaveUp || left.Error != "the server responded with status 404" {
		t.Fatalf("job after the callback = %+v, want a permanent failure", left)
	}
	if again := left.Now(now); !again.Sends() || again.GaveUp {
		t.Errorf("a retry does not resend the request: %+v", again)
	}
	if callback = j.WithResponse(now, outgoing.Response{Status: 200}); callback.Ran(now) != nil {
		t.Errorf("a successful request left the job %+v", callback.Ran(now))
	}
	// A delivered request must not look as if it would be sent again.
	if callback.Does() != "callback" || !strings.HasSuffix(left.Does(), "https://a.example") {
		t.Errorf("Does = %q after delivery and %q after a failure", callback.Does(), left.Does())
	}
}

// TestStoredEmail checks that an email job stored before cc, bcc and attachments were supported is read and written unchanged.
func TestStoredEmail(t *testing.T) {
	const value = `{"mail":{"to":["a@example.com","b@example.com"],"subject":"Hi","progress":{"delivered":["a@example.com"]}},"id":"1"}`
	key := (&Job{Due: time.Unix(1e9, 0), Name: "1", Mail: &outgoing.Mail{}}).Key()
	j, ok := Parse(key, []byte(value))
	written, err := j.Value()
	if !ok || err != nil || string(written) != value || j.Does() != "mail to b@example.com" {
		t.Errorf("Parse = %q, %v; Value = %s, %v", j.Does(), ok, written, err)
	}
}
