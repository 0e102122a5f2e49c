package storagepostgres

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// This file detects a server that lacks confirmed writes. See "Lost writes" in DESIGN.md.

// progress identifies the last write that the database has confirmed to this station. It is zero until the station's first term.
type progress struct {
	fencingToken
	database string // storage.Roster.Database
	lastLoss uint64 // identifies the last loss that had been accepted when the term began
}

// The file has a fixed layout and is overwritten in place, so it needs no free space and stays readable while it changes.
const (
	progressName   = "database-progress"
	progressFormat = "%020d %020d %020d %q %q"
	progressSize   = 256
)

func readProgress(dir string) (*progress, error) {
	p := &progress{}
	text, err := os.ReadFile(filepath.Join(dir, progressName))
	if err == nil && len(text) > 0 {
		_, err = fmt.Fscanf(bytes.NewReader(text), progressFormat, &p.writes, &p.term, &p.lastLoss, &p.database, &p.holder)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, errs.New(errs.Invalid, "", "The file %s cannot be read: %v. Without it, the station cannot tell whether the "+
			"database has lost data. Repair the file, or delete it.", filepath.Join(dir, progressName), err)
	}
	return p, nil
}

// syncProgress records p durably.
func (d *database) syncProgress(p *progress) (err error) {
	if d.progressFile != nil {
		_ = d.progressFile.Close() // it is written again below, and the operator may have deleted it
	}
	err = os.MkdirAll(d.dir, 0o700)
	if err == nil {
		d.progressFile, err = os.OpenFile(filepath.Join(d.dir, progressName), os.O_WRONLY|os.O_CREATE, 0o600)
	}
	if err == nil {
		err = d.saveProgress(p)
	}
	if err == nil {
		err = d.progressFile.Sync()
	}
	if err != nil {
		return errs.New(errs.Invalid, "", "The station cannot keep the database's progress in the data folder: %v.", err)
	}
	return nil
}

// saveProgress records p without waiting for the disk. After a power failure, the station may only know less than it did.
func (d *database) saveProgress(p *progress) error {
	d.progress.Store(p)
	line := fmt.Sprintf(progressFormat, p.writes, p.term, p.lastLoss, p.database, p.holder)
	_, err := d.progressFile.WriteAt(fmt.Appendf(nil, "%-*s\n", progressSize-1, line), 0)
	return err
}

// lossStatements holds the SQL for the tables loss and ahead. A server with a loss that is not accepted is marked as behind.
type lossStatements struct {
	lastLoss, unmarked, undisputed, identify, abandon, watch, mark, read, accept string
}

func newLossStatements(table func(string) string) lossStatements {
	loss, ahead := table("loss"), table("ahead")
	lastLoss := `(SELECT coalesce(max(generation), 0) FROM ` + loss + ` WHERE accepted)`
	unmarked := `NOT EXISTS (SELECT FROM ` + loss + ` WHERE NOT accepted)`
	// A term has no count if a station of version 0.1.0 has ended it.
	newlyBehind := unmarked + ` AND ($1 > ` + lastLoss + ` OR $1 = ` + lastLoss + ` AND NOT EXISTS (
		SELECT FROM ` + table("term") + ` t LEFT JOIN ` + table("fence") + ` f USING (epoch, holder)
		WHERE epoch = $2 AND holder = $3 AND coalesce(f.writes, t.writes, $4) >= $4))`
	renewable := table("lease") + ` l WHERE server = pg_postmaster_start_time()`
	return lossStatements{
		lastLoss:   lastLoss,
		unmarked:   unmarked,
		undisputed: `NOT EXISTS (SELECT FROM ` + ahead + ` WHERE NOT saw_renewal AND expires > now())`,
		identify: `SELECT id, array_to_string(ARRAY(SELECT relname FROM pg_class c JOIN pg_index ON indrelid = c.oid AND indisprimary
			JOIN pg_namespace n ON n.oid = relnamespace WHERE nspname = $1), ' ') FROM ` + table("roster"),
		abandon: `DELETE FROM ` + ahead + ` WHERE NOT saw_renewal AND expires <= now()`,
		// The first run records the leases and when the last of them expires. Later runs compare the leases with that record.
		watch: `INSERT INTO ` + ahead + ` AS a (holder, station, expires, renewals, deadline)
			SELECT $3::text, $5::text, now() + $6::interval, renewals, now() + duration * 1.1
			FROM (SELECT jsonb_object_agg(holder, renewals), coalesce(max(duration_ns), 0) / 1e9 * interval '1 second'
				FROM ` + renewable + `) AS leases (renewals, duration)
			WHERE ` + newlyBehind + `
			ON CONFLICT (holder, station) DO UPDATE SET expires = excluded.expires, saw_renewal = a.saw_renewal
				OR EXISTS (SELECT FROM ` + renewable + ` AND l.renewals > coalesce((a.renewals ->> l.holder)::bigint, 0))
			RETURNING saw_renewal`,
		// The time orders the losses of different copies.
		mark: `INSERT INTO ` + loss + ` SELECT greatest($1::bigint + 1, (extract(epoch FROM now()) * 1e6)::bigint) WHERE ` + newlyBehind + `
			AND NOT EXISTS (SELECT FROM ` + ahead + ` WHERE holder = $3 AND station = $5 AND (saw_renewal OR deadline > now()))
			ON CONFLICT DO NOTHING`,
		read: `SELECT generation FROM ` + loss + ` WHERE NOT accepted ORDER BY generation LIMIT 1`,
		accept: `WITH decided AS (DELETE FROM ` + ahead + ` WHERE NOT saw_renewal)
			UPDATE ` + loss + ` SET accepted = true WHERE NOT accepted`,
	}
}

// aheadError rejects a starting station's connection to a server that lacks its progress, but that other stations may be using.
type aheadError struct{ sawRenewal bool }

func (e aheadError) Error() string {
	if e.sawRenewal {
		return "The database lacks changes that this station remembers, and other stations have been serving without them."
	}
	return "The database lacks changes that this station remembers. The station is checking whether other stations are serving."
}

// Starting implements kv.Starter.
func (d *database) Starting(station id.Station) { d.starting.Store(&station) }

// behindError rejects a connection to a server that is marked as behind.
type behindError struct {
	mark string // tells the servers apart
}

func (behindError) Error() string {
	return "PostgreSQL has gone back to an earlier state, as after a restore or a failover, and lacks changes that it had confirmed."
}

// checkServer is the pgconn.ValidateConnectFunc that selects the server. It marks a server that lacks this station's progress, and rejects
// one that any station has marked. pgx then tries the next host.
func (d *database) checkServer(ctx context.Context, c *pgconn.PgConn) error {
	if err := pgconn.ValidateConnectTargetSessionAttrsReadWrite(ctx, c); err != nil {
		return err
	}
	result := c.ExecParams(ctx, d.lossSQL.identify, texts(d.schema), nil, nil, nil).Read()
	if result.Err != nil && sqlState(result.Err) != undefinedTable {
		return result.Err
	}
	p, isEmpty := d.progress.Load(), len(result.Rows) == 0
	if !isEmpty {
		if err := d.upgrade(ctx, c, strings.Fields(string(result.Rows[0][1]))); err != nil {
			return err
		}
	}
	if p.database != "" && (isEmpty || string(result.Rows[0][0]) != p.database) {
		// This returns a pgconn.NotPreferredError for any primary, so pgx uses the server only if no other has the station's database.
		return pgconn.ValidateConnectTargetSessionAttrsPreferStandby(ctx, c)
	}
	if isEmpty {
		return nil
	}
	return d.checkProgress(ctx, c, p)
}

// checkProgress completes checkServer. A starting station marks the server only once the leases there have expired without a renewal.
func (d *database) checkProgress(ctx context.Context, c *pgconn.PgConn, p *progress) error {
	starting := d.starting.Load()
	if starting != nil && p.database != "" {
		_, err := os.Stat(filepath.Join(d.dir, progressName))
		if errors.Is(err, fs.ErrNotExist) { // the operator has deleted it
			d.progress.CompareAndSwap(p, &progress{})
			p = &progress{}
		}
	}
	var batch pgconn.Batch // one transaction
	queue := func(sql string, args ...string) { batch.ExecParams(sql, texts(args...), nil, nil, nil) }
	queue(commitLocally)
	watches := starting != nil && p.database != ""
	number := func(n uint64) string { return strconv.FormatUint(n, 10) }
	args := []string{number(p.lastLoss), number(p.term), p.holder, number(p.writes), ""}
	if watches {
		args[4] = string(*starting)
		queue(d.lossSQL.abandon)
		queue(d.lossSQL.watch, append(args, fmt.Sprint(d.timeout.Milliseconds(), " ms"))...)
	}
	if p.database != "" {
		queue(d.lossSQL.mark, args...)
	}
	queue(d.lossSQL.read)
	results, err := c.ExecBatch(ctx, &batch).ReadAll()
	if err != nil {
		return err
	}
	if rows := results[len(results)-1].Rows; len(rows) > 0 {
		return behindError{string(rows[0][0])}
	}
	if !watches {
		return nil
	}
	if rows := results[len(results)-3].Rows; len(rows) > 0 { // the result of watch
		return aheadError{sawRenewal: string(rows[0][0]) == "t"}
	}
	return nil
}

// recheck runs checkServer on the connection for leases, because a dump may have been restored since that was opened.
func (d *database) recheck(ctx context.Context) error {
	err := d.leases.AcquireFunc(ctx, func(c *pgxpool.Conn) error { return d.checkServer(ctx, c.Conn().PgConn()) })
	if is[behindError](err) || is[aheadError](err) {
		d.eachPool((*pgxpool.Pool).Reset)
	} else if err == nil || is[*pgconn.NotPreferredError](err) { // the caller checks the database's ID
		return nil
	}
	return unavailable(err)
}

// probeInterval is how often a station with several hosts in its URL checks the hosts ahead of its own.
const probeInterval = 5 * time.Second

// probe connects at intervals until ctx ends. That marks a former primary soon after it returns, even if the station's own connections
// stay open.
func (d *database) probe(ctx context.Context, config *pgconn.Config) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(probeInterval):
		}
		if c, err := pgconn.ConnectConfig(ctx, config); err == nil { // the station's own connections report any failure
			_ = c.Close(ctx)
		}
	}
}

func texts(args ...string) (all [][]byte) {
	for _, arg := range args {
		all = append(all, []byte(arg))
	}
	return all
}

// AcceptLosses implements storage.Leaser. It changes nothing while any server is current, because a former primary must stay marked.
func (d *database) AcceptLosses(ctx context.Context, object id.Object) (int, error) {
	if object != "" {
		return 0, nil
	}
	var behind []error // one for each server
	config := d.leases.Config()
	config.ConnConfig.ValidateConnect = func(ctx context.Context, c *pgconn.PgConn) error {
		err := d.checkServer(ctx, c)
		if is[behindError](err) && !slices.Contains(behind, err) {
			behind = append(behind, err)
		}
		return err
	}
	c, err := pgconn.ConnectConfig(ctx, &config.ConnConfig.Config)
	switch {
	case err == nil:
		return 0, c.Close(ctx)
	case len(behind) == 0, is[aheadError](err): // no second server may start while other stations serve
		return 0, unavailable(err)
	case len(behind) > 1:
		return 0, errs.New(errs.Conflict, "", "%d PostgreSQL servers accept writes, and each lacks confirmed changes. "+
			"Stop all except the one to continue with, and accept the loss again.", len(behind))
	}
	config.ConnConfig.ValidateConnect = func(ctx context.Context, c *pgconn.PgConn) error {
		err := d.checkServer(ctx, c)
		if errors.Is(err, behind[0]) {
			return nil
		}
		return errors.Join(err, errLeasesChanged())
	}
	pool, err := newPool(config, 1)
	if err != nil {
		return 0, err
	}
	defer pool.Close()
	if err := d.writeUnfenced(ctx, pool, func(b *pgx.Batch) { b.Queue(d.lossSQL.accept) }); err != nil {
		return 0, err
	}
	return 1, nil
}
