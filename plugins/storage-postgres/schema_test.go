//go:build external

package storagepostgres

import (
	"sync"
	"testing"

	"github.com/dbbasic/station/plugins/storage-postgres/pgtest"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestPrimaryKeys starts several stations at once on each version of the schema, under a publication.
func TestPrimaryKeys(t *testing.T) {
	t.Parallel()
	for name, downgrade := range map[string]string{
		"current": `SELECT`,
		"0.1.0":   `DROP TABLE station.term, station.loss, station.ahead`,
		"0.2.0": `DROP TABLE station.ahead; ALTER TABLE station.term DROP CONSTRAINT term_pkey;
			ALTER TABLE station.loss DROP CONSTRAINT loss_pkey;
			INSERT INTO station.term TABLE station.term; INSERT INTO station.loss VALUES (1, true), (1, true)`,
	} {
		t.Run(name, func(t *testing.T) {
			url := pgtest.Database(t)
			running := join(t, url, "running")
			pgtest.Exec(t, url, downgrade, `CREATE PUBLICATION everything FOR ALL TABLES`)
			var all sync.WaitGroup
			for range 4 {
				db := unleased(t, url, "timeout", "5m")
				all.Go(func() {
					_, err := db.Roster(t.Context())
					if err != nil && errs.From(err).Text() != advice["55P03"] { // a station retries after a lock timeout
						t.Error(err)
					}
				})
			}
			all.Wait()
			must(t, join(t, url, "new").Release(t.Context()))
			must(t, put(running, "a", "1"))
			must(t, running.Release(t.Context()))
			keyless := pgtest.Query[[]string](t, url, `SELECT array_agg(relname::text) FROM pg_class c
				WHERE relnamespace = 'station'::regnamespace AND relkind = 'r'
				AND (relreplident <> 'd' OR NOT EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indisprimary))`)
			if len(keyless) > 0 {
				t.Errorf("the tables %v are not identified by a primary key", keyless)
			}
		})
	}
}

func TestUpgradeKeepsTheMark(t *testing.T) {
	t.Parallel()
	url := pgtest.Database(t)
	join(t, url, "old")
	pgtest.Exec(t, url, `ALTER TABLE station.loss DROP CONSTRAINT loss_pkey`,
		`INSERT INTO station.loss VALUES (1, true), (1, false), (1, false)`, `CREATE PUBLICATION everything FOR ALL TABLES`)
	db, err := resume(t, t.TempDir(), url)
	wantError(t, err, errs.Unavailable, "earlier state")
	_, err = db.AcceptLosses(t.Context(), "")
	must(t, err)
	join(t, url, "new")
}

// TestOldDumpUnderOpenConnection checks that a station that waits on an empty database upgrades the schema that appears there.
func TestOldDumpUnderOpenConnection(t *testing.T) {
	t.Parallel()
	url := pgtest.Database(t)
	waiting := unleased(t, url, "timeout", "5m")
	read := func() bool {
		roster, err := waiting.Roster(t.Context())
		must(t, err)
		return roster.Database != ""
	}
	read()
	join(t, url, "old")
	pgtest.Exec(t, url, `DROP TABLE station.ahead`)
	testenv.Until(t, "the station sees the database", read)
}
