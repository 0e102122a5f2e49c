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

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// This file detects a server that lacks confirmed writes. See "Lost writes" in DESIGN.md.

// progress identifies the last write that the database has confirmed to this station. It is zero until the station's first term.
type progress struct {
	fencingToken
	database   string // storage.Roster.Database
	generation uint64 // how many losses had been accepted when the term began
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
		_, err = fmt.Fscanf(bytes.NewReader(text), progressFormat, &p.writes, &p.epoch, &p.generation, &p.database, &p.holder)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, errs.New(errs.Invalid, "", "The file %s cannot be read: %v. Without it, the station cannot tell whether the "+
			"database has lost data. Repair the file, or delete it.", filepath.Join(dir, progressName), err)
	}
	return p, nil
}

// startProgress durably records the start of a term.
func (d *database) startProgress(p *progress) (err error) {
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
	line := fmt.Sprintf(progressFormat, p.writes, p.epoch, p.generation, p.database, p.holder)
	_, err := d.progressFile.WriteAt(fmt.Appendf(nil, "%-*s\n", progressSize-1, line), 0)
	return err
}

// lossStatements holds the SQL for the table loss, which has a row for each generation. A server with an open row is marked as behind.
type lossStatements struct {
	create []string

	generation, unmarked, identify, mark, read, accept string
}

func newLossStatements(table func(string) string) lossStatements {
	loss, ended := table("loss"), table("ended")
	generation := `(SELECT coalesce(max(generation), 0) FROM ` + loss + ` WHERE accepted)`
	return lossStatements{
		create: []string{
			`CREATE TABLE IF NOT EXISTS ` + ended + ` (epoch bigint NOT NULL, holder text NOT NULL, writes bigint NOT NULL)`,
			`CREATE TABLE IF NOT EXISTS ` + loss + ` (generation bigint PRIMARY KEY,
				found timestamptz NOT NULL DEFAULT now(), accepted bool NOT NULL DEFAULT false)`,
		},
		generation: generation,
		unmarked:   `NOT EXISTS (SELECT FROM ` + loss + ` WHERE NOT accepted)`,
		identify:   `SELECT id, to_regclass($1) IS NULL FROM ` + table("roster"),
		mark: `INSERT INTO ` + loss + ` SELECT $1::bigint + 1 WHERE $1 > ` + generation + ` OR $1 = ` + generation + `
			AND NOT EXISTS (SELECT FROM (TABLE ` + table("fence") + ` UNION ALL TABLE ` + ended + `) AS terms
				WHERE epoch = $2 AND holder = $3 AND writes >= $4)
			ON CONFLICT DO NOTHING`,
		read:   `SELECT found FROM ` + loss + ` WHERE NOT accepted ORDER BY found LIMIT 1`,
		accept: `UPDATE ` + loss + ` SET accepted = true WHERE NOT accepted`,
	}
}

// behindError rejects a connection to a server that is marked as behind.
type behindError struct {
	found string // when it was marked, which tells the servers apart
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
	if sqlState(result.Err) == undefinedTable || result.Err == nil && len(result.Rows) == 0 {
		return nil // the database is empty
	}
	if result.Err != nil {
		return result.Err
	}
	database, isOld := string(result.Rows[0][0]), string(result.Rows[0][1]) == "t"
	var batch pgconn.Batch // one transaction
	queue := func(sql string, args ...string) { batch.ExecParams(sql, texts(args...), nil, nil, nil) }
	queue(`SELECT set_config('synchronous_commit', 'local', true)`) // a former primary has no replica to wait for
	// The schema of version 0.1.0 lacks these tables.
	if isOld {
		queue(lockName, d.table("loss"))
		for _, statement := range d.lossSQL.create {
			queue(statement)
		}
	}
	if p := d.progress.Load(); p.database == database {
		number := func(n uint64) string { return strconv.FormatUint(n, 10) }
		queue(d.lossSQL.mark, number(p.generation), number(p.epoch), p.holder, number(p.writes))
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
