package sources

import (
	"os"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

// TestPublish checks that a rejected save does not change the versions, the file or the running script.
func TestPublish(t *testing.T) {
	b := newFixture(t, "a.lua", returns("one"), "lib/m.lua", "return {}")
	b.settle()
	publish := func(p Publication) (Published, error) { return b.Publish(t.Context(), p) }
	long := strings.Repeat("x", MaxMessage+1)
	for name, c := range map[string]struct {
		p    Publication
		kind errs.Kind
		line int
	}{
		"does not compile":     {Publication{Object: "a", Text: []byte(broken)}, errs.Source, 2},
		"does not load":        {Publication{Object: "a", Text: []byte("\n\nerror('no')")}, errs.Source, 3},
		"does not exist yet":   {Publication{Object: "new", Text: []byte(broken)}, errs.Source, 2},
		"an unknown module":    {Publication{Object: "a", Text: []byte("require 'none'")}, errs.Source, 1},
		"another version":      {Publication{Object: "a", Text: []byte(returns("x")), IfMatch: storage.Hash(nil)}, errs.Precondition, 0},
		"no version at all":    {Publication{Object: "new", Text: []byte(returns("x")), IfMatch: storage.Hash(nil)}, errs.Precondition, 0},
		"a module":             {Publication{Object: "lib_m", Text: []byte(broken)}, errs.Source, 2},
		"a new module":         {Publication{Object: "lib_n", Text: []byte(broken)}, errs.Source, 2},
		"a long message":       {Publication{Object: "a", Text: []byte(returns("x")), Message: long}, errs.Invalid, 0},
		"a long author":        {Publication{Object: "a", Text: []byte(returns("x")), Author: long}, errs.Invalid, 0},
		"invalid UTF-8 author": {Publication{Object: "a", Text: []byte(returns("x")), Author: "\xff"}, errs.Invalid, 0},
	} {
		_, err := publish(c.p)
		if e := errs.From(err); e == nil || e.Kind != c.kind || e.Line != c.line {
			t.Errorf("%s: got %+v, want %v at line %d", name, e, c.kind, c.line)
		}
	}
	b.wantVersions("a", returns("one"))
	b.expect("a", "one")
	b.expect("new", "not_found")
	if _, err := os.Stat(b.path("new.lua")); err == nil {
		t.Error("the file of a script that does not load was written")
	}
	if got := b.storedError("a").Kind; got != "" {
		t.Errorf("a has the source error %s, want none", got)
	}

	done, err := publish(Publication{Object: "a", Text: []byte(returns("two")), IfMatch: storage.Hash([]byte(returns("one")))})
	if err != nil || done != (Published{Version: 2, Hash: storage.Hash([]byte(returns("two"))), Created: true}) {
		t.Errorf("%+v, %v", done, err)
	}
	b.expect("a", "two")
	if done, err = publish(Publication{Object: "a", Text: []byte(returns("two"))}); err != nil || done.Version != 2 || done.Created {
		t.Errorf("saving the same source again: got %+v, %v; want no new version", done, err)
	}
	b.wantVersions("a", returns("one"), returns("two"))
}

// TestPublishRestoresObject checks that saving any source, even the previous source, puts an object whose file was removed back into
// service.
func TestPublishRestoresObject(t *testing.T) {
	b := newFixture(t, "a.lua", returns("one"))
	b.settle()
	for _, text := range []string{returns("one"), returns("two")} {
		b.must(os.Remove(b.path("a.lua")))
		b.expect("a", "not_found")
		b.must(b.put("a", text))
		b.settle()
		if got := b.file("a.lua"); got != text {
			t.Errorf("file = %q, want %q", got, text)
		}
		if _, err := b.Find("a"); err != nil {
			t.Error(err)
		}
	}
	b.expect("a", "two")
	b.wantVersions("a", returns("one"), returns("two"))
}

// TestDescription checks that the description is taken from the declarations and truncated if it is long.
func TestDescription(t *testing.T) {
	for fields, want := range map[string]string{
		``: "", `{"name":"x"}`: "", `{"description":"Counts"}`: "Counts", `{"description":7}`: "",
		`{"description":"` + strings.Repeat("ü", 200) + `"}`: strings.Repeat("ü", 126) + "…",
	} {
		if got := description([]byte(fields)); got != want {
			t.Errorf("description(%.40s) = %q", fields, got)
		}
	}
}
