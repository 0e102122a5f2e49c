//go:build external

package storagepostgres

import (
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
		"the last write":                         `UPDATE station.fence SET writes = writes - 1`,
		"the acquisition, whose epoch is reused": `UPDATE station.fence SET holder = 'other'; UPDATE station.lease SET holder = 'other'`,
		"everything":                             `TRUNCATE station.fence, station.lease, station.kv`,
	} {
		t.Run(name, func(t *testing.T) {
			url := pgtest.Database(t)
			db := connect(t, url)
			must(t, put(db, "a", "1"))
			must(t, db.Renew(t.Context()))
			pgtest.Exec(t, url, rollback)
			wantError(t, db.Renew(t.Context()), errs.StaleEpoch, "earlier state")
			wantError(t, put(db, "b", "1"), errs.StaleEpoch, "earlier state")
			wantError(t, db.View(func(kv.Reader) error { return nil }), errs.StaleEpoch, "earlier state")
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
	wantError(t, err, errs.StaleEpoch, "taken over")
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
	wantError(t, db.Renew(t.Context()), errs.StaleEpoch, "restarted")
}
