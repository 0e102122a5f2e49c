//go:build external

package releases_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/plugins/storage-postgres/pgtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestSuccessorFinishesDeployment checks that a station with an empty disk completes a deployment that a killed station left unfinished.
func TestSuccessorFinishesDeployment(t *testing.T) {
	t.Parallel()
	url := pgtest.Database(t)
	launch := func() *stationtest.Station {
		work := t.TempDir()
		must(t, stationtest.WriteNew(filepath.Join(work, "station.hcl"), "lease_seconds = 3600\n"+stationtest.PostgresConfig(url)))
		return stationtest.LaunchIn(t, work)
	}
	s := launch()
	must(t, deploy(s.URL, request(1)))

	// Make the database reject changes to one object's record, so that the deployment fails after saving the modules.
	pgtest.Exec(t, url,
		`CREATE FUNCTION reject() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE EXCEPTION ''rejected''; END'`,
		`CREATE TRIGGER reject BEFORE UPDATE ON station.kv FOR EACH ROW WHEN (NEW.key = 'oc5') EXECUTE FUNCTION reject()`)
	if err := deploy(s.URL, request(2)); err == nil {
		t.Fatal("the deployment succeeded although the database rejected a part of it")
	}
	s.Kill()
	pgtest.ExpireLease(t, url)
	pgtest.Exec(t, url, `DROP TRIGGER reject ON station.kv`)

	s = launch()
	testenv.Until(t, "the deployment is finished", func() bool {
		return !strings.Contains(string(s.Fetch("GET", "/api/deployments", nil, 200)), `"unfinished":true`)
	})
	if got := liveRelease(t, s.URL); got != 2 {
		t.Errorf("release %d is live, want 2", got)
	}
	s.Shutdown()

	s = launch() // the pruned script stays out of service
	liveRelease(t, s.URL)
}

func TestStoredCodeSurvivesOnPostgres(t *testing.T) {
	t.Parallel()
	restartOneStation(t, "lease_seconds = 3600\n"+stationtest.PostgresConfig(pgtest.Database(t)))
}

// TestSuccessorRollsBackStaticFiles checks that the owners and the replaced contents are in the database.
func TestSuccessorRollsBackStaticFiles(t *testing.T) {
	t.Parallel()
	url, project := pgtest.Database(t), t.TempDir()
	run := func(want string, lines ...string) {
		t.Helper()
		work, _ := emptyWorkDir(t)
		must(t, stationtest.WriteNew(filepath.Join(work, "station.hcl"), stationtest.PostgresConfig(url)))
		s := stationtest.LaunchIn(t, work)
		defer s.Shutdown()
		out, err := stationtest.RunCommands(t, s, project, strings.Join(lines, " && "))
		if err != nil || !strings.Contains(out, want) {
			t.Fatalf("got error %v, want %q in the output:\n%s", err, want, out)
		}
	}
	run("Deployment 2 is live",
		"mkdir -p scripts files/shop", "echo 'function GET() end' >scripts/shop.lua",
		"echo first >files/shop/a.txt", "station deploy --yes",
		"echo second >files/shop/a.txt", "station deploy --yes")
	run("first", "station rollback --yes", "station files get shop a.txt -")
	run("belongs to the project", `echo 'project = "other"' >station.hcl`, "! station deploy --yes")
}
