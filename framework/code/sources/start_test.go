package sources_test

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/code/workspace/workspacetest"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

var (
	errDamaged    = errs.New(errs.Corrupt, "", "The text of a version does not match its hash.")
	errRowLost    = errs.New(errs.NotFound, "", "There is no such version.")
	errUnreadable = errs.New(errs.Unavailable, "", "The data of an object cannot be read.")
)

// summary returns the version, hash and source error of an object.
func summary(b *fixture, object id.Object) sources.Metadata {
	b.T.Helper()
	s, err := b.Lookup(object)
	b.Must(err)
	m := sources.Metadata{Object: object, Version: s.Version, Hash: s.Hash}
	if t := b.Errors.Of(object); t.Kind != "" {
		m.SourceError = &t
	}
	return m
}

// TestStartWithDamagedObjects checks that startup is not blocked by objects that storage cannot read. Each such object reports the reason
// and recovers once it is readable.
func TestStartWithDamagedObjects(t *testing.T) {
	b := newWorkspace(t, "damaged.lua", returns("one"), "unread.lua", returns("one"), "good.lua", returns("good"),
		"uses.lua", "require 'm'\n"+returns("uses"), "lib/m.lua", "return {}")
	b.AwaitScan()
	b.Must(b.PutUnwritten("damaged", returns("two")))
	b.Must(b.PutUnwritten("unread", returns("two")))
	b.Crash()
	b.Output = &workspacetest.LockedLog{}
	b.Write("lib/m.lua", "return {1}")
	b.Lose("damaged", 2, errDamaged)
	b.Lose("unread", 2, errUnreadable)
	b.Lose("lib_m", 1, errUnreadable)
	b.Boot()
	b.Expect("good", "good")
	for object, why := range map[id.Object]error{"damaged": errDamaged, "unread": errUnreadable} {
		if got := b.Get(object); got != "out_of_service" {
			t.Errorf("GET %s = %q, want out_of_service", object, got)
		}
		m := summary(b, object)
		if m.SourceError == nil || m.SourceError.Kind != sources.Pending || m.SourceError.Serving != 0 ||
			!strings.Contains(m.SourceError.Message, errs.From(why).Text()) {
			t.Errorf("metadata of %s = %+v, source error = %+v", object, m, m.SourceError)
		}
		if !strings.Contains(b.Output.String(), "object="+string(object)) {
			t.Errorf("the station's log does not name %s", object)
		}
		if page, _ := b.Page(storage.ObjectsQuery{Prefix: string(object)}, ""); len(page) != 1 {
			t.Errorf("%s is not listed: %v", object, page)
		}
	}
	log := b.Output.String()
	if strings.Count(log, "level=ERROR") != 4 || strings.Contains(log, "level=WARN") ||
		strings.Count(log, "object is out of service") != 3 {
		t.Errorf("want errors for three objects and one module, and no warnings, got:\n%s", log)
	}
	b.Lost.Clear()
	for range 2 {
		b.Expect("damaged", "two")
		b.Expect("unread", "two")
		b.Expect("uses", "uses")
		b.Restart()
	}
	if n := strings.Count(b.Output.String(), "object is back in service"); n != 3 {
		t.Errorf("the log has %d recoveries, want 3", n)
	}
	if m := summary(b, "damaged"); m.SourceError != nil || m.Version != 2 {
		t.Errorf("metadata after recovery = %+v, want version 2 without an error", m)
	}
}

// awaitOutOfService waits until an object is out of service with a pending source error.
func awaitOutOfService(b *fixture, object id.Object) {
	b.T.Helper()
	testenv.Until(b.T, "the object is out of service", func() bool {
		return b.Get(object) == "out_of_service" && b.Errors.Of(object).Kind == sources.Pending
	})
	if s, err := b.Lookup(object); err != nil || errs.From(s.OutOfService()).CodeOf() != model.OutOfService || s.Text != nil {
		b.T.Errorf("Lookup = %+v, %v; want an out-of-service object without a source", s, err)
	}
}

// TestSaveOverLostSource checks that a new source can be saved over a source that storage has lost, whether or not the file was edited.
func TestSaveOverLostSource(t *testing.T) {
	for _, how := range []string{"unchanged", "edited"} {
		t.Run(how, func(t *testing.T) {
			b := newWorkspace(t, "a.lua", returns("one"))
			b.Must(b.PutUnwritten("a", returns("two")))
			b.Crash()
			if how == "edited" {
				b.Write("a.lua", returns("edited"))
			}
			b.Lose("a", 2, errDamaged)
			b.Boot()
			awaitOutOfService(b, "a")
			newest := storage.Hash([]byte(returns("two")))
			if m := summary(b, "a"); m.Hash != newest || m.Version != 0 {
				t.Errorf("metadata = %+v, want the newest hash and version 0", m)
			}
			_, err := b.Publish(t.Context(), sources.Publication{Object: "a", Text: []byte(returns("three")), IfMatch: newest})
			b.Must(err)
			b.Expect("a", "three")
			want := sources.SourceErrorKind("")
			if how == "edited" {
				want = sources.Conflict // as after any save that races with an edit
			}
			if got := b.Errors.Of("a"); got.Kind != want || got.Kind != "" && got.Serving != 3 {
				t.Errorf("source error after the save = %+v", got)
			}
			if got, err := b.Lookup("a"); err != nil || got.Version != 3 {
				t.Errorf("Lookup after the save = %+v, %v; want version 3", got, err)
			}
			b.Restart()
			b.Expect("a", "three")
		})
	}
}

// TestStartWithALostVersion checks that an object is served from its file when storage has damaged or lost the matching version.
func TestStartWithALostVersion(t *testing.T) {
	for _, why := range []error{errDamaged, errRowLost} {
		b := newWorkspace(t, "a.lua", returns("one"))
		b.AwaitScan()
		b.Lose("a", 1, why)
		b.Restart()
		b.Expect("a", "one")
		b.AwaitScan()
		if got := b.Errors.Of("a"); got.Kind != "" {
			t.Errorf("%v: unexpected source error %+v", why, got)
		}
		b.Save("a.lua", returns("two"))
		b.Expect("a", "two")
	}
}

// TestStartWithALostRow checks that an outdated file is replaced even if storage has lost the version that the file holds.
func TestStartWithALostRow(t *testing.T) {
	b := newWorkspace(t, "a.lua", returns("one"), "b.lua", returns("one"))
	b.AwaitScan()
	b.Must(b.PutUnwritten("a", returns("two")))
	b.Must(b.PutUnwritten("b", returns("two")))
	b.Crash()
	b.Lose("a", 1, errRowLost)
	b.Lose("b", 1, errDamaged)
	b.Boot()
	b.Expect("a", "two")
	b.Expect("b", "two")
	b.AwaitScan()
	b.WantFile("a.lua", returns("two"))
	b.WantFile("b.lua", returns("two"))
	if got := b.Errors.All(); len(got) > 0 {
		t.Errorf("unexpected source errors %+v", got)
	}
}

// TestStartWithoutAFile checks that an unreadable object recovers even if it has no script file, and that the object never appears empty
// in the meantime.
func TestStartWithoutAFile(t *testing.T) {
	b := newWorkspace(t, "good.lua", returns("good"))
	b.Must(b.PutUnwritten("a", returns("one")))
	b.Lose("a", 1, errUnreadable)
	b.Restart()
	awaitOutOfService(b, "a")
	b.Lost.Clear()
	b.Expect("a", "one")
	testenv.Until(b.T, "the file is written", func() bool { _, err := os.Stat(b.Path("a.lua")); return err == nil })
	testenv.Until(b.T, "the source error is cleared", func() bool { return b.Errors.Of("a").Kind == "" })
}

// TestUnreadableFileError checks that an unreadable file is reported in the same way at startup as it is later, whether or not a stored
// version loads.
func TestUnreadableFileError(t *testing.T) {
	b := newWorkspace(t, "a.lua", returns("one"), "lib/m.lua", "return {}")
	b.AwaitScan()
	text := []byte(broken)
	b.Must(b.Kernel.Publish(t.Context(), "none", storage.Version{
		Number: 1, Time: time.Now().UTC().Truncate(time.Microsecond), Author: "someone", Hash: storage.Hash(text), Text: text,
	}))
	b.Crash()
	for _, name := range []string{"a.lua", "lib/m.lua", "none.lua"} {
		b.Must(errors.Join(os.RemoveAll(b.Path(name)), os.Symlink(b.Dir, b.Path(name))))
	}
	b.Boot()
	b.Expect("a", "one")
	b.Expect("none", "not_found") // a version without a path is only history
	for object, serving := range map[id.Object]uint64{"a": 1, "lib_m": 1} {
		m := summary(b, object)
		if m.SourceError == nil || m.SourceError.Kind != sources.Refused || m.SourceError.Serving != serving ||
			m.SourceError.File == "" || !strings.Contains(m.SourceError.Message, "the file cannot be read") {
			t.Errorf("source error of %s = %+v", object, m.SourceError)
		}
	}
	b.Must(os.Remove(b.Path("none.lua")))
	b.Save("none.lua", returns("fixed"))
	b.Expect("none", "fixed")
	testenv.Until(b.T, "the source error is cleared", func() bool { return b.Errors.Of("none").Kind == "" })
}

// TestRetry checks that Retry retries transient storage errors only.
func TestRetry(t *testing.T) {
	down := errs.New(errs.Unavailable, "", "down")
	n := 0
	err := sources.Retry(t.Context(), func() error {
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
	if err := sources.Retry(t.Context(), func() error { n++; return broken }); !errors.Is(err, broken) || n != 1 {
		t.Errorf("%d tries, %v; want 1", n, err)
	}
	ctx, stop := context.WithCancel(t.Context())
	stop()
	if err := sources.Retry(ctx, func() error { return down }); !errors.Is(err, context.Canceled) {
		t.Errorf("with a canceled context: got %v, want Canceled", err)
	}
}
