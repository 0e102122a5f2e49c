//go:build external

package clusterpostgres

import (
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/dbbasic/station/plugins/storage-postgres/pgtest"
	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/cluster/clustertest"
	"github.com/dbbasic/station/sdk/plugin"
)

// newAt returns a plugin whose url option has a default, because the suite sets no options.
func newAt(url string) *Cluster {
	c := New("test")
	c.info.Options[0] = plugin.Option{Name: "url", Type: plugin.String, Default: url, Doc: "The test's database."}
	return c
}

func TestClusterContractOnPostgres(t *testing.T) {
	url := pgtest.Database(t)
	clustertest.Test(t, func(*testing.T) cluster.Cluster { return newAt(url) })
}

// TestStationsShareTheRegistry races conditional changes from several plugins, and checks that old outcomes are pruned.
func TestStationsShareTheRegistry(t *testing.T) {
	url, ctx := pgtest.Database(t), t.Context()
	stations := []*Cluster{newAt(url), newAt(url), newAt(url)}
	for _, c := range stations {
		if err := errors.Join(c.Configure(ctx, plugin.Config{}), c.Open(ctx, cluster.Open{Bootstrap: true})); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close(ctx) })
	}
	race := func(revision uint64) {
		var applied atomic.Int64
		var all sync.WaitGroup
		for i, c := range stations {
			all.Go(func() {
				done, err := c.Change(ctx, cluster.Change{
					ID: fmt.Sprint(revision, i), If: map[string]uint64{"k": revision}, Put: map[string]json.RawMessage{"k": []byte("1")},
				})
				if err == nil && done.Applied {
					applied.Add(1)
				}
			})
		}
		all.Wait()
		if applied.Load() != 1 {
			t.Fatalf("%d changes were applied to revision %d", applied.Load(), revision)
		}
	}
	for revision := range uint64(30) {
		race(revision)
	}
	pgtest.Exec(t, url, fmt.Sprint(`UPDATE station.registry SET revision = `, 2*keptRevisions))
	race(2 * keptRevisions)
	if n := pgtest.Query[int](t, url, `SELECT count(*) FROM station.changes`); n != len(stations) {
		t.Errorf("%d outcomes are kept, want %d", n, len(stations))
	}
}
