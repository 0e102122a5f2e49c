//go:build external

package undo_test

import (
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/plugins/storage-postgres/pgtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// onPostgres returns a storage that uses the database at url. The lease is long enough that it does not expire on a slow machine.
func onPostgres(t *testing.T, url string) storage {
	config := filepath.Join(t.TempDir(), "station.hcl")
	if err := stationtest.WriteNew(config, "lease_seconds = 3600\n"+stationtest.PostgresConfig(url)); err != nil {
		t.Fatal(err)
	}
	return storage{flags: []string{"--config", config}, freeLease: func() { pgtest.ExpireLease(t, url) }}
}

// TestSuccessorFinishesRestore kills a station after a restore has deleted an object, and checks that a station with an empty disk finishes
// restoring that object.
func TestSuccessorFinishesRestore(t *testing.T) {
	t.Parallel()
	url := pgtest.Database(t)
	shared := onPostgres(t, url)
	s := launch(t, t.TempDir(), shared.flags...)
	o := newTarget(t, s.URL, "club")
	o.save(`function POST() state.incr("members") end`)
	o.call(http.MethodPost, nil, nil)
	backup := o.send(http.MethodGet, "/api/backup", nil, nil).Body
	o.call(http.MethodPost, nil, nil)

	// Make the database reject one of the object's keys, so that the restore fails after deleting the object and before importing it.
	pgtest.Exec(t, url,
		`CREATE FUNCTION reject() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE EXCEPTION ''rejected''; END'`,
		`CREATE TRIGGER reject BEFORE INSERT ON station.kv FOR EACH ROW WHEN (NEW.key LIKE '%members') EXECUTE FUNCTION reject()`)
	if events := o.send(http.MethodPut, "/api/restore?replace=true", backup, nil).Body; !strings.Contains(events, "restore_stopped") {
		t.Fatalf("the restore did not stop: %s", events)
	}
	o.wantCode("not_found", http.MethodPost, "/objects/club", nil)
	s.Kill()
	shared.freeLease()
	pgtest.Exec(t, url, `DROP TRIGGER reject ON station.kv`)

	s = launch(t, t.TempDir(), shared.flags...)
	o.url = s.URL
	testenv.Until(t, "the object is back", func() bool { return o.request(http.MethodGet, o.path(""), nil).Status == http.StatusOK })
	o.call(http.MethodPost, nil, nil)
	if got := o.state()["members"]; got != 2.0 {
		t.Errorf("got %v members, want the one in the backup and a new one", got)
	}
	s.Shutdown()
}

func TestModelOnPostgres(t *testing.T) {
	t.Parallel()
	runModel(t, testenv.Size(2, 40), func(t *testing.T) storage { return onPostgres(t, pgtest.Database(t)) })
}
