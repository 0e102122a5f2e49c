//go:build external

package storagepostgres

import (
	"sync"
	"testing"

	"github.com/dbbasic/station/plugins/storage-postgres/pgtest"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/kv"
)

// TestStationsStartTogether makes several stations race to create the tables and then to acquire the lease.
func TestStationsStartTogether(t *testing.T) {
	t.Parallel()
	url := pgtest.Database(t)
	results := make([]error, 4)
	var all sync.WaitGroup
	for i := range results {
		db := standby(t, url, "timeout", "5m")
		all.Go(func() {
			if _, results[i] = db.Lease(t.Context()); results[i] == nil {
				results[i] = db.Acquire(t.Context(), storage.Lease{}, storage.Claim{Holder: string(rune('a' + i))})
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

// TestFrozenWriterOfAnotherRole checks that a server-side timeout ends a frozen writer's session if the standby is not allowed to terminate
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
