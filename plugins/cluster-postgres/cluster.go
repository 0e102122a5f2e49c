// Package clusterpostgres keeps a cluster's registry in the PostgreSQL database that its stations share. The database orders the changes,
// so the stations do not vote. DESIGN.md in this directory explains the design.
package clusterpostgres

import (
	"context"
	"encoding/json"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	storagepostgres "github.com/dbbasic/station/plugins/storage-postgres"
	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/plugin"
)

// watchInterval is how often Watch polls. LISTEN would not work through a transaction pooler.
const watchInterval = 100 * time.Millisecond

// Cluster implements cluster.Cluster.
type Cluster struct {
	info    plugin.Info
	db      *storagepostgres.Client
	id      atomic.Pointer[string] // nil before Open
	problem atomic.Pointer[string] // why the last poll failed, or nil
	changed chan struct{}          // makes Watch poll early
}

var _ cluster.Cluster = (*Cluster)(nil)

// New returns the plugin. It takes the same options as the storage plugin.
func New(version string) *Cluster {
	info := storagepostgres.New(nil, version).Info()
	info.Kind = plugin.Cluster
	return &Cluster{info: info, changed: make(chan struct{}, 1)}
}

// Info implements plugin.Plugin.
func (c *Cluster) Info() plugin.Info { return c.info }

// Configure implements plugin.Plugin. It does not connect.
func (c *Cluster) Configure(_ context.Context, config plugin.Config) error {
	v, err := c.info.Options.Parse(config.Options)
	if err == nil {
		c.db, err = storagepostgres.NewClient(config.DataDir, v)
	}
	return err
}

// Health implements plugin.Plugin. It does not access the database.
func (c *Cluster) Health(context.Context) plugin.Health {
	if p := c.problem.Load(); p != nil {
		return plugin.Health{Problem: *p}
	}
	return plugin.Health{OK: true}
}

// Metrics implements plugin.Plugin.
func (c *Cluster) Metrics(context.Context) []plugin.Metric { return nil }

// Close implements plugin.Plugin.
func (c *Cluster) Close(context.Context) error {
	if c.db == nil {
		return nil
	}
	return c.db.Close()
}

// Open implements cluster.Voters. If o.Bootstrap is set, it creates the tables unless they exist.
func (c *Cluster) Open(ctx context.Context, o cluster.Open) error {
	if o.Bootstrap {
		registry, changes := c.db.Table("registry"), c.db.Table("changes")
		err := c.db.Create(ctx, "registry",
			`CREATE TABLE `+registry+` (key text PRIMARY KEY, revision bigint NOT NULL, value bytea NOT NULL)`,
			`CREATE INDEX ON `+registry+` (revision)`,
			`CREATE TABLE `+changes+` (id text PRIMARY KEY, applied bool NOT NULL, revision bigint NOT NULL)`,
			`CREATE INDEX ON `+changes+` (revision)`)
		if err != nil {
			return err
		}
	}
	c.id.Store(&o.ID)
	return nil
}

// Status implements cluster.Voters. Each station submits its own changes, so it reports itself as the leader to follow.
func (c *Cluster) Status(context.Context) (cluster.Status, error) {
	if self := c.id.Load(); self != nil {
		return cluster.Status{Leader: *self, Follows: true}, nil
	}
	return cluster.Status{}, nil
}

// SetMember implements cluster.Voters. It always fails.
func (c *Cluster) SetMember(context.Context, cluster.Member) error {
	return errs.New(errs.Invalid, "", "A PostgreSQL cluster has no votes.")
}

// keptRevisions is the number of revisions for which the outcome of a change is kept, so that a retry does not apply it again.
const keptRevisions = 10_000

// Change implements cluster.Store.
func (c *Cluster) Change(ctx context.Context, change cluster.Change) (done cluster.Changed, err error) {
	if c.id.Load() == nil {
		return done, errs.New(errs.Unavailable, "", "The cluster plugin has not been opened yet.")
	}
	if _, err := change.Encode(); err != nil {
		return done, err
	}
	defer c.wake()
	registry, changes := c.db.Table("registry"), c.db.Table("changes")
	newest := `(SELECT coalesce(max(revision), 0) FROM ` + registry + `)`
	scan := func(row pgx.Row) error { return row.Scan(&done.Applied, &done.Revision) }
	if len(change.If)+len(change.Put) == 0 { // each station sends such a change before it renews its lease
		err = c.db.Read(ctx, func(b *pgx.Batch) { b.Queue(`SELECT true, ` + newest).QueryRow(scan) })
		if err == nil && !done.Applied {
			err = errs.New(errs.Unavailable, "", "The database no longer contains the registry.")
		}
		return done, err
	}
	var ifKeys, keys []string
	var revisions []uint64
	var values [][]byte
	for key, revision := range change.If {
		ifKeys, revisions = append(ifKeys, key), append(revisions, revision)
	}
	for key, value := range change.Put {
		text, _ := json.Marshal(value) // Encode has validated it
		keys, values = append(keys, key), append(values, text)
	}
	err = c.db.Write(ctx, registry, func(b *pgx.Batch) {
		b.Queue(`WITH test AS (
				SELECT NOT EXISTS (SELECT FROM unnest($2::text[], $3::bigint[]) AS want(key, revision)
					WHERE want.revision <> coalesce((SELECT revision FROM `+registry+` r WHERE r.key = want.key), 0)) AS ok),
			outcome AS (
				INSERT INTO `+changes+` SELECT $1, ok, `+newest+` + (ok AND $4::text[] IS NOT NULL)::int FROM test
				ON CONFLICT DO NOTHING RETURNING applied, revision)
			INSERT INTO `+registry+` SELECT key, revision, value FROM outcome, unnest($4::text[], $5::bytea[]) AS put(key, value)
			WHERE applied ON CONFLICT (key) DO UPDATE SET revision = excluded.revision, value = excluded.value`,
			change.ID, ifKeys, revisions, keys, values)
		b.Queue(`SELECT applied, revision FROM `+changes+` WHERE id = $1`, change.ID).QueryRow(scan)
		b.Queue(`DELETE FROM `+changes+` WHERE revision < `+newest+` - $1`, keptRevisions)
	})
	return done, err
}

func (c *Cluster) wake() {
	select {
	case c.changed <- struct{}{}:
	default:
	}
}

// Watch implements cluster.Store.
func (c *Cluster) Watch(ctx context.Context, after uint64) (cluster.Delta, error) {
	for {
		delta, err := c.since(context.WithoutCancel(ctx), after) // canceling a query would close all connections
		if err != nil {
			c.problem.Store(new(errs.From(err).Text()))
		} else {
			c.problem.Store(nil)
		}
		if err == nil && delta.Revision > after {
			return delta, nil
		}
		select {
		case <-ctx.Done():
			return cluster.Delta{}, ctx.Err()
		case <-c.changed:
		case <-time.After(watchInterval):
		}
	}
}

// since returns the keys that have changed after a revision. The result's Revision is 0 if there are none.
func (c *Cluster) since(ctx context.Context, after uint64) (cluster.Delta, error) {
	delta := cluster.Delta{Items: map[string]cluster.Item{}}
	err := c.db.Read(ctx, func(b *pgx.Batch) {
		b.Queue(`SELECT key, revision, value FROM `+c.db.Table("registry")+` WHERE revision > $1`, after).Query(func(rows pgx.Rows) error {
			var key string
			var item cluster.Item
			_, err := pgx.ForEachRow(rows, []any{&key, &item.Revision, (*[]byte)(&item.Value)}, func() error {
				delta.Items[key], delta.Revision = item, max(delta.Revision, item.Revision)
				return nil
			})
			return err
		})
	})
	return delta, err
}
