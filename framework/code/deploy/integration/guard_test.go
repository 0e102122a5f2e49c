package integration_test

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/backup/archives"
	"github.com/dbbasic/station/framework/code/deploy"
	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

func TestProblemCount(t *testing.T) {
	testenv.Parallel(t)
	all := files{}
	for i := range 120 {
		all[fmt.Sprintf("t%d.lua", i)] = `object.migrations = { "m" } function m() error("boom") end function GET() end`
	}
	p := newStation(t).plan(deploy.Request{Files: all})
	want(t, "listed problems", len(p.Problems), 100)
	want(t, "all problems", p.ProblemCount, 120)
}

// refusal is a change of code that the guard refuses.
type refusal struct {
	name       string
	live, next string // the declarations of the two versions
	code, text string
	forcible   bool
}

const (
	withMigration = `object.migrations = { "m" } function m() state.set("k", 1) end`
	withInstances = `object.instances = { max = 9 }`
)

var refusals = []refusal{
	{"past a migration", withMigration, "", "past_migration", "a migration that it does not list (m)", true},
	{"expiring instances", withInstances, `object.instances = { max = 9, expire = 3600 }`,
		"instance_loss", "would permanently delete", true},
	{"hidden instances", withInstances, "", "source_invalid", "would hide data", false},
	{"dropped before", "", `object.before = function() end object.before = function() end`,
		"source_invalid", "drops an earlier `object.before`", false},
	{"contested host", "", `object.access = "public" object.host = "taken.example"`,
		"source_invalid", "already belongs to the object owner", false},
	{"does not load", "", `error("boom")`, "source_invalid", "boom", false},
}

// attempt is a station on which version 1 of a source is a refused change, and version 2 is live. The source is the script a.lua, or a
// module that holds its declarations.
type attempt struct {
	*station
	refusal
	object     id.Object
	path, next string
	export     bytes.Buffer // of "a" with version 1
}

func newAttempt(t *testing.T, r refusal, inModule bool) *attempt {
	a := &attempt{station: newStation(t), refusal: r, object: "a", path: "a.lua"}
	text := func(declarations, name string) string {
		return declarations + "\n" + returns(name) + "function POST() state.set('n', 1) end\n"
	}
	a.next = text(r.next, "next")
	store := func(object id.Object, path, text string, uses ...storage.Use) { // bypasses the guard, as an older station might have
		v := storage.Version{Number: 1, Time: time.Now().UTC().Truncate(time.Second), Path: path, Text: []byte(text), Uses: uses}
		v.Hash = storage.Hash(v.Text)
		must(t, a.Kernel.Publish(t.Context(), object, v))
	}
	if inModule {
		a.object, a.path = "lib_m", "lib/m.lua"
		store("a", "a.lua", `require "m"`, storage.Use{Module: a.object, Version: 1, Hash: deploy.HashOf(a.next)})
	}
	store(a.object, a.path, a.next)
	a.restart()
	a.exportTo(&a.export)
	a.deploy(deploy.Request{Files: files{a.path: text(r.live, "live")}, Force: true})
	a.save("", "owner", ownerScript, nil)
	_, err := a.Kernel.Invoke(t.Context(), model.Call{Object: a.callee(), Method: "POST", RequestID: id.NewRequest()})
	must(t, err)
	return a
}

const ownerScript = `object.access = "public" object.host = "taken.example" function GET() end`

func (a *attempt) callee() id.Object {
	if a.live == withInstances {
		return "a:one"
	}
	return "a"
}

func (a *attempt) exportTo(w *bytes.Buffer) {
	r, err := a.Backups.Archives.Export(a.t.Context(), "a")
	must(a.t, err)
	_, err = w.ReadFrom(r)
	must(a.t, cmp.Or(err, r.Close()))
}

func (a *attempt) publish(object id.Object, text string, force bool) error {
	_, err := a.Sources.Publish(a.t.Context(), sources.Publication{Object: object, Text: []byte(text), Force: force})
	return err
}

// editFile changes the file, and returns the source error in the form of the other paths. With force, it does what that error advises.
func (a *attempt) editFile(force, stopped bool) error {
	problem := func() sources.SourceError { return cmp.Or(a.Sources.Errors.Of(a.object), a.Sources.Errors.Of("a")) }
	if force {
		live, _ := a.Sources.Lookup("a")
		text := string(live.Text)
		if a.object == "a" {
			text = a.next
		}
		must(a.t, a.publish("a", text, true))
		want(a.t, "source error", problem().Message, "")
		return nil
	}
	if stopped {
		a.stop()
	}
	must(a.t, os.WriteFile(filepath.Join(a.scripts, a.path), []byte(a.next), 0o600))
	if stopped {
		a.start()
	}
	testenv.Until(a.t, "the file is refused", func() bool { return problem().Kind == sources.Refused })
	message, command, _ := strings.Cut(problem().Message, ": station ")
	want(a.t, "offers a command", strings.HasSuffix(command, " --force"), a.forcible)
	return errs.New(errs.Source, a.code, "%s", message)
}

// paths lists the ways to replace a live script. The API, the console, the CLI and the MCP server all call these.
var paths = map[string]func(a *attempt, force bool) error{
	"save": func(a *attempt, force bool) error { return a.publish(a.object, a.next, force) },
	"deployment": func(a *attempt, force bool) error {
		_, err := a.Deploy.Deploy(a.t.Context(), deploy.Request{Files: files{a.path: a.next}, Force: force})
		return err
	},
	"deployment rollback": func(a *attempt, force bool) error {
		_, err := a.Deploy.Deploy(a.t.Context(), deploy.Request{Rollback: true, Force: force})
		return err
	},
	"rollback, or restore of only the script": func(a *attempt, force bool) error {
		_, err := a.Deploy.Rollback(a.t.Context(), sources.Publication{Object: a.object, Force: force}, 1)
		return err
	},
	"rollback without dry runs": func(a *attempt, force bool) error {
		_, err := a.Sources.Rollback(a.t.Context(), sources.Publication{Object: "a", Force: force}, 1)
		return err
	},
	"watched file":              func(a *attempt, force bool) error { return a.editFile(force, false) },
	"file edited while stopped": func(a *attempt, force bool) error { return a.editFile(force, true) },
}

// reason returns the text of a refusal without its position, and without the list of scripts that the save of a module adds.
func reason(err error) string {
	_, _, text := luahost.SplitPosition(errs.From(err).Text())
	text, _, _ = strings.Cut(strings.TrimPrefix(text, "a.lua: "), " (this change to lib/m.lua")
	return text
}

func TestEveryPathPassesTheGuard(t *testing.T) {
	testenv.Parallel(t)
	for _, r := range refusals {
		for form, inModule := range map[string]bool{"script": false, "module": true} {
			if inModule && r.live == withInstances { // a module cannot set object.instances
				continue
			}
			t.Run(r.name+"/"+form, func(t *testing.T) {
				testenv.Parallel(t)
				first := newAttempt(t, r, inModule)
				expected := reason(paths["save"](first, false))
				if !strings.Contains(expected, r.text) {
					t.Fatalf("got %q, want %q", expected, r.text)
				}
				check := func(t *testing.T, err error) {
					t.Helper()
					wantCode(t, err, r.code)
					want(t, "kind", errs.From(err).Kind, errs.Source)
					want(t, "reason", reason(err), expected)
				}
				for name, change := range paths {
					t.Run(name, func(t *testing.T) {
						a := newAttempt(t, r, inModule)
						check(t, change(a, false))
						want(t, "after the refusal", a.get(a.callee()), "live")
						switch {
						case r.forcible:
							must(t, change(a, true))
							want(t, "after force", a.get(a.callee()), "next")
						case !strings.Contains(name, "file"):
							check(t, change(a, true))
						}
					})
				}
			})
		}
	}
}

// TestRestoreOnlyWarns checks the paths that also replace the data.
func TestRestoreOnlyWarns(t *testing.T) {
	testenv.Parallel(t)
	a := newAttempt(t, refusals[0], false)
	var before, after bytes.Buffer
	a.exportTo(&before)
	must(t, a.publish("a", a.next, true))
	a.exportTo(&after)
	for export, warns := range map[*bytes.Buffer]bool{&a.export: false, &before: false, &after: true} {
		how := archives.Restoration{Object: "a", Path: "a.lua", Replace: true}
		restored, err := a.Backups.Archives.Restore(t.Context(), how, bytes.NewReader(export.Bytes()))
		must(t, err)
		to := newStation(t)
		imported, err := to.Backups.Archives.Restore(t.Context(), how, export)
		must(t, err)
		want(t, "notes on an empty station", imported.Notes, restored.Notes)
		want(t, "warns", strings.Contains(fmt.Sprint(restored.Notes), "The migration m of a is not reversed"), warns)
	}
}
