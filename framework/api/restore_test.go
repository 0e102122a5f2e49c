package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/framework/backup"
	"github.com/dbbasic/station/framework/cluster/membership"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

// restore uploads a backup, and returns the last event of the restore.
func (s *station) restore(query, file string) apitypes.RestoreEvent {
	s.t.Helper()
	return s.do("PUT", "/api/restore?"+query, file, "Content-Type: "+tarType).lastEvent(s.t)
}

// reverse restores the backup that a restore has saved.
func (s *station) reverse(saved string) {
	s.t.Helper()
	if e := s.do("POST", "/api/restore?replace=true&backup_id="+saved, "").lastEvent(s.t); e.Error != nil {
		s.t.Fatalf("restoring %s: %+v", saved, e.Error)
	}
}

func (a response) lastEvent(t testing.TB) (e apitypes.RestoreEvent) {
	t.Helper()
	i := strings.LastIndex(a.body, "data: ")
	if a.StatusCode != 200 || i < 0 {
		t.Fatalf("got %d %s, want events", a.StatusCode, a.body)
	}
	must(t, json.Unmarshal([]byte(a.body[i+len("data: "):]), &e))
	return e
}

// stagedFiles returns the number of files in the stage.
func (s *station) stagedFiles() int {
	files, err := s.store.Files(s.t.Context(), storage.FilesQuery{Object: s.parts.Backups.Staging.Object(), Limit: storage.MaxPage})
	if err != nil {
		s.t.Error(err)
	}
	return len(files)
}

func (s *station) awaitEmptyStage() {
	s.t.Helper()
	testenv.Eventually(s.t, "the stage is discarded", func() error {
		if n := s.stagedFiles(); n > 0 {
			return fmt.Errorf("it has %d files:\n%s", n, &s.log)
		}
		return nil
	})
}

func (s *station) wantEmptyStage(after string) {
	s.t.Helper()
	if files, records := s.stagedFiles(), s.parts.Backups.Staging.Records(); files+len(records) > 0 {
		s.t.Errorf("after %s, the stage has %d files and the records %s", after, files, records)
	}
}

// TestRestoreLosesNoWrite writes new keys and files throughout a restore. Each write that is acknowledged must be in the restored object or
// in the saved backup.
func TestRestoreLosesNoWrite(t *testing.T) {
	const script = `function POST(request) state.set(request.key, true) end`
	s := open(t, "a.lua", script, "b.lua", script, "c.lua", "object.instances = { max = 9 } "+script)
	for _, name := range []string{"c:kept", "c:deleted"} {
		s.do("POST", "/objects/"+name+"?key=old", "").wantStatus(t, 204)
	}
	file := s.do("GET", "/api/backup", "").body
	s.do("DELETE", "/api/objects/c:deleted", "").wantStatus(t, 200)

	var acknowledged sync.Map // the keys are the paths that read the writes
	var next, refused atomic.Int64
	write := func(object string) {
		key := fmt.Sprint("k", next.Add(1))
		state, file := "/api/objects/"+object+"/state?key="+key, "/api/objects/"+object+"/files/"+key
		for path, got := range map[string]response{
			state + "c": s.do("POST", "/objects/"+object+"?key="+key+"c", ""),
			state:       s.do("PUT", state, "true"),
			file:        s.do("PUT", file, "x"),
		} {
			if got.StatusCode < 300 {
				acknowledged.Store(path, true)
			} else if strings.Contains(got.body, `"restoring"`) {
				refused.Add(1)
			}
		}
	}
	writing, stop := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	done, err := s.parts.Backups.Restore(t.Context(), strings.NewReader(file), backup.RestoreOptions{
		Replace: true,
		Progress: func(p backup.Progress) {
			for _, object := range []string{"a", "b", "c:kept", "c:deleted", "c:new"} {
				write(object)
				if p.Plan != nil {
					writers.Go(func() {
						for n := 0; n < 200 && writing.Err() == nil; n++ {
							write(object)
						}
					})
				}
			}
		},
	})
	stop()
	writers.Wait()
	must(t, err)

	found := func() (n int) {
		for path := range acknowledged.Range {
			if s.do("GET", path.(string), "").StatusCode == 200 {
				acknowledged.Delete(path)
				n++
			}
		}
		return n
	}
	restored := found()
	s.reverse(done.Saved)
	if saved := found(); saved == 0 || restored == 0 || refused.Load() == 0 {
		t.Errorf("%d writes were saved, %d refused and %d made to restored objects; want some of each", saved, refused.Load(), restored)
	}
	for path := range acknowledged.Range {
		t.Errorf("%s was acknowledged, but is lost", path)
	}
}

const mountingTeam = `object.instances = { max = 9, create = "setup" } object.mounts = { ["/rooms"] = "room" } function setup() end`

// TestNoDeletionDuringARestore deletes the restored object, or one that the restored object depends on.
func TestNoDeletionDuringARestore(t *testing.T) {
	s := open(t, "a.lua", backedUpCounter, "team.lua", mountingTeam, "room.lua", "object.instances = { max = 9 } "+backedUpCounter)
	s.do("POST", "/api/objects/team:ada/create", "")
	s.do("POST", "/objects/room:team.ada.a", "").wantStatus(t, 200)
	file := s.do("GET", "/api/backup", "").body
	for deleted, o := range map[string]backup.RestoreOptions{"a": {Only: "a"}, "team:ada": {Only: "room:*"}, "room": {Only: "room:*"}} {
		var got response
		o.Replace = true
		o.Progress = func(p backup.Progress) {
			if p.Saving && p.Done == 1 {
				got = s.do("DELETE", "/api/objects/"+deleted, "")
			}
		}
		_, err := s.parts.Backups.Restore(t.Context(), strings.NewReader(file), o)
		must(t, err)
		got.wantError(t, 503, "restoring")
	}
	s.do("DELETE", "/api/objects/team:ada", "").wantStatus(t, 200)
}

// TestQueriesWorkDuringARestore checks that a frozen index is not mistaken for one that has lost rows.
func TestQueriesWorkDuringARestore(t *testing.T) {
	s := open(t, "c.lua", `object.instances = { max = 9, index = "n" } function POST() state.set("n", { a = 1 }) end`)
	s.do("POST", "/objects/c:1", "").wantStatus(t, 204)
	must(t, s.parts.Kernel.Freeze(t.Context(), []id.Object{"c", "c:1"}))
	s.do("POST", "/objects/c:1", "").wantError(t, 503, "restoring")
	for _, object := range []string{"c", "c:1"} {
		s.do("GET", "/api/objects/"+object+"/state/rows", "").wantStatus(t, 200)
	}
}

// largeBackup returns a backup of the object "a", whose file "f" fills more than two chunks of the stage, and of the small object "b".
func largeBackup(t *testing.T) (file, content string) {
	var b strings.Builder
	for i := 0; b.Len() < 9<<20; i++ {
		fmt.Fprintf(&b, "%999d\n", i)
	}
	s := open(t, "a.lua", backedUpCounter, "b.lua", backedUpCounter)
	s.do("PUT", "/api/objects/a/files/f", b.String()).wantStatus(t, 201)
	s.do("POST", "/objects/b", "").wantStatus(t, 200)
	return s.do("GET", "/api/backup", "").body, b.String()
}

// TestStage checks that the stage shrinks while a new object is imported, but stays complete while an object is being replaced.
func TestStage(t *testing.T) {
	file, content := largeBackup(t)
	s := open(t)
	s.do("PUT", "/api/restore", file[:len(file)-1]).wantError(t, 400, "bad_backup")
	s.wantEmptyStage("a truncated backup")
	for _, c := range []struct {
		query string
		want  int // the files in the stage at the end of the import of "a"; the last one also holds "b"
	}{{"", 1}, {"replace=true", 3}} {
		got := 0
		s.store.onImported = sync.OnceFunc(func() { got = s.stagedFiles() })
		if e := s.restore(c.query, file); e.Error != nil || got != c.want {
			t.Errorf("%q: got %+v with %d staged files, want %d", c.query, e.Error, got, c.want)
		}
		if s.do("GET", "/api/objects/a/files/f", "").body != content {
			t.Errorf("%q: the restored file differs", c.query)
		}
		s.do("GET", "/objects/b", "").want(t, 200, "1")
		s.wantEmptyStage("a restore")
	}
	s.do("PUT", "/api/restore", file).wantError(t, 409, "object_exists")
	s.wantEmptyStage("a refusal")
}

// TestInterruptedRestoreOfVersion010 checks that a station finishes a restore that version 0.1.0 had staged as a single file.
func TestInterruptedRestoreOfVersion010(t *testing.T) {
	s := open(t, "a.lua", backedUpCounter)
	s.do("POST", "/objects/a", "").wantStatus(t, 200)
	r, err := s.parts.Backups.Archives.Export(t.Context(), "a")
	must(t, err)
	export, err := io.ReadAll(r)
	must(t, errors.Join(err, r.Close()))
	s.do("DELETE", "/api/objects/a", "").wantStatus(t, 200)

	const offset = 5 << 20 // beyond the size of a chunk
	staging := s.parts.Backups.Staging
	upload, err := s.store.WriteFile(t.Context(), staging.Object(), strings.NewReader(strings.Repeat("x", offset)+string(export)+"rest"))
	must(t, err)
	must(t, staging.SetFile(t.Context(), "exports", &upload))
	intent := fmt.Sprintf(`{"Object":"a","Path":"a.lua","Head":1,"Removed":false,"Replace":true,"WithoutHosts":false,"Modules":{},`+
		`"Renumbered":0,"Export":{"Offset":%d,"Size":%d},"Room":1000,"Time":"2026-01-01T00:00:00Z"}`, offset, len(export))
	must(t, staging.Update(t.Context(), func(map[string]json.RawMessage) (map[string]json.RawMessage, error) {
		return map[string]json.RawMessage{"replacing": json.RawMessage(intent)}, nil
	}))

	s.background = true
	s.restart("")
	s.awaitEmptyStage()
	s.do("GET", "/objects/a", "").want(t, 200, "1")
	s.wantEmptyStage("the restart")
}

// TestRestoreNeedsDiscard checks that a restore that cannot save the current data changes nothing, unless it may discard that data.
func TestRestoreNeedsDiscard(t *testing.T) {
	for name, c := range map[string]struct {
		fault   func(*station)
		warning string
		saves   bool // the object "a" is saved anyway
	}{
		"unreadable object": {func(s *station) { s.store.unexportable = "b" }, "was not saved, such as b", true},
		"unwritable folder": {
			func(s *station) { must(s.t, os.WriteFile(s.parts.BackupSchedule.Replaced, nil, 0o600)) }, "cannot be reversed", false,
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := open(t, "a.lua", backedUpCounter, "b.lua", backedUpCounter)
			count := func(want string) {
				t.Helper()
				s.do("POST", "/objects/a", "").want(t, 200, want)
				s.do("POST", "/objects/b", "").want(t, 200, want)
			}
			count("1")
			file := s.do("GET", "/api/backup", "").body
			count("2")
			c.fault(s)
			if e := s.restore("replace=true", file); e.Error == nil || e.Error.Code != "needs_discard" {
				t.Fatalf("got %+v, want needs_discard", e)
			}
			count("3")
			s.wantEmptyStage("the refusal")
			if left, err := filepath.Glob(filepath.Join(s.parts.BackupSchedule.Replaced, "*")); err != nil || len(left) > 0 {
				t.Errorf("the refusal left %v behind (%v)", left, err)
			}

			done := s.restore("replace=true&discard=true", file).Result
			if done == nil || !strings.Contains(fmt.Sprint(done.Warnings), c.warning) || (done.Reverse != "") != c.saves {
				t.Fatalf("got %+v, want the warning %q", done, c.warning)
			}
			count("2")
			if c.saves {
				s.store.unexportable = ""
				s.reverse(done.SavedAs)
				s.do("GET", "/objects/a", "").want(t, 200, "3")
				s.do("GET", "/objects/b", "").want(t, 200, "2") // not saved, so neither restored nor deleted
			}
		})
	}
}

// TestSavedBackupIsNeverLatest checks that restoring the latest backup twice does not reverse the first restore.
func TestSavedBackupIsNeverLatest(t *testing.T) {
	s := open(t, "a.lua", backedUpCounter)
	saved := s.restore("replace=true", s.do("GET", "/api/backup", "").body).Result.SavedAs
	for _, query := range []string{"", "?object=a", "?at=2999-01-01T00:00:00Z"} {
		var list apitypes.BackupList
		must(t, json.Unmarshal([]byte(s.do("GET", "/api/backups"+query, "").body), &list))
		if len(list.Backups) != 1 || list.Backups[0].BackupID != saved || !list.Backups[0].Replaced || list.Latest != nil {
			t.Errorf("%q: got %+v, want only %s, and no latest backup", query, list, saved)
		}
	}
}

// TestDeployDuringARestore checks that a restore cannot discard a version that was saved after the backup of replaced objects.
func TestDeployDuringARestore(t *testing.T) {
	const fix = `{"code": "function GET() end"}`
	s := open(t, "a.lua", backedUpCounter, "b.lua", backedUpCounter)
	file := s.do("GET", "/api/backup", "").body
	_, err := s.parts.Backups.Restore(t.Context(), strings.NewReader(file), backup.RestoreOptions{
		Replace: true,
		Progress: func(p backup.Progress) {
			if !p.Saving && p.Done == 1 {
				s.do("PUT", "/api/objects/a/source", fix, "Content-Type: application/json").wantStatus(t, 200)
				s.do("PUT", "/api/objects/b/source", fix, "Content-Type: application/json").wantError(t, 503, "restoring")
			}
		},
	})
	must(t, err)
}

// TestStoppedRestoreIsReported checks that the way back stays known, although the next restore saves a mix of old and restored objects.
func TestStoppedRestoreIsReported(t *testing.T) {
	s := open(t, "a.lua", backedUpCounter, "b.lua", backedUpCounter)
	file := s.do("GET", "/api/backup", "").body
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	first, err := s.parts.Backups.Restore(ctx, strings.NewReader(file), backup.RestoreOptions{
		Replace: true,
		Progress: func(p backup.Progress) {
			if !p.Saving {
				stop()
			}
		},
	})
	wayBack := "--backup " + first.Saved
	if first.Saved == "" || err == nil || !strings.Contains(err.Error(), wayBack) {
		t.Fatalf("got %v, want an error that names the saved backup %q", err, first.Saved)
	}
	s.background = true
	s.restart("")
	if summary := s.do("GET", "/health/summary", "").body; !strings.Contains(summary, wayBack) {
		t.Errorf("health does not name the saved backup: %s", summary)
	}
	if second := s.restore("replace=true", file).Result; second == nil || !strings.Contains(fmt.Sprint(second.Warnings), wayBack) {
		t.Errorf("got %+v, want a warning that names the first saved backup", second)
	}
	if summary := s.do("GET", "/health/summary", "").body; strings.Contains(summary, `"kind":"restore"`) {
		t.Errorf("the restore has finished, but health is %s", summary)
	}
}

// movedCluster is a cluster in which the object "b" has moved to a new station once moved is set.
type movedCluster struct {
	membership.Cluster
	moved bool
}

func (c *movedCluster) Elsewhere(object id.Object) id.Station {
	if c.moved && object == "b" {
		return "newcomer"
	}
	return ""
}

// TestRestoreStopsAtANewStation checks that a restore does not replace an object whose home has joined after the freeze.
func TestRestoreStopsAtANewStation(t *testing.T) {
	s := open(t, "a.lua", backedUpCounter, "b.lua", backedUpCounter)
	file := s.do("GET", "/api/backup", "").body
	s.do("POST", "/objects/b", "").wantStatus(t, 200)
	cluster := &movedCluster{Cluster: s.parts.Backups.Cluster}
	s.parts.Backups.Cluster = cluster
	done, err := s.parts.Backups.Restore(t.Context(), strings.NewReader(file), backup.RestoreOptions{
		Replace:  true,
		Progress: func(p backup.Progress) { cluster.moved = !p.Saving },
	})
	if len(done.Objects) != 1 || err == nil || !strings.Contains(err.Error(), `"newcomer" has started`) {
		t.Errorf("restored %d objects, and then got %v", len(done.Objects), err)
	}
	s.do("GET", "/objects/b", "").want(t, 200, "1")
}
