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
	if d.progressFile == nil {
		err = os.MkdirAll(d.dir, 0o700)
		if err == nil {
			d.progressFile, err = os.OpenFile(filepath.Join(d.dir, progressName), os.O_WRONLY|os.O_CREATE, 0o600)
		}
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

// lossStatements holds the SQL for the table loss. A server with a row that is not accepted is marked as behind.
type lossStatements struct {
	create []string

	lastLoss, unmarked, identify, mark, read, accept string
}

func newLossStatements(table func(string) string) lossStatements {
	loss, terms := table("loss"), table("term")
	lastLoss := `(SELECT coalesce(max(generation), 0) FROM ` + loss + ` WHERE accepted)`
	unmarked := `NOT EXISTS (SELECT FROM ` + loss + ` WHERE NOT accepted)`
	return lossStatements{
		create: []string{
			`CREATE TABLE IF NOT EXISTS ` + terms + ` (epoch bigint NOT NULL, holder text NOT NULL, writes bigint)`,
			`CREATE TABLE IF NOT EXISTS ` + loss + ` (generation bigint NOT NULL, accepted bool NOT NULL DEFAULT false)`,
		},
		lastLoss: lastLoss,
		unmarked: unmarked,
		identify: `SELECT id, to_regclass($1) IS NULL FROM ` + table("roster"),
		// A term has no count if a station of version 0.1.0 has ended it. The time orders the losses of different copies.
		mark: `INSERT INTO ` + loss + ` SELECT greatest($1::bigint + 1, (extract(epoch FROM now()) * 1e6)::bigint)
			WHERE ` + unmarked + ` AND ($1 > ` + lastLoss + ` OR $1 = ` + lastLoss + ` AND NOT EXISTS (
				SELECT FROM ` + terms + ` t LEFT JOIN ` + table("fence") + ` f USING (epoch, holder)
				WHERE epoch = $2 AND holder = $3 AND coalesce(f.writes, t.writes, $4) >= $4))`,
		read:   `SELECT generation FROM ` + loss + ` WHERE NOT accepted ORDER BY generation LIMIT 1`,
		accept: `UPDATE ` + loss + ` SET accepted = true WHERE NOT accepted`,
	}
}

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
	result := c.ExecParams(ctx, d.lossSQL.identify, texts(d.table("loss")), nil, nil, nil).Read()
	if result.Err != nil && sqlState(result.Err) != undefinedTable {
		return result.Err
	}
	p, isEmpty := d.progress.Load(), len(result.Rows) == 0
	if p.database != "" && (isEmpty || string(result.Rows[0][0]) != p.database) {
		// This returns a pgconn.NotPreferredError for any primary, so pgx uses the server only if no other has the station's database.
		return pgconn.ValidateConnectTargetSessionAttrsPreferStandby(ctx, c)
	}
	if isEmpty {
		return nil
	}
	return d.checkProgress(ctx, c, p, string(result.Rows[0][1]) == "t")
}

// checkProgress completes checkServer. isOld means that version 0.1.0 wrote the schema.
func (d *database) checkProgress(ctx context.Context, c *pgconn.PgConn, p *progress, isOld bool) error {
	var batch pgconn.Batch // one transaction
	queue := func(sql string, args ...string) { batch.ExecParams(sql, texts(args...), nil, nil, nil) }
	queue(`SELECT set_config('synchronous_commit', 'local', true)`) // a former primary has no replica to wait for
	if isOld {
		queue(lockName, d.table("loss"))
		for _, statement := range d.lossSQL.create {
			queue(statement)
		}
	}
	if p.database != "" {
		number := func(n uint64) string { return strconv.FormatUint(n, 10) }
		queue(d.lossSQL.mark, number(p.lastLoss), number(p.term), p.holder, number(p.writes))
	}
	queue(d.lossSQL.read)
	results, err := c.ExecBatch(ctx, &batch).ReadAll()
	if err != nil {
		return err
	}
	if rows := results[len(results)-1].Rows; len(rows) > 0 {
		return behindError{string(rows[0][0])}
	}
	return nil
}

// recheck runs checkServer on the connection for leases, because a dump may have been restored since that was opened.
func (d *database) recheck(ctx context.Context) error {
	err := d.leases.AcquireFunc(ctx, func(c *pgxpool.Conn) error { return d.checkServer(ctx, c.Conn().PgConn()) })
	if is[behindError](err) {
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
	case len(behind) == 0:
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
