package api

import (
	"fmt"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/backup"
	"github.com/dbbasic/station/framework/cluster/membership"
	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/testenv"
)

// growingCluster moves all objects to a station that has just joined, once joined is set.
type growingCluster struct {
	membership.Cluster
	joined atomic.Bool
}

func (c *growingCluster) Elsewhere(id.Object) id.Station {
	if c.joined.Load() {
		return "newcomer"
	}
	return ""
}

// TestMigrationNeedsFreeze checks that a backup does not count if the object's home has not confirmed the freeze.
func TestMigrationNeedsFreeze(t *testing.T) {
	s := open(t, "a.lua", backedUpCounter)
	s.do("POST", "/objects/a", "")
	cluster := &growingCluster{Cluster: s.parts.Backups.Cluster}
	s.parts.Backups.Cluster, s.store.onExport = cluster, func() { cluster.joined.Store(true) }
	text := backedUpCounter + ` object.history, object.migrations = false, { "fill" } function fill() state.set("n", 1) end`
	_, err := s.parts.Sources.Publish(t.Context(), sources.Publication{Object: "a", Text: []byte(text)})
	if !errs.Is(err, errs.Unavailable) || !strings.Contains(err.Error(), "may have accepted writes") {
		t.Fatalf("got %v, want a temporary refusal", err)
	}
	s.do("POST", "/objects/a", "").want(t, 200, "2")
}

// TestOutageNeedsNoDiscard checks that no operation advises discarding data that is only unreachable.
func TestOutageNeedsNoDiscard(t *testing.T) {
	t.Parallel()
	const migrating = backedUpCounter + `
		object.history = false
		object.migrations = { "fill" }
		function fill() state.set("n", 0) end`
	for name, change := range map[string]func(s *station, backupFile string) string{
		"deploy": func(s *station, _ string) string {
			return s.do("POST", "/api/deployments", fmt.Sprintf(`{"force":true,"files":{"b.lua":%q}}`, migrating)).body
		},
		"save": func(s *station, _ string) string {
			return s.do("PUT", "/api/objects/b/source", fmt.Sprintf(`{"code":%q}`, migrating)).body
		},
		"import": func(s *station, _ string) string {
			return s.do("POST", "/api/objects/b/state/import", `{"name":"file","plan":{"new":1,"saves":true}}`).body
		},
		"restore": func(s *station, backupFile string) string {
			s.store.unexportable = "a" // a lasting failure must not hide the outage
			return fmt.Sprint(s.restore("replace=true", backupFile).Error)
		},
	} {
		t.Run(name, func(t *testing.T) {
			testenv.Bubble(t, func(t *testing.T) {
				s := open(t, "a.lua", backedUpCounter, "b.lua", backedUpCounter)
				s.do("POST", "/objects/b", "")
				backupFile := s.do("GET", "/api/backup", "").body
				s.store.unreachable = "b"
				got := change(s, backupFile)
				temporary := strings.Contains(got, "unavailable") && strings.Contains(got, "not responding. Try again")
				if !temporary || strings.Contains(got, "discard") {
					t.Errorf("got %s, want advice to try again, and none to discard data", got)
				}
				synctest.Wait() // the freeze ends in the background
				s.do("POST", "/objects/b", "").want(t, 200, "2")
			})
		})
	}
}

const (
	countingTeam = `object.instances = { max = 9 } object.history = { except = { "secret" } }
		function POST() return state.incr("n") end function PUT() state.set("secret", 1) end `
	// Only an instance with a secret has to be saved.
	teamMigration = `object.migrations = { "up" }
		function up() state.set("n", 0) if state.get("secret") then state.set("secret", 2) end end`
)

func (s *station) saveTeam(text string) (notes string) {
	s.t.Helper()
	done, err := s.parts.Sources.Publish(s.t.Context(), sources.Publication{Object: "team", Text: []byte(text), Force: true})
	must(s.t, err)
	return fmt.Sprint(done.Notes)
}

// TestWayBackOfBusyInstance checks that thinning does not block the printed undo of an instance that is written during the save.
func TestWayBackOfBusyInstance(t *testing.T) {
	s := open(t, "team.lua", countingTeam)
	s.do("PUT", "/objects/team:saved", "")
	for range 20 {
		s.do("POST", "/objects/team:busy", "")
	}
	s.store.onExport = func() {
		time.Sleep(2 * time.Millisecond) // an undo keeps the millisecond that it names
		s.do("POST", "/objects/team:busy", "")
	}
	notes := s.saveTeam(countingTeam + teamMigration)
	s.store.onExport = nil
	commands := regexp.MustCompile(`--backup (\S+)".*--to (\S+)"`).FindStringSubmatch(notes)
	if commands == nil {
		t.Fatalf("got %s, want two commands", notes)
	}
	s.do("POST", "/objects/team:busy", "").want(t, 200, "1")
	s.reverse(commands[1])
	s.do("POST", "/api/objects/team:busy/history/undo?to="+commands[2], "").wantStatus(t, 200)
	s.do("POST", "/objects/team:busy", "").want(t, 200, "21")
}

// TestWayBackOfInterruptedRestore checks that the record names the backup that has the data from before a restored script's migration.
func TestWayBackOfInterruptedRestore(t *testing.T) {
	s := open(t, "team.lua", countingTeam+teamMigration)
	file := s.do("GET", "/api/backup/team", "").body
	s.saveTeam(countingTeam)
	s.do("PUT", "/objects/team:saved", "")
	s.store.failsImports.Store(true)
	_, err := s.parts.Backups.Restore(t.Context(), strings.NewReader(file), backup.RestoreOptions{Replace: true})
	saved := regexp.MustCompile(`replaced/\S+-migration.tar`).FindString(fmt.Sprint(err))
	if saved == "" || !s.parts.Backups.Needs(saved) {
		t.Fatalf("got %v, want a stopped restore that names and keeps the migration's backup", err)
	}
	s.store.failsImports.Store(false)
	s.reverse(saved)
	s.wantUnfinished("after going back", false)
}

func TestWayBackOfRemovedScript(t *testing.T) {
	m := backup.Manifest{Only: "team", Migrations: []string{"up"}, Unsaved: true, Objects: []backup.Item{{ID: "team", Removed: true}}}
	advice := m.WayBack("ID", time.Now())
	if !strings.Contains(advice, `deploy the script as it was before its removal, and then "station undo`) {
		t.Errorf("got %q, want a step that puts the script into service", advice)
	}
}
