//go:build external || soak

package backups_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

func startS3(t *testing.T) *stationtest.S3 { return stationtest.StartS3(t, stationtest.S3Options{}) }

// documented returns the shell commands on a page, without sudo.
func documented(t *testing.T, page string) (commands string) {
	for _, b := range stationtest.CodeBlocks(t, page) {
		if b.Language == "sh" {
			commands += strings.ReplaceAll(b.Text, "sudo ", "")
		}
	}
	return commands
}

// TestDisasterRecovery deletes a station's data and follows the guide to restore the data from S3. It also covers "restic init".
func TestDisasterRecovery(t *testing.T) {
	t.Parallel()
	s3, dir := stationtest.StartS3(t, stationtest.S3Options{NoBucket: true}), newSite(t)
	s := serve(t, dir, s3.Env...)
	awaitIdle(t, s, "verified_at")
	run(t, s, `station run shop POST && station run shop POST
		echo 'a logo' | station files put shop - logo.txt
		echo 'function GET() return "news" end' | station save blog -`, "")
	run(t, s, documented(t, "docs/how-to/scheduled-backups.md"), "no problems found")
	const everything = `for id in shop blog; do station source $id; station versions $id; station state ls $id; done
		station history shop -o tsv; station files get shop logo.txt -; station run blog`
	before := run(t, s, everything, "a logo")

	// Only the data folder is lost. The scripts remain, so the restarted station has objects to back up, but it must pause its backups.
	s.Kill()
	must(t, os.RemoveAll(filepath.Join(dir, "data")))
	s = serve(t, dir, s3.Env...)
	awaitIdle(t, s, "backup_error")
	run(t, s, "! station backup create", "Backups are paused")

	s.Kill()
	dir = t.TempDir()
	must(t, os.Mkdir(filepath.Join(dir, "scripts"), 0o700))
	s = serve(t, dir, s3.Env...)
	guide := stationtest.CodeBlocks(t, "docs/how-to/disaster-recovery.md")
	run(t, s, strings.ReplaceAll(guide[len(guide)-1].Text, "sudo ", ""), "Restored 2 objects")
	if after := run(t, s, everything, ""); after != before {
		t.Errorf("after the recovery:\n%s\nbefore:\n%s", after, before)
	}
	if jobs := run(t, s, "station jobs ls", "shop"); strings.Contains(jobs, "stopped") {
		t.Errorf("the jobs are still paused:\n%s", jobs)
	}
	awaitIdle(t, s, "verified_at")

	// "restic check" detects a corrupted byte only if it is told to read the data as well as check the repository's structure.
	s3.Inject(stationtest.S3Faults{Flip: func(r stationtest.S3Request) bool { return strings.HasPrefix(r.Key, "data/") }})
	run(t, s, "! station backup verify", "failed verification: restic check failed")
	run(t, s, "! station health", "critical The backups in")
}

// TestAlerts checks that every kind of backup failure is reported to the operator without revealing any secrets.
func TestAlerts(t *testing.T) {
	t.Parallel()
	wantAlert := func(t *testing.T, dir string, env []string, cause func(*stationtest.Station), want string) {
		var alerts stationtest.LockedBuffer
		chat := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { _, _ = io.Copy(&alerts, r.Body) }))
		defer chat.Close()
		s := serve(t, dir, append(env, "STATION_ALERTS="+chat.URL, "STATION_ALERT_DELAY_SECONDS=10")...)
		cause(s)
		testenv.Until(t, "an alert arrives", func() bool { return strings.Contains(alerts.String(), "The backup to") })
		t.Log(alerts.String())
		if !strings.Contains(alerts.String(), want) {
			t.Errorf("the alert does not contain %q", want)
		}
		all := alerts.String() + s.Logs.String()
		if strings.Contains(all, stationtest.ResticPassword) || strings.Contains(all, stationtest.S3SecretKey) {
			t.Errorf("a secret was revealed:\n%s", all)
		}
	}
	t.Run("wrong password", func(t *testing.T) {
		t.Parallel()
		s3, dir := startS3(t), newSite(t)
		s := serve(t, dir, s3.Env...)
		awaitIdle(t, s, "verified_at")
		s.Shutdown()
		env := slices.Concat(s3.Env, []string{"RESTIC_PASSWORD=" + stationtest.ResticPassword + "?"})
		wantAlert(t, dir, env, func(*stationtest.Station) {}, "wrong password")
	})
	t.Run("dead bucket", func(t *testing.T) {
		t.Parallel()
		s3 := startS3(t)
		wantAlert(t, newSite(t), s3.Env, func(s *stationtest.Station) {
			awaitIdle(t, s, "verified_at")
			s3.Close()
			s.Fetch(http.MethodPost, "/api/backups", nil, http.StatusAccepted)
		}, "connection refused")
	})
	t.Run("wrong key", func(t *testing.T) {
		t.Parallel()
		env := slices.Concat(startS3(t).Env, []string{"AWS_ACCESS_KEY_ID=revokedkey"})
		wantAlert(t, newSite(t), env, func(*stationtest.Station) {}, "does not exist in our records")
	})
	t.Run("full disk", func(t *testing.T) {
		t.Parallel()
		disk := smallDisk(t, 4<<20)
		must(t, os.WriteFile(filepath.Join(disk, "ballast"), make([]byte, 3700<<10), 0o600))
		wantAlert(t, newSite(t), []string{"STATION_BACKUP_TO=" + disk}, func(*stationtest.Station) {}, "too little free disk space")
		if entries, err := os.ReadDir(disk); err != nil || len(entries) != 1 {
			t.Errorf("the disk holds %v (%v), want only the ballast", entries, err)
		}
	})
}
