package sources_test

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/sdk/cluster/clustertest"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

func wantPlan(t *testing.T, plan sources.Plan, want string) {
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
	for _, s := range [][]*fixture{{newServer(t, files...)}, serverCluster(t, clustertest.NewMemory(), 2, files...)} {
		for _, b := range s {
			b.Has("lib_m", "a", "outside", "gone")
		}
		b := s[0]
		set := changeSet("a.lua", calls("new"), "lib/m.lua", exports("new"), "b.lua", calls("new"))
		set.Remove = []string{"gone.lua"}
		const want = "update lib/m.lua 1>2, update a.lua 1>2, create b.lua 0>1, remove gone.lua 1>0, relink outside.lua 1>2"
		plan, err := b.Check(t.Context(), set)
		b.Must(errors.Join(err, plan.Err()))
		wantPlan(t, plan, want)
		b.WantVersions("lib_m", exports("old"))

		end := s[len(s)-1].WatchFor("a", "old", "new")
		plan, err = b.Apply(t.Context(), set)
		b.Must(err)
		wantPlan(t, plan, want)
		expectAll(s, "a", "new")
		end()
		plan, err = b.Apply(t.Context(), set)
		b.Must(err)
		wantPlan(t, plan, "keep lib/m.lua 2>2, keep a.lua 2>2, keep b.lua 1>1")
		expectAll(s, "gone", "not_found")
		b.Restart()
		expectAll(s, "outside", "new")
		b.Expect("gone", "not_found")
		b.WantVersions("a", calls("old"), calls("new"))

		_, err = b.Apply(t.Context(), changeSet("gone.lua", returns("gone")))
		b.Must(err)
		expectAll(s, "gone", "gone")
	}
}

func TestApplyChangesNothingIfAStepFails(t *testing.T) {
	b := newServer(t, "lib/m.lua", exports("old"), "choosy.lua", "assert(require('m').old, 'too new')\n"+returns("choosy"))
	plan, err := b.Apply(t.Context(), changeSet("lib/m.lua", exports("new"), "a.lua", broken))
	if !errs.Is(err, errs.Source) || len(plan) != 3 || plan[0].Err != nil || plan[1].Err == nil || plan[2].Err == nil {
		t.Errorf("got %v with the plan %+v, want errors for both scripts", err, plan)
	}
	if _, err := b.Apply(t.Context(), sources.ChangeSet{Remove: []string{"lib/m.lua"}}); !errs.Is(err, errs.Source) {
		t.Errorf("removing a module that is in use: got %v", err)
	}
	for _, set := range []sources.ChangeSet{
		changeSet("../a.lua", "x"), changeSet("lib_a.lua", "x"), changeSet("a/b.lua", "x", "a_b.lua", "x"),
	} {
		if _, err := b.Check(t.Context(), set); errs.From(err).CodeOf() != "bad_path" {
			t.Errorf("%s: got %v, want bad_path", set.Files[0].Path, err)
		}
	}
	b.WantVersions("lib_m", exports("old"))
	b.Expect("a", "not_found")
}

func TestApplyMovesHostNames(t *testing.T) {
	site := func(name string) string {
		return fmt.Sprintf("object = { host = %q, access = 'public' }\n%s", name, returns(name))
	}
	b := newWorkspace(t, "a.lua", site("a.example"), "b.lua", site("b.example"))
	wantSite := func(name string, want id.Object) {
		t.Helper()
		if got, err := b.Sites.Site(t.Context(), name); got != want || err != nil {
			t.Errorf("%s belongs to %q (%v), want %q", name, got, err, want)
		}
	}
	for _, set := range []sources.ChangeSet{
		changeSet("c.lua", site("a.example")),
		changeSet("c.lua", site("c.example"), "d.lua", site("c.example")),
	} {
		if _, err := b.Apply(t.Context(), set); !errs.Is(err, errs.Source) {
			t.Errorf("a name that is taken: got %v", err)
		}
	}
	_, err := b.Apply(t.Context(), changeSet("a.lua", site("b.example"), "b.lua", site("a.example")))
	b.Must(err)
	wantSite("a.example", "b")
	wantSite("b.example", "a")
	set := changeSet("c.lua", site("a.example"))
	set.Remove = []string{"b.lua"}
	_, err = b.Apply(t.Context(), set)
	b.Must(err)
	wantSite("a.example", "c")
	if _, err := os.Stat(b.Path("b.lua")); err == nil {
		t.Error("the file of a removed script still exists")
	}
	if strings.Contains(b.Output.String(), "several objects declare") {
		t.Errorf("a moving name was reported as a problem")
	}
}
