package sources_test

import (
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

// TestPublish checks that a rejected save does not change the versions, the file or the running script.
func TestPublish(t *testing.T) {
	b := newWorkspace(t, "a.lua", returns("one"), "lib/m.lua", "return {}")
	b.AwaitScan()
	publish := func(p sources.Publication) (sources.Published, error) { return b.Publish(t.Context(), p) }
	unknown := storage.Hash(nil)
	long := strings.Repeat("x", sources.MaxMessage+1)
	for name, c := range map[string]struct {
		p    sources.Publication
		kind errs.Kind
		line int
	}{
		"does not compile":     {sources.Publication{Object: "a", Text: []byte(broken)}, errs.Source, 2},
		"does not load":        {sources.Publication{Object: "a", Text: []byte("\n\nerror('no')")}, errs.Source, 3},
		"does not exist yet":   {sources.Publication{Object: "new", Text: []byte(broken)}, errs.Source, 2},
		"an unknown module":    {sources.Publication{Object: "a", Text: []byte("require 'none'")}, errs.Source, 1},
		"another version":      {sources.Publication{Object: "a", Text: []byte(returns("x")), IfMatch: unknown}, errs.Precondition, 0},
		"no version at all":    {sources.Publication{Object: "new", Text: []byte(returns("x")), IfMatch: unknown}, errs.Precondition, 0},
		"a module":             {sources.Publication{Object: "lib_m", Text: []byte(broken)}, errs.Source, 2},
		"a new module":         {sources.Publication{Object: "lib_n", Text: []byte(broken)}, errs.Source, 2},
		"a long message":       {sources.Publication{Object: "a", Text: []byte(returns("x")), Message: long}, errs.Invalid, 0},
		"a long author":        {sources.Publication{Object: "a", Text: []byte(returns("x")), Author: long}, errs.Invalid, 0},
		"invalid UTF-8 author": {sources.Publication{Object: "a", Text: []byte(returns("x")), Author: "\xff"}, errs.Invalid, 0},
	} {
		_, err := publish(c.p)
		if e := errs.From(err); e == nil || e.Kind != c.kind || e.Line != c.line {
			t.Errorf("%s: got %+v, want %v at line %d", name, e, c.kind, c.line)
		}
	}
	b.WantVersions("a", returns("one"))
	b.Expect("a", "one")
	b.Expect("new", "not_found")
	if _, err := os.Stat(b.Path("new.lua")); err == nil {
		t.Error("the file of a script that does not load was written")
	}
	if got := b.Errors.Of("a").Kind; got != "" {
		t.Errorf("a has the source error %s, want none", got)
	}

	done, err := publish(sources.Publication{Object: "a", Text: []byte(returns("two")), IfMatch: storage.Hash([]byte(returns("one")))})
	if err != nil || !reflect.DeepEqual(done, sources.Published{Version: 2, Hash: storage.Hash([]byte(returns("two"))), Created: true}) {
		t.Errorf("%+v, %v", done, err)
	}
	b.Expect("a", "two")
	done, err = publish(sources.Publication{Object: "a", Text: []byte(returns("two"))})
	if err != nil || done.Version != 2 || done.Created {
		t.Errorf("saving the same source again: got %+v, %v; want no new version", done, err)
	}
	b.WantVersions("a", returns("one"), returns("two"))
}
