package api

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"

	"github.com/dbbasic/station/framework/backup"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/framework/observe/health"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

const backedUpCounter = `function POST() return state.incr("n") end function GET() return state.get("n") end`

// TestInterruptedRestore makes storage fail after a restore has deleted an object, and then crashes the station. The station must
// finish restoring that object, and must not touch the next one.
func TestInterruptedRestore(t *testing.T) {
	s := &station{t: t, id: "here", dir: t.TempDir(), memory: storagetest.NewMemory(), background: true}
	s.start("a.lua", backedUpCounter, "b.lua", backedUpCounter)
	t.Cleanup(func() { s.close() })
	count := func() {
		s.do("POST", "/objects/a", "").wantStatus(t, 200)
		s.do("POST", "/objects/b", "").wantStatus(t, 200)
	}
	count()
	file := s.do("GET", "/api/backup", "").body
	count()

	s.store.failsImports.Store(true)
	got := s.do("PUT", "/api/restore?replace=true", file, "Content-Type: "+tarType)
	if !strings.Contains(got.body, `stopped at the object \"a\", after 0 of 2 objects: The disk is full.`) {
		t.Fatalf("got %d %s, want an event that says where the restore stopped", got.StatusCode, got.body)
	}
	s.do("GET", "/objects/a", "").wantStatus(t, 404)

	s.restart("")
	s.awaitEmptyStage()
	for object, want := range map[string]string{"a": "1", "b": "2"} {
		if got := s.do("GET", "/objects/"+object, ""); strings.TrimSpace(got.body) != want {
			t.Errorf("%s: got %d %s, want %s", object, got.StatusCode, got.body, want)
		}
	}
}

// TestUnfinishedRestore checks that health and backups report an object whose import failed, even after a new object has taken its ID.
func TestUnfinishedRestore(t *testing.T) {
	s := &station{t: t, id: "here", dir: t.TempDir(), memory: storagetest.NewMemory(), background: true}
	s.start("a.lua", backedUpCounter, "b.lua", backedUpCounter)
	t.Cleanup(func() { s.close() })
	s.do("POST", "/objects/a", "").wantStatus(t, 200)
	file := s.do("GET", "/api/backup", "").body
	restore := func(query string) response {
		return s.do("PUT", "/api/restore?replace=true"+query, file, "Content-Type: "+tarType)
	}
	check := func(unfinished bool) {
		t.Helper()
		summary := s.do("GET", "/health/summary", "").body
		if strings.Contains(summary, `"kind":"restore"`) != unfinished || unfinished && !strings.Contains(summary, "critical") {
			t.Fatalf("unfinished is %v, but the health is %s", unfinished, summary)
		}
		manifest, err := s.parts.Backups.Create(t.Context(), io.Discard, "")
		must(t, err)
		if (manifest.Err() != nil) != unfinished {
			t.Fatalf("unfinished is %v, but a backup lacks %v", unfinished, manifest.Failed)
		}
	}
	s.store.failsImports.Store(true)
	restore("")
	check(true)

	s.restart("", "a.lua", backedUpCounter)
	restore("&object=b").wantError(t, 409, "import_in_progress")
	check(true)

	restore("").wantStatus(t, 200)
	check(false)
	if got := s.do("GET", "/objects/a", ""); strings.TrimSpace(got.body) != "1" {
		t.Errorf("got %d %s, want the restored count", got.StatusCode, got.body)
	}
}

// TestRestoreNeedsRoom checks that a restore needs room for one replacement at a time, and changes nothing without that room.
func TestRestoreNeedsRoom(t *testing.T) { testenv.Bubble(t, testRestoreNeedsRoom) }

func testRestoreNeedsRoom(t *testing.T) {
	s := open(t, "a.lua", backedUpCounter, "b.lua", backedUpCounter)
	for _, object := range []string{"a", "b"} {
		s.do("PUT", "/api/objects/"+object+"/files/f", strings.Repeat("x", 1<<20)).wantStatus(t, 201)
	}
	file := s.do("GET", "/api/backup", "").body
	s.do("POST", "/objects/a", "").wantStatus(t, 200)
	disk := health.Disk{Free: 3<<20 + 500<<10, Total: 1 << 30} // 3 MiB of it are slack for the stage
	s.parts.Backups.Disk = func(context.Context) (*health.Disk, error) { return &disk, nil }
	s.do("PUT", "/api/restore?replace=true", file, "Content-Type: "+tarType).wantError(t, 503, "no_room")
	if got := s.do("GET", "/objects/a", ""); strings.TrimSpace(got.body) != "1" {
		t.Errorf("got %d %s, want the object to be unchanged", got.StatusCode, got.body)
	}
	disk.Free += 1 << 20
	s.do("PUT", "/api/restore?replace=true", file, "Content-Type: "+tarType).wantStatus(t, 200)
}

// TestRestoreNeverMixesReleases stops a restore after its first object and restarts the station, which relinks every
// object that is not held. Each script must still run with the modules of its own release.
func TestRestoreNeverMixesReleases(t *testing.T) {
	release := func(n string, objects ...string) (files []string) {
		for _, object := range objects {
			files = append(files, object+".lua", `local m, n = require "m", require "n" function GET() return "`+n+`" .. m.v .. n.v end`)
		}
		return append(files, "lib/m.lua", `return { v = "`+n+`" }`, "lib/n.lua", `return { v = "`+n+`" }`)
	}
	file := open(t, release("1", "a", "b")...).do("GET", "/api/backup", "").body
	for name, c := range map[string]struct {
		objects       []string
		rerun         instance.Selector // the second restore is limited to this object
		stopped, done string            // the responses of the objects
	}{
		"all objects":              {[]string{"a", "b"}, "", "111 222", "111 111"},
		"one object":               {[]string{"a", "b"}, "a", "111 222", "111 222"},
		"object not in the backup": {[]string{"a", "b", "c"}, "", "111 222 222", "111 111 222"},
	} {
		t.Run(name, func(t *testing.T) {
			s := open(t, release("2", c.objects...)...)
			check := func(want string) {
				t.Helper()
				for _, when := range []string{"before", "after"} {
					var got []string
					for _, object := range c.objects {
						got = append(got, strings.Trim(s.do("GET", "/objects/"+object, "").body, "\"\n"))
					}
					if strings.Join(got, " ") != want {
						t.Fatalf("%s a restart: got %s, want %s", when, got, want)
					}
					s.restart("")
				}
			}
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			options := backup.RestoreOptions{Replace: true, Progress: func(p backup.Progress) {
				if p.Done == 1 && !p.Saving {
					cancel()
				}
			}}
			_, err := s.parts.Backups.Restore(ctx, strings.NewReader(file), options)
			if err == nil || !strings.Contains(err.Error(), `stopped at the object "b"`) {
				t.Fatalf("got %v, want the restore to stop after the first object", err)
			}
			check(c.stopped)
			_, err = s.parts.Backups.Restore(t.Context(), strings.NewReader(file), backup.RestoreOptions{Only: c.rerun, Replace: true})
			must(t, err)
			check(c.done)
			if !slices.Contains(c.objects, "c") {
				return
			}
			newest, err := s.store.Versions(t.Context(), storage.VersionsQuery{Object: "c", Limit: 1})
			must(t, err)
			if slices.ContainsFunc(newest[0].Uses, func(u storage.Use) bool { return u.Skips > 0 }) {
				t.Errorf("c uses %v, want it not to be held, because its modules were kept", newest[0].Uses)
			}
		})
	}
}

// TestBackupIsStable checks that two backups of the same data differ only in their manifests.
func TestBackupIsStable(t *testing.T) {
	s := open(t, "a.lua", `require "m" `+backedUpCounter, "lib/m.lua", "return {}")
	s.do("POST", "/objects/a", "").wantStatus(t, 200)
	first, _, found := strings.Cut(s.do("GET", "/api/backup", "").body, "manifest.json")
	second, _, _ := strings.Cut(s.do("GET", "/api/backup", "").body, "manifest.json")
	if !found || first != second {
		t.Errorf("the backups differ before their manifests (manifest found: %v)", found)
	}
}

// TestBackupDuringRestore checks that a backup never silently omits an object that a concurrent restore is replacing.
func TestBackupDuringRestore(t *testing.T) {
	s := open(t, "a.lua", backedUpCounter)
	s.do("PUT", "/api/objects/a/files/f", strings.Repeat("x", 4<<20)).wantStatus(t, 201) // exceeds the backup's buffer
	file := s.do("GET", "/api/backup", "").body

	r, w := io.Pipe()
	go func() {
		_, err := s.parts.Backups.Create(t.Context(), w, "")
		w.CloseWithError(err)
	}()
	_, err := r.Read(make([]byte, 1))
	must(t, err)
	s.do("PUT", "/api/restore?object=a&as=b", file, "Content-Type: "+tarType).wantStatus(t, 200)
	if _, err := io.Copy(io.Discard, r); !errs.Is(err, errs.Busy) {
		t.Errorf("a backup that started before the restore: got %v, want it to fail", err)
	}

	var manifest backup.Manifest
	var creating sync.WaitGroup
	var createErr error
	_, err = s.parts.Backups.Restore(t.Context(), strings.NewReader(file), backup.RestoreOptions{
		Replace: true,
		Progress: func(p backup.Progress) {
			if p.Plan != nil {
				creating.Go(func() { manifest, createErr = s.parts.Backups.Create(t.Context(), io.Discard, "") })
			}
		},
	})
	must(t, err)
	creating.Wait()
	if createErr != nil || len(manifest.Objects) != 2 {
		t.Errorf("a backup that started during the restore: got %v and %v, want both objects", manifest.Objects, createErr)
	}
}

// TestBackupDuringMigration saves a version with a migration while a backup is between two instances. The restored script must know the
// format of both.
func TestBackupDuringMigration(t *testing.T) {
	const script = `object.instances = { max = 2 }
function POST() state.set("price", 5) end
function GET() return state.get("price") / %d end
`
	s := open(t, "a.lua", fmt.Sprintf(script, 1))
	s.do("POST", "/objects/a:1", "").wantStatus(t, 204)
	s.do("POST", "/objects/a:2", "").wantStatus(t, 204)
	s.do("PUT", "/api/objects/a:1/files/f", strings.Repeat("x", 4<<20)).wantStatus(t, 201) // exceeds the backup's buffer

	r, w := io.Pipe()
	go func() {
		_, err := s.parts.Backups.Create(t.Context(), w, "")
		w.CloseWithError(err)
	}()
	var file strings.Builder
	_, err := io.CopyN(&file, r, 1)
	must(t, err)
	cents, err := json.Marshal(map[string]string{"code": fmt.Sprintf(script, 100) + `object.migrations = { "cents" }
function cents() state.set("price", state.get("price") * 100) end`})
	must(t, err)
	s.do("PUT", "/api/objects/a/source", string(cents)).wantStatus(t, 200)
	s.do("GET", "/objects/a:2", "").wantStatus(t, 200)
	_, err = io.Copy(&file, r)
	must(t, err)

	restored := open(t)
	_, err = restored.parts.Backups.Restore(t.Context(), strings.NewReader(file.String()), backup.RestoreOptions{})
	must(t, err)
	for _, name := range []string{"a:1", "a:2"} {
		if got := restored.do("GET", "/objects/"+name, ""); strings.TrimSpace(got.body) != "5" {
			t.Errorf("%s: got %d %s, want the price 5", name, got.StatusCode, got.body)
		}
	}
}

func TestRestoreRefusals(t *testing.T) {
	s := open(t, "a.lua", backedUpCounter)
	file := s.do("GET", "/api/backup", "").body
	s.do("POST", "/objects/a", "").wantStatus(t, 200)
	restore := func(query string) response { return s.do("PUT", "/api/restore?"+query, file, "Content-Type: "+tarType) }
	restore("").wantError(t, 409, "object_exists")
	restore("replace=true&object=").wantError(t, 400, "bad_parameter")
	restore("as=b").wantError(t, 400, "bad_parameter")
	restore("object=a&as=lib_a").wantError(t, 400, "bad_object_id")
	restore("object=a&as=station.internal.tokens").wantError(t, 400, "bad_object_id")
	if got := restore("replace=true&dry_run=true"); !strings.Contains(got.body, `{"object_id":"a","replaced":true}`) {
		t.Errorf("dry run: got %d %s, want the object a as replaced", got.StatusCode, got.body)
	}

	r, w := io.Pipe()
	ended := make(chan error)
	go func() {
		_, err := s.parts.Backups.Restore(t.Context(), r, backup.RestoreOptions{Replace: true})
		ended <- err
	}()
	_, err := io.WriteString(w, file[:len(file)-1])
	must(t, err)
	restore("replace=true").wantStatus(t, errs.New(errs.Busy, "", "").HTTPStatus())
	must(t, w.Close())
	if err := <-ended; !errs.Is(err, errs.Invalid) {
		t.Errorf("truncated backup: got %v, want it to be refused", err)
	}
	if got := s.do("GET", "/objects/a", ""); strings.TrimSpace(got.body) != "1" {
		t.Errorf("got %d %s, want the object to be unchanged", got.StatusCode, got.body)
	}
}

// TestRightsOfASelection checks who may back up a selection, and that the backup reveals nothing else.
func TestRightsOfASelection(t *testing.T) {
	const cart = `object.instances = { max = 9 } require "m" ` + backedUpCounter
	s := open(t, "cart.lua", cart, "hidden.lua", `require "hidden" `+backedUpCounter,
		"lib/m.lua", "return {}", "lib/hidden.lua", "return {}")
	for _, name := range []string{"cart:ada", "cart:adam", "cart:hidden"} {
		s.do("POST", "/objects/"+name, "").wantStatus(t, 200)
	}
	s.store.losses = []storage.Loss{{Object: "hidden"}, {Object: "cart:hidden"}}
	if whole := s.do("GET", "/api/backup", "").body; strings.Count(whole, `"lost"`) != 2 {
		t.Fatalf("a whole backup does not list the losses: %q", whole)
	}
	get := func(selector, token string) response { return s.do("GET", "/api/backup/"+selector, "", token) }
	get("cart", bearer(s.newToken("reader", "read", ""))).wantError(t, 403, "missing_right")

	writer := bearer(s.newToken("writer", "write", ""))
	get("hidden", writer).wantStatus(t, 200)
	s.do("GET", "/api/backup", "", writer).wantError(t, 403, "missing_right")
	for _, selector := range []string{"missing", "cart:missing", "cart:x*", "hidden:*", "lib_m", "station.internal.tokens"} {
		get(selector, writer).wantError(t, 404, "not_found")
	}
	for _, selector := range []string{"*", "cart*", "cart:*a"} {
		get(selector, writer).wantError(t, 400, "bad_object_id")
	}

	one, many := bearer(s.newToken("one", "write", "cart:ada")), bearer(s.newToken("many", "write", "cart:ad*"))
	for _, selector := range []string{"hidden", "missing", "cart", "cart:hidden", "cart:*", "cart:a*"} {
		get(selector, many).wantError(t, 403, "out_of_scope")
	}
	get("cart:ada*", one).wantError(t, 403, "out_of_scope")
	for _, c := range []struct{ selector, token, want string }{
		{"cart:ada", one, "[cart:ada]"},
		{"cart:ad*", many, "[cart:ada cart:adam]"},
		{"cart:adam*", many, "[cart:adam]"},
		{"cart", writer, "[cart]"},
	} {
		file := get(c.selector, c.token).body
		manifest, err := backup.Verify(strings.NewReader(file))
		must(t, err)
		var got []string
		for _, item := range manifest.Objects {
			got = append(got, string(item.ID))
		}
		if leaks := strings.Contains(file, "hidden"); leaks || fmt.Sprint(got) != c.want {
			t.Errorf("%s: got %v, want %s; mentions a hidden object: %v", c.selector, got, c.want, leaks)
		}
	}

	deployer := bearer(s.newToken("deployer", "deploy", ""))
	s.do("PUT", "/api/restore?as=copy", get("hidden", deployer).body, deployer).wantError(t, 403, "missing_right")
}

// TestForgedDeploymentRecords checks that a restore validates the deployment records before it replaces any object.
func TestForgedDeploymentRecords(t *testing.T) {
	s := open(t, "a.lua", backedUpCounter)
	file := s.do("GET", "/api/backup", "").body
	s.do("POST", "/objects/a", "").wantStatus(t, 200)
	body, trailer := file[:len(file)-2048], file[len(file)-2048:]
	forged := strings.Replace(body, `"deployments": null`, `"deployments": true`, 1)
	trailer = strings.Replace(trailer, storage.Hash([]byte(body)), storage.Hash([]byte(forged)), 1)
	_, err := backup.Verify(strings.NewReader(forged + trailer)) // the checksum is valid
	must(t, err)
	s.do("PUT", "/api/restore?replace=true", forged+trailer, "Content-Type: "+tarType).wantError(t, 400, "bad_backup")
	if got := s.do("GET", "/objects/a", ""); strings.TrimSpace(got.body) != "1" {
		t.Errorf("got %d %s, want the object to be unchanged", got.StatusCode, got.body)
	}
}

// checkRestore validates the events of a restore against the schema. The restore is set up so that every list in its result is non-empty.
func (c *schemaChecker) checkRestore(t *testing.T) {
	const site = `object = { access = "public", host = "a.example" } require "m" function GET() objects.send("c", "f") end`
	from := open(t, "a.lua", site, "lost.lua", `require "m" `+backedUpCounter, "lib/m.lua", "return {}")
	to := open(t, "b.lua", `object = { access = "public", host = "a.example" } function GET() end`)
	from.do("PUT", "/api/objects/c/source", `{"code": "function f() end function POST() schedule.after(60, 'f') end"}`).wantStatus(t, 200)
	from.do("POST", "/objects/c", "").wantStatus(t, 204)
	c.on(from).check(200, "PUT /api/objects/c/source", `{"code": "function GET() end"}`) // the job's function is gone
	from.store.damaged = "lost"
	file := from.do("GET", "/api/backup", "").body

	got := to.do("PUT", "/api/restore", file, "Content-Type: "+tarType)
	got.wantStatus(t, 200)
	schema := c.document.Components.Schemas["RestoreEvent"].Value
	for line := range strings.SplitSeq(strings.TrimSpace(got.body), "\n\n") {
		event := c.decode(strings.TrimPrefix(line, "data: "))
		must(t, schema.VisitJSON(event, openapi3.EnableJSONSchema2020()))
		c.recordLists(schema, event)
	}
	c.exercised["PUT /api/restore"] = true
}
