//go:build (slow && external) || soak

package bench_test

import (
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/plugins/storage-postgres/pgtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// minPostgresRate is the minimum throughput of the counter on PostgreSQL with 64 connections, relative to storage-tsv.
const minPostgresRate = 0.5

func init() {
	postgresCases = func(t *testing.T, r *report) {
		comparePostgres(t, r)
		t.Run("capacity", r.capacity)
		if *speedBase != "" {
			t.Run("postgres-base", r.postgresBase)
		}
	}
}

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
				r.missTarget("PostgreSQL reached %.2f of the rate of storage-tsv, want at least %v", ratio, minPostgresRate)
			}
		})
	}
}

// workScript computes for about a millisecond, and then writes.
const workScript = `object.instances = { max = 10000 }
function GET()
  local sum = 0
  for i = 1, 8000 do sum = (sum + i) % 97 end
  return { sum = sum, count = state.incr("count") }
end`

var workInstances = testenv.Size(20, 600)

// capacity sends each station the same requests, for many instances. All stations share this machine, so the throughput cannot grow.
// Instead, it measures the CPU time of the busiest station, which would limit stations on separate machines.
func (r *report) capacity(t *testing.T) {
	server := pgtest.New(t)
	config := "lease_seconds = 60\ncluster_listen = \"127.0.0.1:0\"\n" + stationtest.PostgresConfig(server.Database(t))
	var stations []*stationtest.Station
	for _, n := range testenv.Size([]int{1, 2}, []int{1, 3, 6}) {
		for len(stations) < n {
			work := stationtest.WorkDirWith(t, "work", workScript)
			own := fmt.Sprintf("station_id = \"s%d\"\n", len(stations))
			if err := stationtest.WriteNew(filepath.Join(work, "station.hcl"), own+config); err != nil {
				t.Fatal(err)
			}
			stations = append(stations, stationtest.LaunchIn(t, work))
		}
		driveAll(t, server, stations, *speedWarm)
		for i := range workInstances { // the shards have moved by now, so this loads each instance at its home
			stations[0].Fetch(http.MethodGet, fmt.Sprint("/objects/work:", i), nil, http.StatusOK)
		}
		var most, database []time.Duration
		for range *speedRuns {
			cpu := driveAll(t, server, stations, *speedTime)
			most, database = append(most, slices.Max(cpu[1:])), append(database, cpu[0])
		}
		r.row(t, fmt.Sprintf("Busiest station of %d on PostgreSQL, per request to any station", n), "", "", brief(stationtest.Median(most)))
		r.row(t, "The database in the same runs", "", "", brief(stationtest.Median(database)))
	}
}

// driveAll loads all stations at once. It returns the CPU time per request of the database, followed by that of each station.
func driveAll(t *testing.T, server *pgtest.Server, stations []*stationtest.Station, d time.Duration) (cpu []time.Duration) {
	sample := func() []time.Duration {
		sessions, err := stationtest.Children(server.PID(t))
		if err != nil {
			t.Fatal(err)
		}
		all := []time.Duration{0}
		for _, c := range sessions {
			all[0] += stationtest.CPUTime(map[string]int{"session": c.PID})
		}
		for _, s := range stations {
			all = append(all, stationtest.CPUTime(s.PIDs()))
		}
		return all
	}
	before, random := sample(), testenv.Rand(t)
	var completed atomic.Int64
	var clients sync.WaitGroup
	for _, s := range stations {
		load := traffic{connections: testenv.Size(2, 16), order: random.Perm(workInstances)}
		for i := range load.order {
			load.requests = append(load.requests, request{http.MethodGet, fmt.Sprint("/objects/work:", i), ""})
		}
		clients.Go(func() {
			o, err := drive(t, s.URL, load, d)
			if err != nil {
				t.Errorf("invalid run: %v", err)
			}
			completed.Add(int64(o.completed))
		})
	}
	clients.Wait()
	for i, after := range sample() {
		cpu = append(cpu, (after-before[i])/time.Duration(max(completed.Load(), 1)))
	}
	t.Logf("served %d requests; CPU time per request: database %v, stations %v", completed.Load(), cpu[0], cpu[1:])
	return cpu
}

// postgresBase compares one station on PostgreSQL with an earlier commit.
func (r *report) postgresBase(t *testing.T) {
	const maxRatio = 1.15
	server := pgtest.New(t)
	serve := exec.Command(buildCommit(t, *speedBase), "serve", "--listen", "127.0.0.1:0", "--data", "data", "--scripts", "scripts")
	serve.Dir, serve.Args = stationtest.WorkDirWith(t), append(serve.Args, stationtest.PostgresFlags(t, server.Database(t))...)
	stations := [2]*stationtest.Station{
		stationtest.Launch(t, serve), stationtest.Start(t, t.TempDir(), stationtest.PostgresFlags(t, server.Database(t))...),
	}
	r.comparePairs(t, "CPU time of the counter on PostgreSQL, relative to commit "+*speedBase, testenv.Size(1, 20), maxRatio,
		func(i int) measured {
			what := []string{*speedBase, "the checkout"}[i]
			return r.run(t, benchCase{what: what, on: subjectOf(stations[i]), traffic: only(stationtest.CounterPath, 64), brief: true})
		})
}
