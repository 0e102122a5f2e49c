//go:build external

package faults_test

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/plugins/storage-postgres/pgtest"
)

// TestShopOnPostgres checks an application's invariants on three stations that take over from each other; see shopRun.
func TestShopOnPostgres(t *testing.T) {
	eachSeed(t, func(s *shopRun) {
		server := pgtest.New(s.t)
		url := server.Database(s.t)

		// Only the tables are on the disk that fills up. PostgreSQL stops if its log has no room, which is the other fault.
		tables := filepath.Join(server.Dir, "tables")
		s.must(os.Mkdir(tables, 0o700))
		owner, err := os.Stat(server.Dir)
		s.must(err)
		s.mountDisk(tables)
		s.must(os.Chown(tables, int(owner.Sys().(*syscall.Stat_t).Uid), -1))
		pgtest.Exec(s.t, url, fmt.Sprintf("CREATE TABLESPACE small LOCATION '%s'", tables),
			"ALTER ROLE CURRENT_USER SET default_tablespace = small")

		config := stationtest.PostgresFlags(s.t, url)
		s.Flags = func(m *stationtest.Member) []string {
			return append([]string{"--station-id", m.ID, "--data", filepath.Join(m.Dir, "data"), "--cluster-listen", m.Address}, config...)
		}
		s.Env, s.longestFault = append(s.Env, "STATION_LEASE_SECONDS=3"), 6*time.Second
		for range 3 {
			s.Add(s.t)
		}
		var full sync.WaitGroup
		fillDatabase := func(*stationtest.Member) func() {
			s.t.Log("filling the database's disk")
			free := s.fill(tables)
			full.Add(1)
			return func() {
				defer full.Done()
				if free != nil {
					free()
				}
			}
		}
		killDatabase := func(*stationtest.Member) func() {
			s.t.Log("killing the database")
			server.Kill(s.t)
			return func() {
				full.Wait() // PostgreSQL cannot recover on a full disk
				server.Start(s.t)
			}
		}
		s.run(1, fillDatabase, killDatabase)
	})
}
