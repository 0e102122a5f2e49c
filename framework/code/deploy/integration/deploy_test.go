package integration_test

import (
	"fmt"
	"maps"
	"strings"
	"sync"
	"testing"

	"github.com/dbbasic/station/framework/code/deploy"
	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/testenv"
)

func with(base files, more ...string) files {
	all := maps.Clone(base)
	for i := 0; i < len(more); i += 2 {
		all[more[i]] = more[i+1]
	}
	return all
}

func TestDeployAndUndo(t *testing.T) {
	testenv.Parallel(t)
	s := newStation(t)
	one := files{"lib/m.lua": module("one"), "a.lua": caller("one"), "gone.lua": returns("gone"), "same.lua": returns("same")}
	s.deploy(deploy.Request{Files: one, Author: "ann"})
	s.save("bob", "outside", anyCaller, nil)

	two := deploy.Request{
		Files:  files{"lib/m.lua": module("two"), "a.lua": caller("two"), "same.lua": returns("same"), "b.lua": page, "b/page.html": "b"},
		Author: "ann", Message: "Two", Commit: "abc",
	}
	want(t, "prunable", s.plan(two).Prunable, "[gone.lua]")
	two.Prune = true
	p := s.plan(two)
	want(t, "plan", summary(p),
		"update a.lua 1>2, create b.lua 0>1, prune gone.lua 1>0, update lib/m.lua 1>2, relink outside.lua 1>2, unchanged same.lua 1>1")
	want(t, "after the plan", s.get("a", "b", "gone", "outside"), "one not_found gone one")
	two.PlanID = p.ID
	d := s.deploy(two)
	want(t, "record", fmt.Sprint(d.Number, " ", d.Author, " ", d.Message, " ", d.Commit, " ", len(d.Changes)), "2 ann Two abc 5")
	want(t, "scripts folder", s.folder(), with(two.Files, "outside.lua", anyCaller))
	s.restart()
	want(t, "after the deployment", s.get("a", "b", "gone", "outside"), "two b not_found two")

	var diff strings.Builder
	must(t, s.Deploy.Diff(t.Context(), &diff, d))
	for _, line := range []string{"--- a.lua\tversion 1", "+b", "+++ b/page.html\tversion 1", "+++ /dev/null"} {
		if !strings.Contains(diff.String(), line+"\n") {
			t.Errorf("the diff lacks %q:\n%s", line, &diff)
		}
	}
	if d := s.deploy(deploy.Request{Files: two.Files}); d != nil {
		t.Errorf("a release without changes was recorded: %+v", d)
	}

	want(t, "rolls back", s.deploy(deploy.Request{Rollback: true}).RollsBack, 2)
	want(t, "scripts folder", s.folder(), with(one, "outside.lua", anyCaller))
	s.restart()
	want(t, "after the rollback", s.get("a", "b", "gone", "outside"), "one not_found gone one")
	d, err := s.Deploy.Get(2)
	must(t, err)
	want(t, "rolled back by", d.RolledBackBy, 3)

	s.refuse(deploy.Request{Rollback: true}, "source_invalid") // outside.lua needs the module that the first deployment created
	must(t, s.Sources.Delete(t.Context(), "outside", ""))
	want(t, "rolls back", s.deploy(deploy.Request{Rollback: true}).RollsBack, 1)
	want(t, "scripts folder", s.folder(), files{})
	s.refuse(deploy.Request{Rollback: true}, "nothing_to_roll_back")
}

func TestFailedChecksChangeNothing(t *testing.T) {
	testenv.Parallel(t)
	s := newStation(t)
	one := files{"lib/m.lua": module("one"), "a.lua": anyCaller}
	s.deploy(deploy.Request{Files: one})
	s.save("bob", "outside", anyCaller+"assert(m.name ~= 'bad', 'refused')\nfunction test_it() assert(m.name ~= 'odd', 'odd') end", nil)
	for problem, release := range map[string]files{
		"load b.lua:2":                   with(one, "lib/m.lua", module("two"), "b.lua", "\nfunction GET(}"),
		"load lib/m.lua:3":               with(one, "lib/m.lua", "\n\nreturn }"),
		"load b.lua:1":                   with(one, "b.lua", page),
		"load outside.lua:3: refused":    with(one, "lib/m.lua", module("bad")),
		"test outside.lua:4: test_it":    with(one, "lib/m.lua", module("odd")),
		"test a.lua:3: test_sum: no sum": with(one, "a.lua", anyCaller+"function test_sum() error('no sum') end"),
	} {
		r := deploy.Request{Files: release, Force: true}
		p := s.plan(r)
		if p.Ready() || !strings.HasPrefix(fmt.Sprint(p.Problems[0].Check, " ", &p.Problems[0]), problem) {
			t.Errorf("got the problems %v, want %q", p.Problems, problem)
		}
		r.PlanID = p.ID
		s.refuse(r, map[deploy.Check]string{deploy.LoadCheck: "source_invalid", deploy.TestCheck: "checks_failed"}[p.Problems[0].Check])
	}
}

func TestConflicts(t *testing.T) {
	testenv.Parallel(t)
	s := newStation(t)
	one := files{"lib/m.lua": module("one"), "a.lua": page + "require 'm'", "a/page.html": "one", "b.lua": returns("b")}
	s.deploy(deploy.Request{Files: one})
	s.save("ann", "a", one["a.lua"], files{"page.html": "hotfix"})
	s.save("bob", "a", one["a.lua"]+" -- bob", nil)
	s.save("cy", "c", returns("never deployed"), nil)
	s.deploy(deploy.Request{Files: files{"lib/m.lua": module("two")}}) // relinks a, which is not a change by "station"
	must(t, s.Sources.Delete(t.Context(), "b", ""))

	r := deploy.Request{Files: with(one, "c.lua", returns("c"))}
	want(t, "conflicts", conflicts(s.plan(r)),
		"[a.lua by bob in version 3 a/page.html by ann in version 2 b.lua removed c.lua by cy in version 1]")
	s.refuse(r, "deployment_conflict")
	want(t, "conflicts of a prune", conflicts(s.plan(deploy.Request{Files: files{"lib/m.lua": module("two")}, Prune: true})),
		"[a.lua by bob in version 3 a/page.html by ann in version 2]")
	want(t, "conflicts if a file equals the server's", conflicts(s.plan(deploy.Request{Files: with(one, "a/page.html", "hotfix")})),
		"[a.lua by bob in version 3 b.lua removed]")

	tree, err := s.Deploy.Tree(t.Context())
	must(t, err)
	want(t, "removed", tree.Removed, "[b.lua]")
	want(t, "pulled file", tree.Files[1], deploy.File{Path: "a/page.html", Object: "a", Text: "hotfix", Deployed: "one"})
	r.Pulled = map[string]deploy.Pulled{"b.lua": {}}
	for _, f := range tree.Files {
		r.Pulled[f.Path] = deploy.Pulled{Hash: deploy.HashOf(f.Text), DeployedHash: deploy.HashOf(f.Deployed)}
	}
	want(t, "conflicts after a pull", conflicts(s.plan(r)), "[]")

	s.save("dee", "c", returns("after the pull"), nil)
	want(t, "conflicts", conflicts(s.plan(r)), "[c.lua by dee in version 2]")
	r.Force = true
	s.deploy(r)
	want(t, "forced", s.get("a", "b", "c"), "one b c")

	s.save("ann", "c", returns("hotfix"), nil)
	s.refuse(deploy.Request{Rollback: true}, "deployment_conflict")
	s.deploy(deploy.Request{Files: with(r.Files, "c.lua", returns("hotfix"))}) // changes nothing, but adopts the hotfix
	s.deploy(deploy.Request{Files: r.Files})
}

// TestRolledBackObjects checks that a deployment detects an object that was rolled back to older modules, and that a rollback reinstates
// the rollback.
func TestRolledBackObjects(t *testing.T) {
	testenv.Parallel(t)
	s := newStation(t)
	release := func(name string) deploy.Request {
		return deploy.Request{Files: files{"lib/m.lua": module(name), "a.lua": anyCaller, "b.lua": caller(name)}}
	}
	s.deploy(release("one"))
	s.save("bob", "outside", anyCaller, nil)
	s.deploy(release("two"))
	for _, object := range []id.Object{"a", "b", "outside"} {
		_, err := s.Sources.Rollback(t.Context(), sources.Publication{Object: object, Author: "ann"}, 1)
		must(t, err)
	}
	three := release("three")
	want(t, "conflicts", conflicts(s.plan(three)), "[a.lua by ann in version 3 b.lua by ann in version 3]")
	three.Force = true
	s.deploy(three)
	want(t, "after the deployment", s.get("a", "b", "outside"), "three three three")
	s.deploy(deploy.Request{Rollback: true})
	s.restart()
	want(t, "after the rollback", s.get("a", "b", "outside"), "one one one")
	want(t, "prunable", s.plan(three).Prunable, "[]")
}

func TestOnlyTheConfirmedPlanIsApplied(t *testing.T) {
	testenv.Parallel(t)
	s := newStation(t)
	r := deploy.Request{Files: files{"a.lua": returns("one")}, Force: true}
	r.PlanID = s.plan(r).ID
	s.refuse(deploy.Request{Files: files{"a.lua": returns("other")}, PlanID: r.PlanID}, "plan_changed")
	s.save("ann", "a", returns("hotfix"), nil)
	s.refuse(r, "plan_changed")
}

// TestSaveDuringChecks checks that a deployment allows saves while its checks are running and detects those saves afterward.
func TestSaveDuringChecks(t *testing.T) {
	testenv.Parallel(t)
	s := newStation(t)
	s.deploy(deploy.Request{Files: files{"lib/m.lua": module("one")}})
	p := s.plan(deploy.Request{Files: files{"lib/m.lua": module("two"), "a.lua": caller("two")}})
	s.save("ann", "b", caller("one"), nil)
	_, err := s.Deploy.Apply(t.Context(), p)
	wantCode(t, err, "plan_changed")
	want(t, "objects", s.get("a", "b"), "not_found one")
	s.save("ann", "a", returns("not frozen"), nil)
}

func TestConcurrentDeploymentsAreSerialized(t *testing.T) {
	testenv.Parallel(t)
	s := newStation(t)
	var requests []deploy.Request
	for i := range 8 {
		name := fmt.Sprint("r", i)
		r := deploy.Request{Files: files{"lib/m.lua": module(name), "a.lua": caller(name), "b.lua": caller(name)}, Message: name}
		r.PlanID = s.plan(r).ID
		requests = append(requests, r)
	}
	var all sync.WaitGroup
	for _, r := range requests {
		all.Go(func() { _, _ = s.Deploy.Deploy(t.Context(), r) }) // the records show which one succeeded
	}
	all.Wait()
	list, err := s.Deploy.List()
	if err != nil || len(list) != 1 {
		t.Fatalf("got the deployments %v (%v), want one", list, err)
	}
	want(t, "objects", s.get("a", "b"), list[0].Message+" "+list[0].Message)
}

func TestHostNamesMove(t *testing.T) {
	testenv.Parallel(t)
	s := newStation(t)
	site := func(name string) string {
		return fmt.Sprintf("object = { host = %q, access = 'public' }\n%s", name, returns(name))
	}
	owners := func() (all []id.Object) {
		for _, name := range []string{"a.example", "b.example"} {
			object, err := s.Sources.Sites.Site(t.Context(), name)
			must(t, err)
			all = append(all, object)
		}
		return all
	}
	s.deploy(deploy.Request{Files: files{"a.lua": site("a.example"), "b.lua": site("b.example")}})
	s.deploy(deploy.Request{Files: files{"a.lua": site("b.example"), "b.lua": site("a.example")}})
	want(t, "swapped", owners(), "[b a]")
	renamed := deploy.Request{Files: files{"a.lua": site("b.example"), "c.lua": site("a.example")}}
	s.refuse(renamed, "source_invalid")
	renamed.Prune = true
	s.deploy(renamed)
	want(t, "renamed", owners(), "[c a]")
	s.deploy(deploy.Request{Rollback: true})
	want(t, "undone", owners(), "[b a]")
}

func TestExportAndImport(t *testing.T) {
	testenv.Parallel(t)
	from, to := newStation(t), newStation(t)
	to.save("ann", "a", returns("replaced by the restore"), nil)
	for _, text := range []string{"one", "two"} {
		from.deploy(deploy.Request{Files: files{"a.lua": returns(text)}})
		to.save("restore", "a", returns(text), nil)
	}
	for range 2 {
		must(t, to.Deploy.Import(t.Context(), []byte(from.export()), func(_ id.Object, version uint64) uint64 { return version + 1 }))
	}
	want(t, "number", to.deploy(deploy.Request{Rollback: true}).Number, 3)
	want(t, "after the rollback", to.get("a"), "one")
}

func TestMigrations(t *testing.T) {
	testenv.Parallel(t)
	s := newStation(t)
	const get = "function GET() return tostring(state.incr('price')) end\n"
	migrating := func(body string) deploy.Request {
		return deploy.Request{Files: files{"a.lua": get + "object = { migrations = { 'to_cents' } }\nfunction to_cents() " + body + " end"}}
	}
	s.deploy(deploy.Request{Files: files{"a.lua": get}})
	want(t, "price", s.get("a"), 1)

	failing := migrating("assert(not state.get('price'), 'only on real data')")
	want(t, "problem", &s.plan(failing).Problems[0], "a.lua:3: to_cents: only on real data (in the migration to_cents)")
	s.refuse(failing, "checks_failed")

	working := migrating("state.set('price', state.get('price', 0) * 100)")
	want(t, "dry run", s.plan(working).Items[0].Migrations,
		[]sources.Migration{{Name: "to_cents", Batches: 1, Finished: true, KeysChanged: 1}})
	want(t, "price after the dry run", s.get("a"), 2)
	s.deploy(working)
	testenv.Until(t, "the migration has run", func() bool { return s.get("a") == "201" })
	want(t, "pending migrations", s.plan(working).Items[0].Migrations, "[]")

	want(t, "past migrations", s.plan(deploy.Request{Rollback: true}).Items[0].PastMigrations, "[to_cents]")
	s.refuse(deploy.Request{Rollback: true}, "past_migration")
	s.deploy(deploy.Request{Rollback: true, Force: true})
	want(t, "price after the rollback", s.get("a"), 202)
}

// TestUndoOfFailedMigration checks that a rollback does not need to be forced if the migration changed nothing.
func TestUndoOfFailedMigration(t *testing.T) {
	testenv.Parallel(t)
	s := newStation(t)
	const get = "function GET() return tostring(state.incr('n')) end\n"
	s.deploy(deploy.Request{Files: files{"a.lua": get}})
	r := deploy.Request{Files: files{"a.lua": get + "object = { migrations = { 'm' } }\nfunction m() assert(not state.get('n')) end"}}
	r.PlanID = s.plan(r).ID
	s.get("a") // the data changes after the dry run
	s.deploy(r)
	testenv.Until(t, "the migration has failed", func() bool { return s.get("a") == "migration_failed" })
	s.refuse(deploy.Request{Files: r.Files}, "checks_failed")
	s.deploy(deploy.Request{Rollback: true})
	testenv.Until(t, "the object works again", func() bool { return s.get("a") == "2" })
}

// TestRedeployAfterUndo checks that an embedded file left in the scripts folder by a rollback does not interfere with the next deployment.
func TestRedeployAfterUndo(t *testing.T) {
	testenv.Parallel(t)
	s := newStation(t)
	s.deploy(deploy.Request{Files: files{"a.lua": returns("no page")}})
	s.deploy(deploy.Request{Files: files{"a.lua": page, "a/page.html": "wrong"}})
	s.deploy(deploy.Request{Rollback: true})
	fixed := files{"a.lua": page, "a/page.html": "fixed"}
	s.deploy(deploy.Request{Files: fixed})
	want(t, "scripts folder", s.folder(), fixed)
}
