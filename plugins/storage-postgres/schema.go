package storagepostgres

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"
)

// addedTables lists the tables that version 0.1.0 lacks. Version 0.2.0 has the first two, but without primary keys, which a table needs
// to be updated under a publication. Among rows with the same key, an upgrade keeps the first in the given order.
var addedTables = []struct{ name, columns, key, order string }{
	{"term", `epoch bigint NOT NULL, holder text NOT NULL, writes bigint`, `epoch, holder`, `writes DESC`},
	{"loss", `generation bigint NOT NULL, accepted bool NOT NULL DEFAULT false`, `generation`, `accepted`},
	{"ahead", `holder text, station text, expires timestamptz NOT NULL, renewals jsonb, deadline timestamptz NOT NULL,
		saw_renewal bool NOT NULL DEFAULT false`, `holder, station`, `expires DESC`},
}

// createAdded returns the statements that create addedTables, in the same order.
func (d *database) createAdded() (statements []string) {
	for _, t := range addedTables {
		statements = append(statements, `CREATE TABLE IF NOT EXISTS `+d.table(t.name)+` (`+t.columns+`, PRIMARY KEY (`+t.key+`))`)
	}
	return statements
}

// upgrade adds the missing tables and primary keys. keyed names the tables that have a primary key. Each table has its own transaction,
// which cannot deadlock with a running station and may be repeated by another starting one.
func (d *database) upgrade(ctx context.Context, c *pgconn.PgConn, keyed []string) error {
	if !slices.Contains(keyed, "roster") { // a dump is being restored, and adds the keys last
		return nil
	}
	for i, t := range addedTables {
		if slices.Contains(keyed, t.name) {
			continue
		}
		table := d.table(t.name)
		var batch pgconn.Batch
		batch.ExecParams(lockName, texts(d.table("loss")), nil, nil, nil) // version 0.2.0 uses this name too
		for _, statement := range []string{
			commitLocally,
			`SELECT set_config('lock_timeout', '500ms', true)`, // renewals queue behind this transaction while it waits, as for pg_dump
			d.createAdded()[i],
			`ALTER TABLE ` + table + ` REPLICA IDENTITY FULL`, // a publication would reject the DELETE otherwise
			`DELETE FROM ` + table + ` WHERE ctid IN (SELECT ctid FROM (
				SELECT ctid, row_number() OVER (PARTITION BY ` + t.key + ` ORDER BY ` + t.order + `) FROM ` + table + `
			) AS numbered WHERE row_number > 1)`,
			`ALTER TABLE ` + table + ` DROP CONSTRAINT IF EXISTS ` + t.name + `_pkey,
				ADD PRIMARY KEY (` + t.key + `), REPLICA IDENTITY DEFAULT`,
		} {
			batch.ExecParams(statement, nil, nil, nil, nil)
		}
		if _, err := c.ExecBatch(ctx, &batch).ReadAll(); err != nil {
			return err
		}
	}
	return nil
}
