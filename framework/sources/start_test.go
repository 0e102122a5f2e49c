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

// lose has storage say that of the text of a version.
func (b *bench) lose(object id.Object, number uint64, err error) {
	b.lost.Store(lostVersion{object, number}, err)
}

var (
	errDamaged  = errs.New(errs.Corrupt, "", "The text of a version does not match its hash.")
	errRowLost  = errs.New(errs.NotFound, "", "There is no such version.")
	errDiskSaid = errs.New(errs.Unavailable, "", "The data of an object cannot be read.")
)

// told gives the metadata of an object.
func (b *bench) told(object id.Object) Metadata {
	b.t.Helper()
	s, err := b.Lookup(object)
	b.must(err)
	m := Metadata{Object: object, Version: s.Version, Hash: s.Hash}
	if t := b.SourceError(s); t.Kind != "" {
		m.SourceError = &t
	}
	return m
}

// TestStartWithDamagedObjects: objects that storage cannot give keep no other from
// starting. They say why, and come back once they can be read.
func TestStartWithDamagedObjects(t *testing.T) {
	b := newBench(t, "damaged.lua", returns("one"), "unread.lua", returns("one"), "good.lua", returns("good"),
		"uses.lua", "require 'm'\n"+returns("uses"), "lib/m.lua", "return {}")
	b.rest()
	b.must(b.putUnwritten("damaged", returns("two")))
	b.must(b.putUnwritten("unread", returns("two")))
	b.end()
	b.log = &lockedLog{}
	b.write("lib/m.lua", "return {1}")
	b.lose("damaged", 2, errDamaged)
	b.lose("unread", 2, errDiskSaid)
	b.lose("lib_m", 1, errDiskSaid)
	b.start()
	b.expect("good", "good")
	for object, why := range map[id.Object]error{"damaged": errDamaged, "unread": errDiskSaid} {
		if got := b.answer(object); got != "out_of_service" {
			t.Errorf("%s answers %q", object, got)
		}
		m := b.told(object)
		if m.SourceError == nil || m.SourceError.Kind != Pending || m.SourceError.Serving != 0 || !strings.Contains(m.SourceError.Message, errs.From(why).Text()) {
			t.Errorf("the metadata of %s is %+v, with the trouble %+v", object, m, m.SourceError)
		}
		if !strings.Contains(b.log.String(), "object="+string(object)) {
			t.Errorf("the station's log does not name %s:\n%s", object, b.log)
		}
		if page, _ := b.Page(storage.ObjectsQuery{Prefix: string(object)}); len(page) != 1 {
			t.Errorf("%s is not listed: %v", object, page)
		}
	}
	if log := b.log.String(); strings.Count(log, "level=ERROR") != 3 || strings.Contains(log, "level=WARN") || strings.Count(log, "object is out of service") != 3 {
		t.Errorf("of two objects, and one whose module cannot be read, the station's log says:\n%s", log)
	}
	b.lost.Clear()
	for range 2 {
		b.expect("damaged", "two")
		b.expect("unread", "two")
		b.expect("uses", "uses")
		b.restart()
	}
	if n := strings.Count(b.log.String(), "object is in service again"); n != 3 {
		t.Errorf("the station's log says %d times that an object is back:\n%s", n, b.log)
	}
	if m := b.told("damaged"); m.SourceError != nil || m.Version != 2 {
		t.Errorf("then its metadata is %+v", m)
	}
}

// withheld waits until an object is out of service, in trouble that is tried again.
func (b *bench) withheld(object id.Object) {
	b.t.Helper()
	b.until("it is out of service", func() bool {
		return b.answer(object) == "out_of_service" && b.storedError(object).Kind == Pending
	})
	if s, err := b.Lookup(object); err != nil || errs.From(s.OutOfService()).CodeOf() != model.OutOfService || s.Text != nil {
		b.t.Errorf("an object that is out of service is %+v, with the error %v", s, err)
	}
}

// TestMendAWithheldObject: a source is put over one that storage has lost, where its
// file is as it was, or was edited meanwhile.
func TestMendAWithheldObject(t *testing.T) {
	for _, how := range []string{"as it was", "edited"} {
		t.Run(how, func(t *testing.T) {
			b := newBench(t, "a.lua", returns("one"))
			b.must(b.putUnwritten("a", returns("two")))
			b.end()
			if how == "edited" {
				b.write("a.lua", returns("edited"))
			}
			b.lose("a", 2, errDamaged)
			b.start()
			b.withheld("a")
			newest := storage.Hash([]byte(returns("two")))
			if m := b.told("a"); m.Hash != newest || m.Version != 0 {
				t.Errorf("the metadata is %+v", m)
			}
			_, err := b.Publish(t.Context(), Publication{Object: "a", Text: []byte(returns("three")), IfMatch: newest})
			b.must(err)
			b.expect("a", "three")
			want := SourceErrorKind("")
			if how == "edited" {
				want = Conflict // as after any put beside an edit
			}
			if got := b.storedError("a"); got.Kind != want || got.Kind != "" && got.Serving != 3 {
				t.Errorf("then the trouble is %+v", got)
			}
			if got, err := b.Lookup("a"); err != nil || got.Version != 3 {
				t.Errorf("then its source is %+v, with the error %v", got, err)
			}
			b.restart()
			b.expect("a", "three")
		})
	}
}

// TestStartWithALostVersion: the text or the row of a version that the file holds too
// is lost, which keeps nobody from serving it.
func TestStartWithALostVersion(t *testing.T) {
	for _, why := range []error{errDamaged, errRowLost} {
		b := newBench(t, "a.lua", returns("one"))
		b.rest()
		b.lose("a", 1, why)
		b.restart()
		b.expect("a", "one")
		b.rest()
		if got := b.storedError("a"); got.Kind != "" {
			t.Errorf("%v: the trouble is %+v", why, got)
		}
		b.save("a.lua", returns("two"))
		b.expect("a", "two")
	}
}

// TestStartWithALostRow: where not even the hash is left of the version that the file
// may hold, the newest one serves and the file stays as it is.
func TestStartWithALostRow(t *testing.T) {
	b := newBench(t, "a.lua", returns("one"), "b.lua", returns("one"))
	b.rest()
	b.must(b.putUnwritten("a", returns("two")))
	b.must(b.putUnwritten("b", returns("two")))
	b.end()
	b.lose("a", 1, errRowLost)
	b.lose("b", 1, errDamaged) // whose hash is left
	b.start()
	b.expect("a", "two")
	b.expect("b", "two")
	b.rest()
	if got := b.storedError("a"); got.Kind != Conflict || got.Serving != 2 || b.file("a.lua") != returns("one") {
		t.Errorf("the file holds %q, and the trouble is %+v", b.file("a.lua"), got)
	}
	if got := b.storedError("b"); got.Kind != "" || b.file("b.lua") != returns("two") {
		t.Errorf("the file of b holds %q, and the trouble is %+v", b.file("b.lua"), got)
	}
	b.must(os.Remove(b.path("a.lua")))
	b.until("the file is written anew", func() bool {
		text, err := os.ReadFile(b.path("a.lua"))
		return err == nil && string(text) == returns("two")
	})
}

// TestStartWithoutAFile: an object whose file is not there comes back as one does that
// has one, and nothing is empty meanwhile.
func TestStartWithoutAFile(t *testing.T) {
	b := newBench(t, "good.lua", returns("good"))
	b.must(b.putUnwritten("a", returns("one")))
	b.lose("a", 1, errDiskSaid)
	b.restart()
	b.withheld("a")
	b.lost.Clear()
	b.expect("a", "one")
	b.until("the file is written", func() bool { _, err := os.Stat(b.path("a.lua")); return err == nil })
	b.until("the trouble is over", func() bool { return b.storedError("a").Kind == "" })
}

// TestStartWithAnUnreadableFile: an object or a module whose file cannot be read, and
// that storage does not give either, comes back once storage does.
func TestStartWithAnUnreadableFile(t *testing.T) {
	b := newBench(t, "a.lua", returns("one"), "uses.lua", "require 'm'\n"+returns("uses"), "lib/m.lua", "return {}")
	b.rest()
	b.end()
	for _, name := range []string{"a.lua", "lib/m.lua"} {
		b.must(os.Remove(b.path(name)))
		b.must(os.Symlink(b.dir, b.path(name)))
	}
	b.write("uses.lua", "require 'm'\n"+returns("used"))
	b.lose("a", 1, errDiskSaid)
	b.lose("lib_m", 1, errDiskSaid)
	b.start()
	b.withheld("a")
	b.withheld("uses")
	if log := b.log.String(); strings.Count(log, "level=ERROR") != 3 || strings.Count(log, "module is out of service") != 1 {
		t.Errorf("of two objects and a module the station's log says:\n%s", log)
	}
	asked := b.lost.asked.Load()
	b.until("all are tried again", func() bool { return b.lost.asked.Load() > asked+6 })
	b.withheld("a")
	b.lost.Clear()
	b.expect("a", "one")
	b.expect("uses", "used")
	for _, object := range []id.Object{"a", "lib_m"} {
		b.until("the file is what is wrong", func() bool {
			got := b.storedError(object)
			return got.Kind == Refused && got.Serving == 1 && strings.Contains(got.Message, "the file cannot be read")
		})
	}
	b.must(os.Remove(b.path("a.lua")))
	b.write("a.lua", returns("two"))
	b.expect("a", "two")
}

// TestTroubleOfAnUnreadableFile: that the start could not read a file is told as it is
// of one that becomes so later, where a version serves and where none loads.
func TestTroubleOfAnUnreadableFile(t *testing.T) {
	b := newBench(t, "a.lua", returns("one"), "lib/m.lua", "return {}")
	b.rest()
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
		m := b.told(object)
		if m.SourceError == nil || m.SourceError.Kind != Refused || m.SourceError.Serving != serving || m.SourceError.File == "" || !strings.Contains(m.SourceError.Message, "the file cannot be read") {
			t.Errorf("the metadata of %s has the trouble %+v", object, m.SourceError)
		}
	}
	b.must(os.Remove(b.path("none.lua")))
	b.save("none.lua", returns("mended"))
	b.expect("none", "mended")
	b.until("the trouble is over", func() bool { return b.storedError("none").Kind == "" })
}

// TestStartWithAForeignObject: an object of which storage takes no change of this
// station serves what is stored of it.
func TestStartWithAForeignObject(t *testing.T) {
	b := newBench(t, "a.lua", returns("one"), "good.lua", returns("good"))
	b.rest()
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
	if m := b.told("a"); m.SourceError == nil || m.SourceError.Serving != 1 || !strings.Contains(m.SourceError.Message, "belongs to others") {
		t.Errorf("the metadata is %+v, with the trouble %+v", m, m.SourceError)
	}
}

// TestStartWithoutStorage: a storage that takes no change ends no start; objects are in service once it does.
func TestStartWithoutStorage(t *testing.T) {
	full := hook(func([]storage.Commit) error { return errs.New(errs.Unavailable, "", "The disk is full.") })
	b := newBench(t)
	b.end()
	b.write("a.lua", returns("one"))
	b.write("b.lua", returns("two"))
	b.before.Store(&full)
	b.start()
	b.withheld("a")
	if got := b.storedError("b"); !strings.Contains(got.Message, "disk is full") {
		t.Errorf("the trouble is %+v", got)
	}
	b.before.Store(nil)
	b.expect("a", "one")
	b.expect("b", "two")
}

// A storage that dies during the start is waited for; anything else is not.
func TestPersist(t *testing.T) {
	down := errs.New(errs.Unavailable, "", "down")
	n := 0
	err := Retry(t.Context(), func() error {
		if n++; n < 3 {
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
		t.Errorf("after its context ended: %v", err)
	}
}
