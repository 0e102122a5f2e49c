//go:build external

package storagepostgres

import (
	"crypto/rand"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/dbbasic/station/plugins/storage-postgres/pgtest"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/kv"
)

// TestStationsStartTogether makes several stations race to create the tables and then to acquire the lease for the same ID.
func TestStationsStartTogether(t *testing.T) {
	t.Parallel()
	url := pgtest.Database(t)
	results := make([]error, 4)
	var all sync.WaitGroup
	for i := range results {
		db := unleased(t, url, "timeout", "5m")
		all.Go(func() {
			if _, results[i] = db.Roster(t.Context()); results[i] == nil {
				_, results[i] = db.Acquire(t.Context(), "", storage.Claim{Holder: string(rune('a' + i))})
			}
		})
	}
	all.Wait()
	conflicts := 0
	for _, err := range results {
		if errs.Is(err, errs.Conflict) {
			conflicts++
		} else {
			must(t, err)
		}
	}
	if conflicts != len(results)-1 {
		t.Errorf("got the results %v, want one winner", results)
	}
}

// TestFrozenWriterOfAnotherRole checks that a server-side timeout ends a frozen writer's session if its peer is not allowed to terminate
// that session.
func TestFrozenWriterOfAnotherRole(t *testing.T) {
	t.Parallel()
	url := pgtest.Database(t)
	role := newRole(t, url)
	pgtest.Exec(t, url, `CREATE SCHEMA station AUTHORIZATION `+role)
	connect(t, as(url, role+":hush"))
	frozen := connect(t, url, "timeout", shortTimeout)
	err := frozen.Update(func(w kv.Writer) error {
		_, err := w.Get([]byte("a")) // locks the fence
		must(t, err)
		connect(t, as(url, role+":hush"), "timeout", "5m")
		return w.Put([]byte("a"), []byte("late"))
	})
	if err == nil {
		t.Error("a write succeeded after a takeover")
	}
	wantStored(t, url, "a", "")
}

func TestLostWritesAreNoticed(t *testing.T) {
	t.Parallel()
	for name, rollback := range map[string]string{
		"the last write":                        `UPDATE station.fence SET writes = writes - 1`,
		"the acquisition, whose term is reused": `UPDATE station.fence SET holder = 'other'; UPDATE station.lease SET holder = 'other'`,
		"everything":                            `TRUNCATE station.fence, station.lease, station.kv`,
	} {
		t.Run(name, func(t *testing.T) {
			url := pgtest.Database(t)
			db := connect(t, url)
			must(t, put(db, "a", "1"))
			must(t, db.Renew(t.Context()))
			must(t, db.View(func(kv.Reader) error { return nil })) // a new connection would be rejected instead
			pgtest.Exec(t, url, rollback)
			wantError(t, db.Renew(t.Context()), errs.Fenced, "earlier state")
			wantError(t, put(db, "b", "1"), errs.Fenced, "earlier state")
			wantError(t, db.View(func(kv.Reader) error { return nil }), errs.Fenced, "earlier state")
			wantStored(t, url, "b", "")
		})
	}
}

// join acquires a lease next to the existing ones.
func join(t *testing.T, url string, station id.Station) kv.SharedDB {
	t.Helper()
	db := unleased(t, url, "timeout", "5m")
	_, err := db.Acquire(t.Context(), "", storage.Claim{Holder: string(station), Station: station})
	must(t, err)
	return db
}

// TestCommitDelayedAcrossTakeover holds back a transaction until another station has taken over and written the same row. The server has
// seen nothing of the transaction before, so only the fence can stop it.
func TestCommitDelayedAcrossTakeover(t *testing.T) {
	t.Parallel()
	url := pgtest.Database(t)
	err := connect(t, url).Update(func(w kv.Writer) error {
		must(t, put(connect(t, url), "a", "new"))
		return w.Put([]byte("a"), []byte("late"))
	})
	wantStored(t, url, "a", "new")
	wantError(t, err, errs.Fenced, "taken over")
}

func TestRevokeSparesOtherWriters(t *testing.T) {
	t.Parallel()
	url := pgtest.Database(t)
	join(t, url, "dead")
	healthy := join(t, url, "healthy")
	must(t, healthy.Update(func(w kv.Writer) error {
		_, err := w.Get([]byte("a")) // locks the fence
		must(t, err)
		roster, err := healthy.Roster(t.Context())
		must(t, err)
		must(t, healthy.Revoke(t.Context(), roster.Leases[0]))
		return w.Put([]byte("a"), []byte("1"))
	}))
	must(t, healthy.Release(t.Context()))
	if n := pgtest.Query[int](t, url, `SELECT count(*) FROM station.lease FULL JOIN station.fence USING (epoch)`); n != 0 {
		t.Errorf("%d leases have left rows behind", n)
	}
}

func TestShardHasOneOwner(t *testing.T) {
	t.Parallel()
	url := pgtest.Database(t)
	stations := []kv.SharedDB{join(t, url, "a"), join(t, url, "b"), join(t, url, "c")}
	for round := range 50 {
		var share storage.Share
		share.Shards.Add(round)
		var owners atomic.Int64
		var all sync.WaitGroup
		for _, db := range stations {
			all.Go(func() {
				if db.Own(t.Context(), share) == nil {
					owners.Add(1)
				}
			})
		}
		all.Wait()
		if owners.Load() != 1 {
			t.Fatalf("shard %d has %d owners", round, owners.Load())
		}
	}
}

func TestLeaseEndsWithItsServer(t *testing.T) {
	t.Parallel()
	url := pgtest.Database(t)
	db := connect(t, url)
	pgtest.Exec(t, url, `UPDATE station.lease SET server = server - interval '1 second'`)
	wantError(t, db.Renew(t.Context()), errs.Fenced, "restarted")
}

// resume opens a database with the given data folder, and tries to acquire a lease for a new station.
func resume(t *testing.T, dir, url string) (*database, error) {
	t.Helper()
	db, err := open(dir, values(t, url, "timeout", "5m"), nil)
	must(t, err)
	t.Cleanup(func() { _ = db.Close() })
	_, err = db.Acquire(t.Context(), "", storage.Claim{Holder: rand.Text(), Station: id.Station(rand.Text())})
	return db, err
}

func TestServerThatIsBehind(t *testing.T) {
	t.Parallel()
	for name, rollback := range map[string]string{
		"the last write":      `UPDATE station.term SET writes = writes - 1`,
		"the term":            `DELETE FROM station.term WHERE holder <> 'unaware'`,
		"another holder":      `UPDATE station.term SET holder = 'other' WHERE holder <> 'unaware'`,
		"a schema from 0.1.0": `DROP TABLE station.term, station.loss, station.ahead`,
	} {
		t.Run(name, func(t *testing.T) {
			dir, url := t.TempDir(), pgtest.Database(t)
			db, err := resume(t, dir, url)
			must(t, err)
			must(t, put(db, "a", "1"))
			must(t, db.Release(t.Context()))
			unaware := join(t, url, "unaware")
			must(t, put(unaware, "b", "1"))
			pgtest.Exec(t, url, rollback)

			db, err = resume(t, dir, url)
			wantError(t, err, errs.Unavailable, "earlier state")
			wantError(t, put(unaware, "b", "2"), errs.Fenced, "earlier state")
			_, err = resume(t, t.TempDir(), url)
			wantError(t, err, errs.Unavailable, "earlier state")
			for _, want := range []int{1, 0} {
				if n, err := db.AcceptLosses(t.Context(), ""); n != want || err != nil {
					t.Fatalf("AcceptLosses = %d, %v; want %d", n, err, want)
				}
			}
			_, err = resume(t, dir, url)
			must(t, err)
		})
	}
}

// TestOtherDatabaseIsNotMarked checks that a wrong URL cannot stop the stations of an unrelated database.
func TestOtherDatabaseIsNotMarked(t *testing.T) {
	t.Parallel()
	dir, other := t.TempDir(), pgtest.Database(t)
	owner := join(t, other, "owner")
	pgtest.Exec(t, other, `DROP TABLE station.term, station.loss, station.ahead`) // as in version 0.1.0
	_, err := resume(t, dir, pgtest.Database(t))
	must(t, err)
	_, err = resume(t, dir, other)
	must(t, err)
	must(t, put(owner, "a", "1"))
}

// TestLeaseRevokedByOlderRelease checks that a rolling upgrade causes no loss, although version 0.1.0 does not record the end of a term.
func TestLeaseRevokedByOlderRelease(t *testing.T) {
	t.Parallel()
	dir, url := t.TempDir(), pgtest.Database(t)
	db, err := resume(t, dir, url)
	must(t, err)
	must(t, put(db, "a", "1"))
	pgtest.Exec(t, url, `DELETE FROM station.lease; DELETE FROM station.fence`)
	_, err = resume(t, dir, url)
	must(t, err)
}

// TestLastAcceptedLossCounts restores one copy twice. The second confirmation also covers a station that gave only the first.
func TestLastAcceptedLossCounts(t *testing.T) {
	t.Parallel()
	dirs, url := []string{t.TempDir(), t.TempDir()}, pgtest.Database(t)
	for _, dir := range dirs {
		_, err := resume(t, dir, url)
		must(t, err)
	}
	for _, dir := range dirs {
		pgtest.Exec(t, url, `TRUNCATE station.term, station.loss`)
		db, err := resume(t, dir, url)
		wantError(t, err, errs.Unavailable, "earlier state")
		_, err = db.AcceptLosses(t.Context(), "")
		must(t, err)
		_, err = resume(t, dir, url)
		must(t, err)
	}
	_, err := resume(t, dirs[0], url)
	must(t, err)
}

func TestEmptyServerIsSkipped(t *testing.T) {
	t.Parallel()
	current := pgtest.New(t, "fsync = off")
	dir, url := t.TempDir(), current.Database(t)
	empty := current.Copy(t, 0)
	empty.Start(t)
	_, err := resume(t, dir, url)
	must(t, err)
	db, err := resume(t, dir, strings.Replace(url, current.Address(), empty.Address()+","+current.Address(), 1))
	must(t, err)
	must(t, put(db, "a", "1"))
	wantStored(t, url, "a", "1")
}

func TestLossIsAcceptedForOneServer(t *testing.T) {
	t.Parallel()
	current := pgtest.New(t, "fsync = off")
	dir, url := t.TempDir(), current.Database(t)
	join(t, url, "founder")
	first, second := current.Copy(t, 0), current.Copy(t, 0)
	first.Start(t)
	second.Start(t)
	_, err := resume(t, dir, url)
	must(t, err)
	db, err := resume(t, dir, strings.Replace(url, current.Address(), first.Address()+","+second.Address()+","+current.Address(), 1))
	must(t, err)
	if n, err := db.AcceptLosses(t.Context(), ""); n != 0 || err != nil {
		t.Fatalf("with a current server, AcceptLosses = %d, %v; want 0", n, err)
	}
	current.Kill(t)
	_, err = db.AcceptLosses(t.Context(), "")
	wantError(t, err, errs.Conflict, "2 PostgreSQL servers")
	first.Kill(t)
	if n, err := db.AcceptLosses(t.Context(), ""); n != 1 || err != nil {
		t.Fatalf("AcceptLosses = %d, %v; want 1", n, err)
	}
}
