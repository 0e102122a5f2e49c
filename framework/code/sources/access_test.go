package sources_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// declaring returns a script that has the given object.access and a GET handler that returns text.
func declaring(access, text string) string {
	return "object = {\n  access = " + access + " }\n" + returns(text) + "\nfunction POST() end"
}

// TestInvalidAccess checks that a script with an invalid object.access cannot be saved in any way, and that the error includes
// the line number and the valid values.
func TestInvalidAccess(t *testing.T) {
	b := newWorkspace(t, "a.lua", returns("one"), "new.lua", declaring(`"Public"`, "new"))
	b.AwaitScan()
	wrong := declaring(`"Public"`, "two")
	for _, object := range []id.Object{"a", "other"} {
		e := errs.From(b.Put(object, wrong))
		if e == nil || e.Kind != errs.Source || e.Line != 2 || !strings.Contains(e.Message, `"Public"; use "public"`) {
			t.Errorf("saving %s over HTTP: got %+v, want a source error at line 2", object, e)
		}
	}
	b.Save("a.lua", wrong)
	b.AwaitScan()
	if got := b.Errors.Of("a"); got.Kind != sources.Refused || got.File != "a.lua" || got.Line != 2 || got.Serving != 1 {
		t.Errorf("source error = %+v, want refused at a.lua:2 with version 1 serving", got)
	}
	b.Expect("a", "one")
	b.Expect("new", "source_invalid")
	b.WantVersions("a", returns("one"))
	b.Must(b.Put("a", returns("three"))) // replaces the file, as it would any file that does not load
	if got := b.File("a.lua"); got != returns("three") {
		t.Errorf("unexpected file content %q", got)
	}
}

// TestAccessOfOlderVersions checks a version with an invalid object.access that was stored before the field was validated. The
// object keeps running as a private object, but that source cannot be saved as a new version.
func TestAccessOfOlderVersions(t *testing.T) {
	old := "object = { access = 'staff only' }\n" + returns("old")
	b := newWorkspace(t)
	err := b.Kernel.Publish(t.Context(), "a", storage.Version{
		Number: 1, Path: "a.lua", Time: time.Now().UTC(), Author: "station", Hash: storage.Hash([]byte(old)), Text: []byte(old),
	})
	b.Must(err)
	b.Crash()
	b.Write("a.lua", old)
	b.Boot()
	b.Expect("a", "old")
	s, err := b.Find("a")
	b.Must(err)
	if d, err := b.Access.Declared(t.Context(), s.Script); err != nil || len(d.Public) > 0 {
		t.Errorf("Declared = %+v, %v; want no public methods", d, err)
	}
	b.Must(b.Put("a", returns("new")))
	if _, err = b.RollBackTo("a", 1); !errs.Is(err, errs.Source) {
		t.Errorf("rollback: got %v, want a source error", err)
	}
	b.Expect("a", "new")
}

// TestSlowLoadIsRetried checks that a load that times out, as on a busy machine, is not cached.
func TestSlowLoadIsRetried(t *testing.T) {
	b := newServer(t)
	var s *sources.Script
	var fast time.Time // the time at which the script stops being slow
	for tries := 1; ; tries++ {
		fast = time.Now().Add(luahost.LoadTime + 300*time.Millisecond)
		const format = "while time.now() < %d.%06d do end object = { access = 'public' } %s"
		s = b.NewScript("a.lua", fmt.Appendf(nil, format, fast.Unix(), fast.Nanosecond()/1000, returns("")))
		d, err := b.Access.Declared(t.Context(), s)
		if err == nil && d.Late {
			break
		}
		if err != nil || tries == 5 { // on a busy machine, loading might start after the script has stopped being slow
			t.Fatalf("slow load: got %+v, %v; want Late", d, err)
		}
	}
	time.Sleep(time.Until(fast))
	if d, err := b.Access.Declared(t.Context(), s); err != nil || d.Late || len(d.Public) == 0 {
		t.Errorf("second load: got %+v, %v; want public methods", d, err)
	}
}
