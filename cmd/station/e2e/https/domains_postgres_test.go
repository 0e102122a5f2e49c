//go:build external

package https_test

import (
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/plugins/storage-postgres/pgtest"
)

func TestDomainOnPostgres(t *testing.T) {
	t.Parallel()
	checkDomainInCluster(t, stationtest.PostgresConfig(pgtest.Database(t)), func(m *stationtest.Member) []string {
		return []string{"--station-id", m.ID, "--cluster-listen", m.Address}
	})
}
