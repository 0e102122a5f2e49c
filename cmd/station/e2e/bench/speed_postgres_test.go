//go:build (slow && external) || soak

package bench_test

import (
	"fmt"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/plugins/storage-postgres/pgtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// minPostgresRate is the minimum throughput of the counter on PostgreSQL with 64 connections, relative to storage-tsv.
const minPostgresRate = 0.5

func init() { postgresCases = comparePostgres }

// comparePostgres benchmarks the counter on both storage plugins. PostgreSQL runs with its default settings, so both plugins sync every
// commit to the same disk.
func comparePostgres(t *testing.T, r *report) {
	for _, n := range []int{1, 64} {
		t.Run(fmt.Sprintf("postgres-%d", n), func(t *testing.T) {
			server := pgtest.New(t)
			storages := [2]string{"storage-tsv", "PostgreSQL (CPU time without the database)"}
			what := func(i int) string { return "Increment a counter over " + connectionsLabel(n) + " on " + storages[i] }
			var runs [2][]measured
			var ratios []float64
			for pair := range testenv.Size(1, 4**speedRuns) {
				flags := [2][]string{nil, stationtest.PostgresFlags(t, server.Database(t))}
				for i := range runs {
					i = (i + pair) % 2 // alternate which storage goes first
					s := stationtest.Start(t, t.TempDir(), flags[i]...)
					runs[i] = append(runs[i], r.run(t, benchCase{
						what: what(i), on: subjectOf(s), traffic: only(stationtest.CounterPath, n), counts: s.StoredCount, brief: true,
					}))
					s.Shutdown()
				}
				ratios = append(ratios, runs[1][pair].rate()/runs[0][pair].rate())
			}
			r.rate(t, what(0), runs[0])
			r.rate(t, what(1), runs[1])
			ratio := stationtest.Median(ratios)
			r.addValue(t, "Throughput on PostgreSQL with "+connectionsLabel(n)+", relative to storage-tsv", times(ratio))
			if testenv.Soak && n == 64 && ratio < minPostgresRate {
				t.Errorf("PostgreSQL reached %.2f of the rate of storage-tsv, want at least %v", ratio, minPostgresRate)
			}
		})
	}
}
