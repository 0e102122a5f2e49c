//go:build external || soak

package backups_test

import (
	"path/filepath"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/plugins/storage-postgres/pgtest"
)

func TestTransfersOnPostgres(t *testing.T) { checkTransfers(t, threeOnPostgres(t), 200, 10) }

func TestCustomerOnPostgres(t *testing.T) { checkCustomer(t, threeOnPostgres(t)) }

func TestTenantMigrationOnPostgres(t *testing.T) {
	t.Parallel()
	checkTenantMigration(t, threeOnPostgres(t, smallUndo))
}

func TestRenameOnPostgres(t *testing.T) {
	t.Parallel()
	checkRenameWithMessages(t, threeOnPostgres(t))
}

func TestLongRequestsOnPostgres(t *testing.T) {
	t.Parallel()
	c := threeOnPostgres(t, allowLoopback)
	p := newProvider(t, c)
	checkRestore(t, p)
	var all []*chat
	for range 30 { // each station is almost certainly the home of some
		all = append(all, p.open(t))
	}
	c.Members[0].Kill()
	for _, a := range all {
		close(a.end)
	}
	interrupted := 0
	for _, a := range all {
		if a.awaitDone("200|interrupted", 1) != "200" {
			interrupted++
		}
	}
	if interrupted == 0 {
		t.Error("no request was interrupted")
	}
}

func threeOnPostgres(t *testing.T, env ...string) *stationtest.Cluster {
	config := stationtest.PostgresFlags(t, pgtest.Database(t))
	c := &stationtest.Cluster{T: t, Client: stationtest.NewClient(t), Env: env, Flags: func(m *stationtest.Member) []string {
		return append([]string{"--station-id", m.ID, "--data", filepath.Join(m.Dir, "data"), "--cluster-listen", m.Address}, config...)
	}}
	for range 3 {
		c.Add(t)
	}
	c.AwaitSeen(t)
	return c
}
