package sources

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// lose makes storage return err when a version is read.
func (b *fixture) lose(object id.Object, number uint64, err error) {
	b.lost.Store(lostVersion{object, number}, err)
}

var (
	errDamaged    = errs.New(errs.Corrupt, "", "The text of a version does not match its hash.")
	errRowLost    = errs.New(errs.NotFound, "", "There is no such version.")
	errUnreadable = errs.New(errs.Unavailable, "", "The data of an object cannot be read.")
)

// summary returns the version, hash and source error of an object.
func (b *fixture) summary(object id.Object) Metadata {
	b.t.Helper()
	s, err := b.Lookup(object)
	b.must(err)
	m := Metadata{Object: object, Version: s.Version, Hash: s.Hash}
	if t := b.SourceError(s); t.Kind != "" {
		m.SourceError = &t
	}
	return m
}

// TestStartWithDamagedObjects checks that startup is not blocked by objects that storage cannot read. Each such object reports the reason
// and recovers once it is readable.
func TestStartWithDamagedObjects(t *testing.T) {
	b := newFixture(t, "damaged.lua", returns("one"), "unread.lua", returns("one"), "good.lua", returns("good"),
		"uses.lua", "require 'm'\n"+returns("uses"), "lib/m.lua", "return {}")
	b.settle()
	b.must(b.putUnwritten("damaged", returns("two")))
	b.must(b.putUnwritten("unread", returns("two")))
	b.end()
	b.log = &lockedLog{}
	b.write("lib/m.lua", "return {1}")
	b.lose("damaged", 2, errDamaged)
	b.lose("unread", 2, errUnreadable)
	b.lose("lib_m", 1, errUnreadable)
	b.start()
	b.expect("good", "good")
	for object, why := range map[id.Object]error{"damaged": errDamaged, "unread": errUnreadable} {
		if got := b.get(object); got != "out_of_service" {
			t.Errorf("GET %s = %q, want out_of_service", object, got)
		}
		m := b.summary(object)
		if m.SourceError == nil || m.SourceError.Kind != Pending || m.SourceError.Serving != 0 ||
			!strings.Contains(m.SourceError.Message, errs.From(why).Text()) {
			t.Errorf("metadata of %s = %+v, source error = %+v", object, m, m.SourceError)
		}
		if !strings.Contains(b.log.String(), "object="+string(object)) {
			t.Errorf("the station's log does not name %s:\n%s", object, b.log)
		}
		if page, _ := b.Page(storage.ObjectsQuery{Prefix: string(object)}, ""); len(page) != 1 {
			t.Errorf("%s is not listed: %v", object, page)
		}
	}
	log := b.log.String()
	if strings.Count(log, "level=ERROR") != 3 || strings.Contains(log, "level=WARN") ||
		strings.Count(log, "object is out of service") != 3 {
		t.Errorf("want three out-of-service errors and no warnings, got:\n%s", log)
	}
	b.lost.Clear()
	for range 2 {
		b.expect("damaged", "two")
		b.expect("unread", "two")
		b.expect("uses", "uses")
		b.restart()
	}
	if n := strings.Count(b.log.String(), "object is back in service"); n != 3 {
		t.Errorf("the log has %d recoveries, want 3:\n%s", n, b.log)
	}
	if m := b.summary("damaged"); m.SourceError != nil || m.Version != 2 {
		t.Errorf("metadata after recovery = %+v, want version 2 without an error", m)
	}
}

// awaitOutOfService waits until an object is out of service with a pending source error.
func (b *fixture) awaitOutOfService(object id.Object) {
	b.t.Helper()
	b.until("the object is out of service", func() bool {
		return b.get(object) == "out_of_service" && b.storedError(object).Kind == Pending
	})
	if s, err := b.Lookup(object); err != nil || errs.From(s.OutOfService()).CodeOf() != model.OutOfService || s.Text != nil {
		b.t.Errorf("Lookup = %+v, %v; want an out-of-service object without a source", s, err)
	}
}

// TestSaveOverLostSource checks that a new source can be saved over a source that storage has lost, whether or not the file was edited.
func TestSaveOverLostSource(t *testing.T) {
	for _, how := range []string{"unchanged", "edited"} {
		t.Run(how, func(t *testing.T) {
			b := newFixture(t, "a.lua", returns("one"))
			b.must(b.putUnwritten("a", returns("two")))
			b.end()
			if how == "edited" {
				b.write("a.lua", returns("edited"))
			}
			b.lose("a", 2, errDamaged)
			b.start()
			b.awaitOutOfService("a")
			newest := storage.Hash([]byte(returns("two")))
			if m := b.summary("a"); m.Hash != newest || m.Version != 0 {
				t.Errorf("metadata = %+v, want the newest hash and version 0", m)
			}
			_, err := b.Publish(t.Context(), Publication{Object: "a", Text: []byte(returns("three")), IfMatch: newest})
			b.must(err)
			b.expect("a", "three")
			want := SourceErrorKind("")
			if how == "edited" {
				want = Conflict // as after any save that races with an edit
			}
			if got := b.storedError("a"); got.Kind != want || got.Kind != "" && got.Serving != 3 {
				t.Errorf("source error after the save = %+v", got)
			}
			if got, err := b.Lookup("a"); err != nil || got.Version != 3 {
				t.Errorf("Lookup after the save = %+v, %v; want version 3", got, err)
			}
			b.restart()
			b.expect("a", "three")
		})
	}
}

// TestStartWithALostVersion checks that an object is served from its file when storage has damaged or lost the matching version.
func TestStartWithALostVersion(t *testing.T) {
	for _, why := range []error{errDamaged, errRowLost} {
		b := newFixture(t, "a.lua", returns("one"))
		b.settle()
		b.lose("a", 1, why)
		b.restart()
		b.expect("a", "one")
		b.settle()
		if got := b.storedError("a"); got.Kind != "" {
			t.Errorf("%v: unexpected source error %+v", why, got)
		}
		b.save("a.lua", returns("two"))
		b.expect("a", "two")
	}
}

// TestStartWithALostRow checks that if even the hash of the working version is lost, the newest version is served and the file is left
// unchanged.
func TestStartWithALostRow(t *testing.T) {
	b := newFixture(t, "a.lua", returns("one"), "b.lua", returns("one"))
	b.settle()
	b.must(b.putUnwritten("a", returns("two")))
	b.must(b.putUnwritten("b", returns("two")))
	b.end()
	b.lose("a", 1, errRowLost)
	b.lose("b", 1, errDamaged) // its hash is still known
	b.start()
	b.expect("a", "two")
	b.expect("b", "two")
	b.settle()
	if got := b.storedError("a"); got.Kind != Conflict || got.Serving != 2 || b.file("a.lua") != returns("one") {
		t.Errorf("file of a = %q, source error = %+v", b.file("a.lua"), got)
	}
	if got := b.storedError("b"); got.Kind != "" || b.file("b.lua") != returns("two") {
		t.Errorf("file of b = %q, source error = %+v", b.file("b.lua"), got)
	}
	b.must(os.Remove(b.path("a.lua")))
	b.until("the file is restored", func() bool {
		text, err := os.ReadFile(b.path("a.lua"))
		return err == nil && string(text) == returns("two")
	})
}

// TestStartWithoutAFile checks that an unreadable object recovers even if it has no script file, and that the object never appears empty
// in the meantime.
func TestStartWithoutAFile(t *testing.T) {
	b := newFixture(t, "good.lua", returns("good"))
	b.must(b.putUnwritten("a", returns("one")))
	b.lose("a", 1, errUnreadable)
	b.restart()
	b.awaitOutOfService("a")
	b.lost.Clear()
	b.expect("a", "one")
	b.until("the file is written", func() bool { _, err := os.Stat(b.path("a.lua")); return err == nil })
	b.until("the source error is cleared", func() bool { return b.storedError("a").Kind == "" })
}

// TestStartWithAnUnreadableFile checks that an object or module whose file and stored version are both unreadable recovers once storage
// does.
func TestStartWithAnUnreadableFile(t *testing.T) {
	b := newFixture(t, "a.lua", returns("one"), "uses.lua", "require 'm'\n"+returns("uses"), "lib/m.lua", "return {}")
	b.settle()
	b.end()
	for _, name := range []string{"a.lua", "lib/m.lua"} {
		b.must(os.Remove(b.path(name)))
		b.must(os.Symlink(b.dir, b.path(name)))
	}
	b.write("uses.lua", "require 'm'\n"+returns("used"))
	b.lose("a", 1, errUnreadable)
	b.lose("lib_m", 1, errUnreadable)
	b.start()
	b.awaitOutOfService("a")
	b.awaitOutOfService("uses")
	if log := b.log.String(); strings.Count(log, "level=ERROR") != 3 || strings.Count(log, "module is out of service") != 1 {
		t.Errorf("want errors for two objects and one module, got:\n%s", log)
	}
	attempts := b.lost.attempts.Load()
	b.until("all are retried", func() bool { return b.lost.attempts.Load() > attempts+6 })
	b.awaitOutOfService("a")
	b.lost.Clear()
	b.expect("a", "one")
	b.expect("uses", "used")
	for _, object := range []id.Object{"a", "lib_m"} {
		b.until("the error is about the file", func() bool {
			got := b.storedError(object)
			return got.Kind == Refused && got.Serving == 1 && strings.Contains(got.Message, "the file cannot be read")
		})
	}
	b.must(os.Remove(b.path("a.lua")))
	b.write("a.lua", returns("two"))
	b.expect("a", "two")
}

// TestUnreadableFileError checks that an unreadable file is reported in the same way at startup as it is later, whether or not a stored
// version loads.
func TestUnreadableFileError(t *testing.T) {
	b := newFixture(t, "a.lua", returns("one"), "lib/m.lua", "return {}")
	b.settle()
	text := []byte(broken)
	b.must(b.Kernel.Publish(t.Context(), kernel.Publication{Object: "none", Version: storage.Version{
		Number: 1, Time: time.Now().UTC().Truncate(time.Microsecond), Author: "someone", Hash: storage.Hash(text), Text: text,
	}}))
	b.end()
	for _, name := range []string{"a.lua", "lib/m.lua", "none.lua"} {
		b.must(errors.Join(os.RemoveAll(b.path(name)), os.Symlink(b.dir, b.path(name))))
	}
	b.start()
	b.expect("a", "one")
	b.expect("none", "out_of_service")
	for object, serving := range map[id.Object]uint64{"a": 1, "lib_m": 1, "none": 0} {
		m := b.summary(object)
		if m.SourceError == nil || m.SourceError.Kind != Refused || m.SourceError.Serving != serving ||
			m.SourceError.File == "" || !strings.Contains(m.SourceError.Message, "the file cannot be read") {
			t.Errorf("source error of %s = %+v", object, m.SourceError)
		}
	}
	b.must(os.Remove(b.path("none.lua")))
	b.save("none.lua", returns("fixed"))
	b.expect("none", "fixed")
	b.until("the source error is cleared", func() bool { return b.storedError("none").Kind == "" })
}

// TestStartWithRejectedCommits checks that an object still serves its stored version when storage rejects its commits.
func TestStartWithRejectedCommits(t *testing.T) {
	b := newFixture(t, "a.lua", returns("one"), "good.lua", returns("good"))
	b.settle()
	b.end()
	b.before.Store(new(hook(func(batch []storage.Commit) error {
		if slices.ContainsFunc(batch, func(c storage.Commit) bool { return c.Object == "a" }) {
			return errs.New(errs.StaleEpoch, "", "The object belongs to others.")
		}
		return nil
	})))
	b.write("a.lua", returns("two"))
	b.start()
	b.expect("good", "good")
	b.expect("a", "one")
	m := b.summary("a")
	if m.SourceError == nil || m.SourceError.Serving != 1 || !strings.Contains(m.SourceError.Message, "belongs to others") {
		t.Errorf("metadata = %+v, source error = %+v", m, m.SourceError)
	}
}

// TestStartWithoutStorage checks that startup succeeds while storage rejects all changes, and that objects enter service once storage
// accepts changes again.
func TestStartWithoutStorage(t *testing.T) {
	full := hook(func([]storage.Commit) error { return errs.New(errs.Unavailable, "", "The disk is full.") })
	b := newFixture(t)
	b.end()
	b.write("a.lua", returns("one"))
	b.write("b.lua", returns("two"))
	b.before.Store(&full)
	b.start()
	b.awaitOutOfService("a")
	if got := b.storedError("b"); !strings.Contains(got.Message, "disk is full") {
		t.Errorf("unexpected source error %+v", got)
	}
	b.before.Store(nil)
	b.expect("a", "one")
	b.expect("b", "two")
}

// TestRetry checks that Retry retries transient storage errors only.
func TestRetry(t *testing.T) {
	down := errs.New(errs.Unavailable, "", "down")
	n := 0
	err := Retry(t.Context(), func() error {
		n++
		if n < 3 {
			return down
		}
		return nil
	})
	if err != nil || n != 3 {
		t.Errorf("%d tries, %v; want 3", n, err)
	}
	n = 0
	broken := errs.New(errs.Corrupt, "", "broken")
	if err := Retry(t.Context(), func() error { n++; return broken }); !errors.Is(err, broken) || n != 1 {
		t.Errorf("%d tries, %v; want 1", n, err)
	}
	ctx, stop := context.WithCancel(t.Context())
	stop()
	if err := Retry(ctx, func() error { return down }); !errors.Is(err, context.Canceled) {
		t.Errorf("with a canceled context: got %v, want Canceled", err)
	}
}
