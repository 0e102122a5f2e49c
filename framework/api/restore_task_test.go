package api

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/framework/backup"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/testenv"
)

// interrupt stops a restore after the given number of objects, and returns the ID of the backup that it has saved.
func (s *station) interrupt(file string, o backup.RestoreOptions, after int) string {
	s.t.Helper()
	ctx, cancel := context.WithCancel(s.t.Context())
	defer cancel()
	o.Replace = !o.Rename
	o.Progress = func(p backup.Progress) {
		if !p.Saving && p.Done == after {
			cancel()
		}
	}
	done, err := s.parts.Backups.Restore(ctx, strings.NewReader(file), o)
	if err == nil || errs.From(err).Code != "restore_stopped" {
		s.t.Fatalf("got %v, want a stopped restore", err)
	}
	return done.Saved
}

// wantUnfinished checks whether health and a new backup report an unfinished restore.
func (s *station) wantUnfinished(when string, want bool) {
	s.t.Helper()
	m, err := backup.Verify(strings.NewReader(s.do("GET", "/api/backup", "").body))
	must(s.t, err)
	if reasons := s.parts.Backups.HealthReasons(s.t.Context()); (m.Err() != nil) != want || (len(reasons) > 0) != want {
		s.t.Errorf("%s: got the backup error %v and the problems %v, want unfinished to be %t", when, m.Err(), reasons, want)
	}
}

func TestRestoreRecord(t *testing.T) {
	s := open(t, "a.lua", backedUpCounter, "c.lua", "object.instances = { max = 9 } "+backedUpCounter)
	s.do("POST", "/objects/c:1", "")
	s.do("POST", "/objects/c:2", "")
	file := s.do("GET", "/api/backup", "").body
	saved := s.interrupt(file, backup.RestoreOptions{Only: "c:*", Source: "nightly"}, 1)
	if !s.parts.Backups.Needs(saved) || !s.parts.Backups.Needs("nightly") {
		t.Error("the source or the reversal may expire")
	}
	mixed := s.do("GET", "/api/backup", "").body
	for _, c := range []struct {
		name, query, file string
		unfinished        bool
	}{
		{"another object", "&object=a", file, true},
		{"a part of the selection", "&object=c:2", file, true},
		{"the half-restored data", "", mixed, true},
		{"everything", "", file, false},
		{"the half-restored data again", "", mixed, true},
	} {
		if e := s.restore("replace=true"+c.query, c.file); e.Error != nil {
			t.Fatalf("restoring %s: %+v", c.name, e.Error)
		}
		s.wantUnfinished("after restoring "+c.name, c.unfinished)
	}
	s.reverse(saved)
	s.wantUnfinished("after the reversal", false)

	s.interrupt(file, backup.RestoreOptions{}, 1)
	s.do("DELETE", "/api/losses?object=a", "").wantStatus(t, 404)
	s.do("DELETE", "/api/losses", "").wantStatus(t, 200)
	s.wantUnfinished("after accepting the loss", false)
}

// openTeam returns a station with the tenant team:ada, whose rooms "a" and "b" have counted to 1.
func openTeam(t *testing.T) *station {
	s := open(t, "team.lua", mountingTeam, "room.lua", "object.instances = { max = 9 } "+backedUpCounter)
	s.do("POST", "/api/objects/team:ada/create", "")
	s.do("POST", "/objects/room:team.ada.a", "").want(t, 200, "1")
	s.do("POST", "/objects/room:team.ada.b", "").want(t, 200, "1")
	return s
}

// TestOperationsDuringUnfinishedRestore checks the operations whose effect a rerun would discard, or whose result may be incomplete.
func TestOperationsDuringUnfinishedRestore(t *testing.T) {
	s := openTeam(t)
	s.do("POST", "/api/objects/team:bob/create", "")
	file := s.do("GET", "/api/backup/team:ada", "").body
	begin := func(object string) response {
		return s.do("POST", "/api/objects/"+object+"/state/import", `{"name":"n","plan":{"new":1}}`)
	}
	wantWarnings := func(want bool) {
		t.Helper()
		header := s.do("GET", "/api/objects?prefix=team:", "").Header.Get("X-Restore-Unfinished")
		plan := s.do("POST", "/api/deployments/plan", `{"files":{"a.lua":"function GET() end"}}`, "Content-Type: application/json").body
		if (header != "") != want || strings.Contains(plan, "did not finish") != want {
			t.Errorf("got the header %q and the plan %s, want warnings to be %t", header, plan, want)
		}
	}
	s.interrupt(file, backup.RestoreOptions{}, 1)
	testenv.Until(t, "the freeze has ended", func() bool { return !s.parts.Sources.Kernel.AnyFrozen() })
	wantWarnings(true)
	var status apitypes.ObjectStatus
	must(t, json.Unmarshal([]byte(s.do("GET", "/api/objects/team:ada/status", "").body), &status))
	if status.Condition != "restore_unfinished" || !strings.Contains(status.Remedy, "again to finish it") {
		t.Errorf("got the condition %q with the remedy %q, want an unfinished restore", status.Condition, status.Remedy)
	}
	begin("room:team.ada.a").wantError(t, 409, "import_in_progress")
	s.do("POST", "/api/objects/room:team.ada.a/state/import/check", `{"name":"n"}`).wantError(t, 409, "import_in_progress")
	s.do("POST", "/api/objects/team:ada/history/undo?request_id=r", "").wantError(t, 409, "import_in_progress")
	begin("team:bob").wantStatus(t, 200)

	s.restore("replace=true", file)
	wantWarnings(false)
	begin("room:team.ada.a").wantStatus(t, 200)

	// A record from version 0.2.0 has no scope.
	must(t, s.parts.Backups.Tasks.Update(t.Context(), func(map[string]json.RawMessage) (map[string]json.RawMessage, error) {
		return map[string]json.RawMessage{"restore.old": []byte("{}")}, nil
	}))
	s.do("POST", "/api/objects/team:ada/rename?to=team:ida", "").wantError(t, 409, "import_in_progress")
}

// TestInterruptedRename stops a rename after each of its steps. The rooms must accept writes under exactly one name, and keep them.
func TestInterruptedRename(t *testing.T) {
	for after := 1; after < 6; after++ {
		s := openTeam(t)
		s.interrupt("", backup.RestoreOptions{Only: "team:ada", As: "team:ida", Rename: true}, after)
		s.wantUnfinished("after an interruption", true)
		old, next := s.do("POST", "/objects/room:team.ada.a", ""), s.do("POST", "/objects/room:team.ida.a", "")
		if (old.StatusCode == http.StatusOK) == (next.StatusCode == http.StatusOK) {
			t.Errorf("after %d steps, the old name responds with %s and the new one with %s", after, old.body, next.body)
		}
		if e := s.do("POST", "/api/objects/team:ada/rename?to=team:ida", "").lastEvent(t); e.Error != nil {
			t.Fatalf("after %d steps: %+v", after, e.Error)
		}
		s.do("POST", "/objects/room:team.ida.a", "").want(t, 200, "3")
		s.wantUnfinished("after the rerun", false)
	}
}

// laggingTable imitates a follower's copy of the registry, which is certain to be current only after an Update.
type laggingTable struct {
	backup.Table
	cached   map[string]json.RawMessage
	caughtUp atomic.Bool
}

func (l *laggingTable) Records() map[string]json.RawMessage {
	if l.caughtUp.Load() {
		return l.Table.Records()
	}
	return l.cached
}

func (l *laggingTable) Update(
	ctx context.Context, change func(map[string]json.RawMessage) (map[string]json.RawMessage, error),
) error {
	l.caughtUp.Store(true)
	return l.Table.Update(ctx, change)
}

// TestFinishedRenameOnLaggingStation runs operations on a station that still has the record of a finished rename.
func TestFinishedRenameOnLaggingStation(t *testing.T) {
	s := openTeam(t)
	m := s.parts.Backups
	tasks := m.Tasks
	var duringRename map[string]json.RawMessage
	rename := backup.RestoreOptions{Only: "team:ada", As: "team:ida", Rename: true}
	rename.Progress = func(backup.Progress) { duringRename = tasks.Records() }
	_, err := m.Restore(t.Context(), nil, rename)
	must(t, err)
	file := s.do("GET", "/api/backup/team:ida", "").body
	lag := func() { m.Tasks = &laggingTable{Table: tasks, cached: duringRename} }

	lag()
	if len(m.HealthReasons(t.Context())) == 0 {
		t.Fatal("the test has not captured the rename's record")
	}
	var warnings []string
	restore := backup.RestoreOptions{Replace: true}
	restore.Progress = func(p backup.Progress) {
		if p.Plan != nil {
			warnings = p.Plan.Warnings
		}
	}
	done, err := m.Restore(t.Context(), strings.NewReader(file), restore)
	must(t, err)
	if len(warnings) > 0 {
		t.Errorf("the restore warns: %q", warnings)
	}
	s.reverse(done.Saved)
	s.wantUnfinished("after the reversal", false)

	lag()
	s.wantUnfinished("in a backup", false)

	lag()
	if _, err := m.SaveObject(t.Context(), "team:ida"); err != nil {
		t.Errorf("saving the tenant before an import: %v", err)
	}

	lag()
	s.do("DELETE", "/api/losses", "").wantStatus(t, 404)
}

// TestRenameDeletesLast checks that the data never exists only on the disk of the station that runs the rename.
func TestRenameDeletesLast(t *testing.T) {
	s := openTeam(t)
	s.store.onImported = func() {
		if exists, err := s.parts.Sources.Inventory.Exists(t.Context(), "team:ada"); !exists {
			t.Errorf("the original is gone during an import (%v)", err)
		}
	}
	s.do("POST", "/api/objects/team:ada/rename?to=team:ida", "")
	s.do("POST", "/objects/room:team.ida.a", "").want(t, 200, "2")
}

// TestRenameStopsBeforeDeletion fails the step between the last import and the deletion, so that both names exist.
func TestRenameStopsBeforeDeletion(t *testing.T) {
	s := openTeam(t)
	var failed atomic.Bool
	s.parts.Instances.AwaitReplica = func(_ context.Context, name id.Object) error {
		if name == "room:team.ada.b" && !failed.Swap(true) {
			return errs.New(errs.Unavailable, "", "The replica is down.")
		}
		return nil
	}
	const rename = "/api/objects/team:ada/rename?to=team:ida"
	if e := s.do("POST", rename, "").lastEvent(t); e.Error == nil {
		t.Fatal("the rename has not stopped")
	}
	s.do("PUT", "/api/objects/team:ida/state?key=k", "1").wantError(t, 503, "restoring")
	s.do("POST", "/objects/room:team.ada.a", "").want(t, 200, "2")
	s.do("POST", rename, "")
	s.do("POST", "/objects/room:team.ida.a", "").want(t, 200, "3")
	s.wantUnfinished("after the rerun", false)
}

// TestAcceptedRenameKeepsSuccessor checks that a tenant that has moved is not mistaken for an import once its old name exists again.
func TestAcceptedRenameKeepsSuccessor(t *testing.T) {
	s := openTeam(t)
	file := s.do("GET", "/api/backup/team:ada", "").body
	s.interrupt("", backup.RestoreOptions{Only: "team:ada", As: "team:ida", Rename: true}, 3)
	s.restore("replace=true", file)
	s.do("POST", "/api/objects/team:ada/rename?to=team:ida", "").wantError(t, 409, "object_exists")
	s.do("DELETE", "/api/losses", "").wantStatus(t, 200)
	s.do("POST", "/objects/room:team.ida.a", "").want(t, 200, "2")
}

func TestRestoreKeepsUnreadInstances(t *testing.T) {
	s := open(t, "c.lua", "object.instances = { max = 9 } "+backedUpCounter)
	s.do("POST", "/objects/c:unread", "")
	s.store.unexportable = "c:unread"
	file := s.do("GET", "/api/backup", "").body
	s.store.unexportable = ""
	s.do("POST", "/objects/c:newer", "")
	s.restore("replace=true", file)
	s.do("POST", "/objects/c:unread", "").want(t, 200, "2")
	s.do("POST", "/objects/c:newer", "").want(t, 200, "1")
}

func TestAbandonedRename(t *testing.T) {
	s := openTeam(t)
	s.interrupt("", backup.RestoreOptions{Only: "team:ada", As: "team:ida", Rename: true}, 1)
	s.do("POST", "/api/objects/team:ada/rename?to=team:uma", "").wantError(t, 409, "import_in_progress")
	s.do("DELETE", "/api/losses", "").wantStatus(t, 200)
	s.do("POST", "/objects/room:team.ada.a", "").want(t, 200, "2")
	s.do("POST", "/api/objects/team:ida/create", "").wantStatus(t, 201)
	s.do("POST", "/objects/room:team.ida.a", "").want(t, 200, "1")
}

// TestInterruptedCopy checks that a rerun recognizes the tenant that its first run has created.
func TestInterruptedCopy(t *testing.T) {
	s := openTeam(t)
	file := s.do("GET", "/api/backup/team:ada", "").body
	s.interrupt(file, backup.RestoreOptions{As: "team:ida"}, 1)
	s.restore("replace=true&as=team:ida", file)
	s.do("GET", "/objects/room:team.ida.b", "").want(t, 200, "1")
	s.wantUnfinished("after the rerun", false)
}
