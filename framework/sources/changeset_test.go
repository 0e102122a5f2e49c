package sources

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/cluster/clustertest"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// exports builds a module that exports a single function. The function returns its own name.
func exports(name string) string {
	return fmt.Sprintf("return { %s = function() return %q end }", name, name)
}

// calls builds a script that calls a function in module m. The script loads even if the function does not exist.
func calls(name string) string {
	return "local m = require 'm'\nfunction GET() return m." + name + "() end"
}

// callsAny is a script that works with any module built by the exports helper.
const callsAny = "local _, f = next((require 'm'))\nfunction GET() return f() end"

// changeSet builds a ChangeSet. The files argument alternates between paths and contents.
func changeSet(files ...string) (set ChangeSet) {
	for i := 0; i < len(files); i += 2 {
		set.Files = append(set.Files, File{Path: files[i], Source: []byte(files[i+1])})
	}
	return set
}

func wantPlan(t *testing.T, plan Plan, want string) {
	t.Helper()
	var steps []string
	for _, s := range plan {
		steps = append(steps, fmt.Sprintf("%s %s %d>%d", s.Action, s.Path, s.Before, s.Version))
	}
	if got := strings.Join(steps, ", "); got != want {
		t.Errorf("plan:\n got %s\nwant %s", got, want)
	}
}

func TestApplySwitchesEachObjectOnce(t *testing.T) {
	files := []string{"lib/m.lua", exports("old"), "a.lua", calls("old"), "outside.lua", callsAny, "gone.lua", returns("gone")}
	for _, s := range [][]*fixture{{newFixture(t, files...)}, stations(t, clustertest.NewMemory(), 2, files...)} {
		for _, b := range s {
			b.has("lib_m", "a", "outside", "gone")
		}
		b := s[0]
		set := changeSet("a.lua", calls("new"), "lib/m.lua", exports("new"), "b.lua", calls("new"))
		set.Remove = []string{"gone.lua"}
		const want = "update lib/m.lua 1>2, update a.lua 1>2, create b.lua 0>1, remove gone.lua 1>0, relink outside.lua 1>2"
		plan, err := b.Check(t.Context(), set)
		b.must(errors.Join(err, plan.Err()))
		wantPlan(t, plan, want)
		b.wantVersions("lib_m", exports("old"))

		end := s[len(s)-1].watchFor("a", "old", "new")
		plan, err = b.Apply(t.Context(), set)
		b.must(err)
		wantPlan(t, plan, want)
		expectAll(s, "a", "new")
		end()
		plan, err = b.Apply(t.Context(), set)
		b.must(err)
		wantPlan(t, plan, "keep lib/m.lua 2>2, keep a.lua 2>2, keep b.lua 1>1")
		expectAll(s, "gone", "not_found")
		b.restart()
		b.settle()
		expectAll(s, "outside", "new")
		b.expect("gone", "not_found")
		b.wantVersions("a", calls("old"), calls("new"))

		_, err = b.Apply(t.Context(), changeSet("gone.lua", returns("gone")))
		b.must(err)
		expectAll(s, "gone", "gone")
	}
}

func TestApplyChangesNothingIfAStepFails(t *testing.T) {
	b := newFixture(t, "lib/m.lua", exports("old"), "choosy.lua", "assert(require('m').old, 'too new')\n"+returns("choosy"))
	plan, err := b.Apply(t.Context(), changeSet("lib/m.lua", exports("new"), "a.lua", broken))
	if !errs.Is(err, errs.Source) || len(plan) != 3 || plan[0].Err != nil || plan[1].Err == nil || plan[2].Err == nil {
		t.Errorf("got %v with the plan %+v, want errors for both scripts", err, plan)
	}
	if _, err := b.Apply(t.Context(), ChangeSet{Remove: []string{"lib/m.lua"}}); !errs.Is(err, errs.Source) {
		t.Errorf("removing a module that is in use: got %v", err)
	}
	for _, set := range []ChangeSet{changeSet("../a.lua", "x"), changeSet("lib_a.lua", "x"), changeSet("a/b.lua", "x", "a_b.lua", "x")} {
		if _, err := b.Check(t.Context(), set); errs.From(err).CodeOf() != "bad_path" {
			t.Errorf("%s: got %v, want bad_path", set.Files[0].Path, err)
		}
	}
	b.wantVersions("lib_m", exports("old"))
	b.expect("a", "not_found")
}

func TestApplyMovesHostNames(t *testing.T) {
	site := func(name string) string {
		return fmt.Sprintf("object = { host = %q, access = 'public' }\n%s", name, returns(name))
	}
	b := newFixture(t, "a.lua", site("a.example"), "b.lua", site("b.example"))
	wantSite := func(name string, want id.Object) {
		t.Helper()
		if got, err := b.Site(t.Context(), name); got != want || err != nil {
			t.Errorf("%s belongs to %q (%v), want %q", name, got, err, want)
		}
	}
	for _, set := range []ChangeSet{
		changeSet("c.lua", site("a.example")),
		changeSet("c.lua", site("c.example"), "d.lua", site("c.example")),
	} {
		if _, err := b.Apply(t.Context(), set); !errs.Is(err, errs.Source) {
			t.Errorf("a name that is taken: got %v", err)
		}
	}
	_, err := b.Apply(t.Context(), changeSet("a.lua", site("b.example"), "b.lua", site("a.example")))
	b.must(err)
	wantSite("a.example", "b")
	wantSite("b.example", "a")
	set := changeSet("c.lua", site("a.example"))
	set.Remove = []string{"b.lua"}
	_, err = b.Apply(t.Context(), set)
	b.must(err)
	wantSite("a.example", "c")
	if _, err := os.Stat(b.path("b.lua")); err == nil {
		t.Error("the file of a removed script still exists")
	}
	if strings.Contains(b.log.String(), "several objects declare") {
		t.Errorf("a moving name was reported as a problem:\n%s", b.log)
	}
}
