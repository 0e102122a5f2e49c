package sources

import (
	"testing"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

// onSave has f decide about each commit that brings a version of an object.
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

// A save is in its file before it is stored, and one commit has both the version and that.
func TestSaveIsOneCommit(t *testing.T) {
	b := newBench(t, "a.lua", returns("one"))
	b.rest()
	for _, object := range []id.Object{"a", "made"} {
		before := b.info(object)
		b.before.Store(onSave(object, func(c storage.Commit) error {
			if c.Working != c.Version.Number {
				t.Errorf("of version %d the commit says that the file holds %d", c.Version.Number, c.Working)
			}
			if got := b.file(string(object) + ".lua"); got != returns("two") {
				t.Errorf("while it is stored the file holds %q", got)
			}
			return nil
		}))
		b.must(b.put(object, returns("two")))
		if now := b.info(object); now.Sequence != before.Sequence+1 || now.Head != before.Head+1 {
			t.Errorf("a save has made %+v of %+v", now, before)
		}
		if got := b.answer(object); got != "two" {
			t.Errorf("the object answers %q", got)
		}
	}
}

// What storage refuses leaves nothing, neither now nor later, and takes no save of the file along.
func TestSaveThatIsNotStored(t *testing.T) {
	b := newBench(t, "a.lua", returns("one"), "b.lua", returns("one"))
	b.rest()
	full := errs.New(errs.Unavailable, "", "The disk is full.")
	b.before.Store(new(hook(func(batch []storage.Commit) error { return full })))
	for _, object := range []id.Object{"a", "made"} {
		if err := b.put(object, returns("two")); !errs.Is(err, errs.Unavailable) {
			t.Errorf("a save that is not stored: %v", err)
		}
	}
	b.before.Store(onSave("b", func(storage.Commit) error { b.save("b.lua", returns("three")); return full }))
	if err := b.put("b", returns("two")); !errs.Is(err, errs.Unavailable) {
		t.Errorf("a save that is not stored: %v", err)
	}
	b.before.Store(nil)
	b.expect("b", "three")
	for range 2 {
		b.rest()
		b.expect("a", "one")
		b.gone("made")
		b.wantVersions("a", returns("one"))
		b.wantVersions("b", returns("one"), returns("three"))
		if got := b.file("a.lua"); got != returns("one") {
			t.Errorf("the file holds %q", got)
		}
		b.restart()
	}
}

// If it is not known whether a save was stored, it is live a little later, once. The next save may come before.
func TestSaveWithoutAnAnswer(t *testing.T) {
	b := newBench(t, "a.lua", returns("one"), "b.lua", returns("one"), "c.lua", returns("one"))
	b.rest()
	unknown := errs.New(errs.Unknown, "", "The storage died.")
	failing := func(storage.Commit) error { return unknown }
	for object, when := range map[id.Object]interface{ Store(*hook) }{"a": &b.before, "b": &b.after} {
		when.Store(onSave(object, failing))
		if err := b.put(object, returns("two")); !errs.Is(err, errs.Unknown) {
			t.Errorf("a save without an answer: %v", err)
		}
		when.Store(nil)
		b.expect(object, "two")
		b.wantVersions(object, returns("one"), returns("two"))
	}
	for _, object := range []id.Object{"c", "made"} {
		b.before.Store(onSave(object, failing))
		if err := b.put(object, returns("two")); !errs.Is(err, errs.Unknown) {
			t.Errorf("a save without an answer: %v", err)
		}
		b.before.Store(nil)
		b.must(b.put(object, returns("three")))
		b.rest()
		b.expect(object, "three")
		if got := b.storedError(object); got.Kind != "" || b.file(string(object)+".lua") != returns("three") {
			t.Errorf("the file holds %q, and the trouble is %+v", b.file(string(object)+".lua"), got)
		}
	}
}

// A save waits for the call that runs, and for none of those that wait, however many there are.
func TestSaveOfABusyObject(t *testing.T) {
	b := newBench(t, "a.lua", "function GET() log.query{} return 'one' end")
	b.end()
	b.limits.Waiting, b.limits.Time, b.limits.MaxTime = 8, testenv.Patience, testenv.Patience
	b.start()
	b.rest()
	reads := make(chan struct{})
	b.reads.Store(&reads)
	answers, calls := make(chan string), 0
	b.until("the queue is full", func() bool {
		calls++
		go func() { answers <- b.answer("a") }()
		select {
		case got := <-answers:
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
		if got := <-answers; got != "one" && got != "two" && got != "busy" {
			t.Errorf("a call answers %q", got)
		}
	}
	b.expect("a", "two")
}
