//go:build external

package storagepostgres

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/dbbasic/station/plugins/storage-postgres/pgtest"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/kv"
)

// aheadOf returns a data folder whose last write the database lacks, and another station that holds a lease for an hour.
func aheadOf(t *testing.T, url string) (dir string, other kv.SharedDB) {
	t.Helper()
	dir = t.TempDir()
	db, err := resume(t, dir, url)
	must(t, err)
	must(t, put(db, "a", "1"))
	must(t, db.Release(t.Context()))
	pgtest.Exec(t, url, `UPDATE station.term SET writes = 0`, `CREATE PUBLICATION everything FOR ALL TABLES`)
	other = unleased(t, url, "timeout", "5m")
	_, err = other.Acquire(t.Context(), "", storage.Claim{Holder: "a", Station: "a", Duration: time.Hour})
	must(t, err)
	return dir, other
}

// start opens a database for a new process of the station b.
func start(t *testing.T, dir, url string) *database {
	t.Helper()
	db, err := open(dir, values(t, url, "timeout", "5m"), nil)
	must(t, err)
	t.Cleanup(func() { _ = db.Close() })
	db.Starting("b")
	return db
}

func wantWaiting(t *testing.T, db *database, reason string) {
	t.Helper()
	_, err := db.Roster(t.Context())
	wantError(t, err, errs.Unavailable, reason)
}

func wantAhead(t *testing.T, db kv.SharedDB, want ...id.Station) {
	t.Helper()
	roster, err := db.Roster(t.Context())
	must(t, err)
	if !slices.Equal(roster.Ahead, want) {
		t.Fatalf("the stations %v are ahead, want %v", roster.Ahead, want)
	}
}

func TestStartingStationSparesRenewedLeases(t *testing.T) {
	t.Parallel()
	url := pgtest.Database(t)
	dir, a := aheadOf(t, url)
	b := start(t, dir, url)
	wantWaiting(t, b, "is checking")
	wantAhead(t, a)
	must(t, a.Renew(t.Context()))
	wantWaiting(t, b, "have been serving")
	wantAhead(t, a, "b")
	_, err := b.AcceptLosses(t.Context(), "")
	wantError(t, err, errs.Unavailable, "have been serving")

	pgtest.Exec(t, url, `UPDATE station.ahead SET expires = now(), deadline = now()`) // b has been gone for a while
	wantAhead(t, a)
	must(t, a.Release(t.Context()))
	b = start(t, dir, url)
	wantWaiting(t, b, "have been serving")
	a = join(t, url, "a")
	wantAhead(t, a, "b")

	must(t, os.Remove(filepath.Join(dir, progressName)))
	_, err = b.Acquire(t.Context(), "", storage.Claim{Holder: "b", Station: "b"})
	must(t, err)
	wantAhead(t, a)
	must(t, put(a, "a", "2"))

	must(t, put(b, "b", "1"))
	pgtest.Exec(t, url, `UPDATE station.fence SET writes = 0 WHERE holder = 'b'`)
	_, err = b.Acquire(t.Context(), "", storage.Claim{Holder: "b", Station: "b"})
	wantError(t, err, errs.Unavailable, "earlier state") // b is no longer starting
}

func TestStartingStationIgnoresRestoredLeases(t *testing.T) {
	t.Parallel()
	url := pgtest.Database(t)
	dir, _ := aheadOf(t, url)
	b := start(t, dir, url)
	wantWaiting(t, b, "is checking")
	wantWaiting(t, b, "is checking")
	_, err := resume(t, t.TempDir(), url) // a station must not start serving in the meantime
	wantError(t, err, errs.Conflict, "leases have changed")

	pgtest.Exec(t, url, `UPDATE station.ahead SET deadline = now()`)
	wantWaiting(t, b, "earlier state")
	_, err = b.AcceptLosses(t.Context(), "")
	must(t, err)
	join(t, url, "c")
}

func TestStartingStationIgnoresStaleLeases(t *testing.T) {
	t.Parallel()
	url := pgtest.Database(t)
	dir, _ := aheadOf(t, url)
	pgtest.Exec(t, url, `UPDATE station.lease SET server = server - interval '1 second'`)
	wantWaiting(t, start(t, dir, url), "earlier state")
}

// TestAbandonedWatch checks that a station that stopped before it had decided blocks no others, and watches again after its next start.
func TestAbandonedWatch(t *testing.T) {
	t.Parallel()
	url := pgtest.Database(t)
	dir, _ := aheadOf(t, url)
	wantWaiting(t, start(t, dir, url), "is checking")
	pgtest.Exec(t, url, `UPDATE station.ahead SET expires = now(), deadline = now()`)
	join(t, url, "c")
	wantWaiting(t, start(t, dir, url), "is checking")
}
