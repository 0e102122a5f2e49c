package sources

import (
	"testing"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

// onSave returns a hook that calls f for each commit that stores a version of the object.
func onSave(object id.Object, f func(storage.Commit) error) *hook {
	return new(hook(func(batch []storage.Commit) error {
		for _, c := range batch {
			if c.Object == object && c.Version != nil {
				return f(c)
			}
		}
		return nil
	}))
}

// TestSaveIsOneCommit checks that a save writes the file first, and then stores the version and marks it as the working version in one
// commit.
func TestSaveIsOneCommit(t *testing.T) {
	b := newFixture(t, "a.lua", returns("one"))
	b.settle()
	for _, object := range []id.Object{"a", "made"} {
		before := b.info(object)
		b.before.Store(onSave(object, func(c storage.Commit) error {
			if c.Working != c.Version.Number {
				t.Errorf("commit of version %d has the working version %d", c.Version.Number, c.Working)
			}
			if got := b.file(string(object) + ".lua"); got != returns("two") {
				t.Errorf("file during the commit = %q, want the new source", got)
			}
			return nil
		}))
		b.must(b.put(object, returns("two")))
		if now := b.info(object); now.Sequence != before.Sequence+1 || now.Head != before.Head+1 {
			t.Errorf("info after a save = %+v, before %+v; want one more commit and version", now, before)
		}
		if got := b.get(object); got != "two" {
			t.Errorf("GET = %q, want two", got)
		}
	}
}

// TestSaveThatIsNotStored checks that a save that storage rejects leaves nothing behind, and does not undo a concurrent edit of the
// file.
func TestSaveThatIsNotStored(t *testing.T) {
	b := newFixture(t, "a.lua", returns("one"), "b.lua", returns("one"))
	b.settle()
	full := errs.New(errs.Unavailable, "", "The disk is full.")
	b.before.Store(new(hook(func(batch []storage.Commit) error { return full })))
	for _, object := range []id.Object{"a", "made"} {
		if err := b.put(object, returns("two")); !errs.Is(err, errs.Unavailable) {
			t.Errorf("rejected save: got %v, want Unavailable", err)
		}
	}
	b.before.Store(onSave("b", func(storage.Commit) error { b.save("b.lua", returns("three")); return full }))
	if err := b.put("b", returns("two")); !errs.Is(err, errs.Unavailable) {
		t.Errorf("rejected save: got %v, want Unavailable", err)
	}
	b.before.Store(nil)
	b.expect("b", "three")
	for range 2 {
		b.settle()
		b.expect("a", "one")
		b.wantGone("made")
		b.wantVersions("a", returns("one"))
		b.wantVersions("b", returns("one"), returns("three"))
		if got := b.file("a.lua"); got != returns("one") {
			t.Errorf("unexpected file content %q", got)
		}
		b.restart()
	}
}

// TestSaveWithUnknownOutcome checks that a save with an unknown outcome goes live shortly afterward, exactly once, unless a later save
// comes first.
func TestSaveWithUnknownOutcome(t *testing.T) {
	b := newFixture(t, "a.lua", returns("one"), "b.lua", returns("one"), "c.lua", returns("one"))
	b.settle()
	unknown := errs.New(errs.Unknown, "", "The storage died.")
	failing := func(storage.Commit) error { return unknown }
	for object, when := range map[id.Object]interface{ Store(*hook) }{"a": &b.before, "b": &b.after} {
		when.Store(onSave(object, failing))
		if err := b.put(object, returns("two")); !errs.Is(err, errs.Unknown) {
			t.Errorf("unacknowledged save: got %v, want Unknown", err)
		}
		when.Store(nil)
		b.expect(object, "two")
		b.wantVersions(object, returns("one"), returns("two"))
	}
	for _, object := range []id.Object{"c", "made"} {
		b.before.Store(onSave(object, failing))
		if err := b.put(object, returns("two")); !errs.Is(err, errs.Unknown) {
			t.Errorf("unacknowledged save: got %v, want Unknown", err)
		}
		b.before.Store(nil)
		b.must(b.put(object, returns("three")))
		b.settle()
		b.expect(object, "three")
		if got := b.storedError(object); got.Kind != "" || b.file(string(object)+".lua") != returns("three") {
			t.Errorf("file = %q, source error = %+v", b.file(string(object)+".lua"), got)
		}
	}
}

// TestSaveOfABusyObject checks that a save waits for the running call, but not for the queued ones.
func TestSaveOfABusyObject(t *testing.T) {
	b := newFixture(t, "a.lua", "function GET() log.query{} return 'one' end")
	b.end()
	b.limits.Waiting, b.limits.Time, b.limits.MaxTime = 8, testenv.Patience, testenv.Patience
	b.start()
	b.settle()
	reads := make(chan struct{})
	b.reads.Store(&reads)
	responses, calls := make(chan string), 0
	b.until("the queue is full", func() bool {
		calls++
		go func() { responses <- b.get("a") }()
		select {
		case got := <-responses:
			calls--
			return got == "busy"
		default:
			return false
		}
	})
	queued := func() int {
		status, err := b.Kernel.Status("a")
		b.must(err)
		return status.Queued
	}
	full, saved := queued(), make(chan error, 1)
	go func() { saved <- b.put("a", returns("two")) }()
	b.until("the save waits", func() bool { return queued() > full || len(saved) > 0 })
	reads <- struct{}{} // one call ends
	b.until("the save is done", func() bool { return len(saved) > 0 })
	b.must(<-saved)
	close(reads)
	for range calls {
		if got := <-responses; got != "one" && got != "two" && got != "busy" {
			t.Errorf("unexpected response %q", got)
		}
	}
	b.expect("a", "two")
}
