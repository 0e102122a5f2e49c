package storagepostgres

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

// The lease and the fence are two tables with one row each. Every write transaction locks the fence. Renewals lock only the lease, so they
// never wait for a write. Each transaction on the lease is sent as a single batch, so a station cannot freeze while holding the lock on the
// lease.

// fencingToken identifies the epoch in which this process holds the lease, and counts the writes made during that epoch.
type fencingToken struct {
	epoch  uint64
	holder string // a database that has lost data may assign the same epoch twice
	writes uint64 // acknowledged write transactions; the database has lost data if its own count is lower
}

// leaseStatements holds the SQL for the lease and the fence.
type leaseStatements struct {
	create []string

	read, claim, renew, release             string
	evict, moveFence, checkFence, passFence string
}

// leaseLost appears in the error that mustMatch raises.
const leaseLost = "this station does not hold the lease"

// mustMatch wraps a statement so that it fails unless it returns one row. The server must raise the error because COMMIT may be in the same
// batch and would run before the client could check the result. Plain SQL has no statement for raising an error, so the wrapper uses an
// invalid cast.
func mustMatch(statement string) string {
	return `WITH matched AS (` + statement + `)
		SELECT (CASE WHEN count(*) = 1 THEN '1' ELSE '` + leaseLost + `' END)::int FROM matched`
}

func newLeaseStatements(lease, fence string) leaseStatements {
	const matchesToken = `id = 1 AND epoch = $1 AND holder = $2 AND writes >= $3`
	return leaseStatements{
		create: []string{
			`CREATE TABLE ` + lease + ` (id int PRIMARY KEY, epoch bigint NOT NULL, renewals bigint NOT NULL,
				holder text NOT NULL, station text NOT NULL, duration_ns bigint NOT NULL)`,
			`INSERT INTO ` + lease + ` VALUES (1, 0, 0, '', '', 0)`,
			`CREATE TABLE ` + fence + ` (id int PRIMARY KEY, epoch bigint NOT NULL, holder text NOT NULL, writes bigint NOT NULL)`,
			`INSERT INTO ` + fence + ` VALUES (1, 0, '', 0)`,
		},
		read: `SELECT epoch, renewals, holder, station, duration_ns FROM ` + lease + ` WHERE id = 1`,
		claim: mustMatch(`UPDATE ` + lease + ` SET epoch = epoch + 1, renewals = 0, holder = $4, station = $5, duration_ns = $6
			WHERE id = 1 AND epoch = $1 AND renewals = $2 AND holder = $3 RETURNING 1`),
		// A role may terminate only its own sessions. Sessions of other roles end after idle_in_transaction_session_timeout.
		evict: `SELECT pg_terminate_backend(pid) FROM pg_locks JOIN pg_stat_activity USING (pid)
			WHERE relation = $1::text::regclass AND mode = 'RowExclusiveLock' AND datname = current_database() AND usename = current_user`,
		moveFence:  `UPDATE ` + fence + ` SET epoch = $1, holder = $2, writes = 0 WHERE id = 1`,
		checkFence: mustMatch(`SELECT FROM ` + fence + ` WHERE ` + matchesToken),
		passFence:  mustMatch(`UPDATE ` + fence + ` SET writes = $3::bigint + 1 WHERE ` + matchesToken + ` RETURNING 1`),
		renew: mustMatch(`UPDATE ` + lease + ` SET renewals = renewals + 1
			WHERE id = 1 AND epoch = $1 AND holder = $2 AND (SELECT writes FROM ` + fence + ` WHERE id = 1) >= $3 RETURNING 1`),
		release: `UPDATE ` + lease + ` SET holder = '', station = '', duration_ns = 0 WHERE id = 1 AND epoch = $1 AND holder = $2`,
	}
}

func errLeaseLost() error {
	return errs.New(errs.StaleEpoch, "", "Another station has taken over, or the PostgreSQL database has reverted to an earlier state.")
}

// Lease implements storage.Leaser. If the tables do not exist yet, it returns a lease that has never been acquired.
func (d *database) Lease(ctx context.Context) (l storage.Lease, err error) {
	var nanoseconds int64
	err = d.readUnfenced(ctx, func(row pgx.Row) error {
		return row.Scan(&l.Epoch, &l.Renewals, &l.Holder, &l.Station, &nanoseconds)
	}, d.leaseSQL.read)
	l.Duration = time.Duration(nanoseconds)
	return l, err
}

// Peek implements kv.SharedDB.
func (d *database) Peek(ctx context.Context, key []byte) (value []byte, err error) {
	err = d.readUnfenced(ctx, func(row pgx.Row) error {
		if err := row.Scan(&value); !errors.Is(err, pgx.ErrNoRows) {
			return err
		}
		return nil
	}, d.sql.get, key)
	return value, err
}

// readUnfenced reads one row without checking the lease. It reads nothing if the tables do not exist yet.
func (d *database) readUnfenced(ctx context.Context, scan func(pgx.Row) error, query string, args ...any) error {
	t, err := d.begin(ctx, d.leases, beginRead)
	if err != nil {
		return blameSettings(err)
	}
	defer t.end()
	t.batch.Queue(readSettings)
	t.batch.Queue(query, args...).QueryRow(scan)
	t.batch.Queue(`COMMIT`)
	if err := t.roundTrip(); err != nil && sqlState(err) != undefinedTable {
		return blameSettings(unavailable(err))
	}
	return nil
}

// Acquire implements storage.Leaser. It creates the tables when it starts the first epoch. Acquire updates the fence row, which every write
// transaction also locks. Once Acquire holds that lock, any write by the previous holder either has already been committed or never will
// be.
func (d *database) Acquire(ctx context.Context, seen storage.Lease, c storage.Claim) error {
	if seen.Epoch == 0 {
		if err := d.createTables(ctx); err != nil {
			return blameSettings(err)
		}
	}
	next := fencingToken{epoch: seen.Epoch + 1, holder: c.Holder}
	err := d.changeLease(ctx, func(b *pgx.Batch) {
		b.Queue(d.leaseSQL.claim, seen.Epoch, seen.Renewals, seen.Holder, c.Holder, string(c.Station), c.Duration.Nanoseconds())
		b.Queue(d.leaseSQL.evict, d.table("fence"))
		b.Queue(d.leaseSQL.moveFence, next.epoch, next.holder)
	})
	if errs.Is(err, errs.StaleEpoch) {
		return errs.New(errs.Conflict, "", "The lease has changed.")
	}
	if err == nil {
		d.token.Store(&next)
	}
	return err
}

// Renew implements storage.Leaser.
func (d *database) Renew(ctx context.Context) error {
	g := d.token.Load()
	if g == nil {
		return errLeaseLost()
	}
	return d.changeLease(ctx, func(b *pgx.Batch) { b.Queue(d.leaseSQL.renew, g.epoch, g.holder, g.writes) })
}

// Release implements storage.Leaser.
func (d *database) Release(ctx context.Context) error {
	g := d.token.Swap(nil)
	if g == nil {
		return nil
	}
	return d.changeLease(ctx, func(b *pgx.Batch) { b.Queue(d.leaseSQL.release, g.epoch, g.holder) })
}

// changeLease runs and commits the statements that the queue function adds to the batch. The commit has the same durability requirements as
// a data write, so the lease cannot be renewed on a primary that has lost its synchronous replica.
func (d *database) changeLease(ctx context.Context, queue func(*pgx.Batch)) error {
	t, err := d.beginWrite(ctx, d.leases)
	if err != nil {
		return err
	}
	defer t.end()
	queue(t.batch)
	return t.commit()
}
