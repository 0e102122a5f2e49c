package storagepostgres

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/dbbasic/station/sdk/plugin"
)

// Client gives the cluster plugin access to the database, with the storage's options, durability and error messages. It opens up to two
// connections, and is safe for concurrent use.
type Client struct{ d *database }

// NewClient returns a Client for the storage's data folder and the values of its options. It does not connect. The Client uses only a
// server that has the station's latest term.
func NewClient(dir string, v plugin.Values) (*Client, error) {
	d, err := open(dir, v, nil)
	if err != nil {
		return nil, err
	}
	d.progress.Load().writes = 0 // the storage plugin may have been overwriting these digits
	return &Client{d}, nil
}

// Table returns the quoted, schema-qualified name of a table.
func (c *Client) Table(name string) string { return c.d.table(name) }

// Create runs the statements in one transaction, unless the named table exists.
func (c *Client) Create(ctx context.Context, table string, statements ...string) error {
	return c.d.createTables(ctx, table, statements)
}

// Read runs the queries that queue adds, on one snapshot. It reads nothing if a table does not exist.
func (c *Client) Read(ctx context.Context, queue func(*pgx.Batch)) error {
	return c.d.readUnfenced(ctx, queue)
}

// Write durably commits the statements that queue adds, while it holds the named lock. It sends one batch, so a frozen station does not
// keep the lock. Errors: errs.Unavailable if nothing was committed; errs.Unknown.
func (c *Client) Write(ctx context.Context, lock string, queue func(*pgx.Batch)) error {
	return c.d.writeUnfenced(ctx, c.d.writer, func(b *pgx.Batch) {
		b.Queue(lockName, lock)
		queue(b)
	})
}

// Close closes the connections.
func (c *Client) Close() error { return c.d.Close() }
