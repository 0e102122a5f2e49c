package sources

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// declaring is a script that declares an object.access and answers a text.
func declaring(access, text string) string {
	return "object = {\n  access = " + access + " }\n" + returns(text) + "\nfunction POST() end"
}

// TestAccessWithoutMeaning: nobody saves such a script, in whichever way. The error
// says what is possible, and where.
func TestAccessWithoutMeaning(t *testing.T) {
	b := newBench(t, "a.lua", returns("one"), "new.lua", declaring(`"Public"`, "new"))
	b.rest()
	wrong := declaring(`"Public"`, "two")
	for _, object := range []id.Object{"a", "other"} {
		if e := errs.From(b.put(object, wrong)); e == nil || e.Kind != errs.Source || e.Line != 2 || !strings.Contains(e.Message, `"Public"; use "public"`) {
			t.Errorf("%s is saved over HTTP: %+v", object, e)
		}
	}
	b.save("a.lua", wrong)
	b.rest()
	if got := b.storedError("a"); got.Kind != Refused || got.File != "a.lua" || got.Line != 2 || got.Serving != 1 {
		t.Errorf("the file is saved: %+v", got)
	}
	b.expect("a", "one")
	b.expect("new", "source_invalid")
	b.wantVersions("a", returns("one"))
	b.must(b.put("a", returns("three"))) // as over any text that does not load
	if got := b.file("a.lua"); got != returns("three") {
		t.Errorf("the file holds %q", got)
	}
}

// TestAccessOfOlderVersions: a text that was a version when a station took any
// object.access goes on serving, public for nobody. It becomes no new version.
func TestAccessOfOlderVersions(t *testing.T) {
	old := "object = { access = 'staff only' }\n" + returns("old")
	b := newBench(t)
	err := b.Kernel.Publish(t.Context(), kernel.Publication{
		Object: "a", FromFile: true, Program: b.script("a.lua", []byte(old)),
		Version: storage.Version{Number: 1, Time: time.Now().UTC(), Author: "station", Hash: storage.Hash([]byte(old)), Text: []byte(old)},
	})
	b.must(err)
	b.end()
	b.write("a.lua", old)
	b.start()
	b.expect("a", "old")
	s, err := b.Find("a")
	b.must(err)
	if d, err := b.Declared(t.Context(), s.Script); err != nil || len(d.Public) > 0 {
		t.Errorf("it is public: %+v, %v", d, err)
	}
	b.must(b.put("a", returns("new")))
	if _, err = b.rollback("a", 1); !errs.Is(err, errs.Source) {
		t.Errorf("a rollback to it gives %v", err)
	}
	b.expect("a", "new")
}

// TestSlowLoadIsRepeated: a script that once took too long to load, as on a busy machine, says later what it declares.
func TestSlowLoadIsRepeated(t *testing.T) {
	b := newBench(t)
	var s *Script
	var fast time.Time // when the script is no longer slow
	for tries := 1; ; tries++ {
		fast = time.Now().Add(luahost.LoadTime + 300*time.Millisecond)
		s = b.script("a.lua", fmt.Appendf(nil, "while time.now() < %d.%06d do end object = { access = 'public' } %s", fast.Unix(), fast.Nanosecond()/1000, returns("")))
		d, err := b.Declared(t.Context(), s)
		if err == nil && d.Late {
			break
		}
		if err != nil || tries == 5 { // on a busy machine the load may begin so late that it is fast
			t.Fatalf("the slow load gives %+v, %v", d, err)
		}
	}
	time.Sleep(time.Until(fast))
	if d, err := b.Declared(t.Context(), s); err != nil || d.Late || len(d.Public) == 0 {
		t.Errorf("the next gives %+v, %v", d, err)
	}
}
