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

func threeOnPostgres(t *testing.T) *stationtest.Cluster {
	config := stationtest.PostgresFlags(t, pgtest.Database(t))
	c := &stationtest.Cluster{T: t, Client: stationtest.NewClient(t), Flags: func(m *stationtest.Member) []string {
		return append([]string{"--station-id", m.ID, "--data", filepath.Join(m.Dir, "data"), "--cluster-listen", m.Address}, config...)
	}}
	for range 3 {
		c.Add(t)
	}
	c.AwaitSeen(t)
	return c
}
