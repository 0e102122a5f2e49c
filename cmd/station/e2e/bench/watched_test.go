//go:build slow || soak

package bench_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

const (
	maxWatchedWrite = 1.5 // the maximum median latency of a write with watchers, relative to one without
	writeInterval   = 10 * time.Millisecond
	listLength      = 10
)

const listsScript = `route("GET /list", function(request)
  return { items = (state.list{ prefix = "item:" .. request.user .. ":" }) }
end)
route("POST /list", function(request)
  state.set("item:" .. request.user .. ":" .. request.item, { title = "Buy rye bread", serial = tonumber(request.serial) })
  return { ok = true }
end)`

// listStation is a station that stores a list per user. Every write has a higher serial number than the one before.
type listStation struct {
	*stationtest.Station
	writer caller
	random *rand.Rand
	serial int64
	newest []int64 // the serial number of the last write, by user
}

func startLists(t *testing.T, users int) *listStation {
	s := &listStation{Station: stationtest.StartWithScripts(t, "lists", listsScript), random: testenv.Rand(t), newest: make([]int64, users)}
	s.writer.addr = strings.TrimPrefix(s.URL, "http://")
	t.Cleanup(s.writer.close)
	for i := range users * listLength {
		s.write(i / listLength)
	}
	return s
}

func (s *listStation) write(user int) {
	s.serial++
	path := fmt.Sprintf("/objects/lists/list?user=%d&item=%d&serial=%d", user, s.serial%listLength, s.serial)
	if _, err := s.writer.fetch(request{http.MethodPost, path, ""}); err != nil {
		s.T.Fatal(err)
	}
	s.newest[user] = s.serial
}

// writeSteadily writes to random users at a fixed rate. After a slow write, it catches up.
func (s *listStation) writeSteadily() outcome {
	took := make([]time.Duration, testenv.Size(20, 200))
	began := time.Now()
	for i := range took {
		time.Sleep(time.Until(began.Add(time.Duration(i+1) * writeInterval)))
		sent := time.Now()
		s.write(s.random.IntN(len(s.newest)))
		took[i] = time.Since(sent)
	}
	o := outcome{completed: len(took), took: time.Since(began)}
	o.p50, o.p99 = percentiles(took)
	return o
}

// watch opens a live query for a user's list, and keeps the highest serial number of its latest result in seen.
func (s *listStation) watch(user int, seen *atomic.Int64) {
	req, err := http.NewRequestWithContext(s.T.Context(), http.MethodGet, fmt.Sprint(s.URL, "/objects/lists/list?user=", user), nil)
	if err != nil {
		s.T.Fatal(err)
	}
	req.Header.Set("Accept", "text/event-stream")
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		s.T.Fatal(err)
	}
	s.T.Cleanup(func() { _ = res.Body.Close() }) // read-only
	if media := res.Header.Get("Content-Type"); !strings.HasPrefix(media, "text/event-stream") {
		s.T.Fatalf("watching user %d: got %s with %s, want an event stream", user, res.Status, media)
	}
	go func() {
		for lines := bufio.NewScanner(res.Body); lines.Scan(); {
			var list struct {
				Items []struct{ Value struct{ Serial int64 } }
			}
			data, ok := strings.CutPrefix(lines.Text(), "data:")
			if !ok || json.Unmarshal([]byte(data), &list) != nil || len(list.Items) == 0 {
				continue // another field, or a ping
			}
			var newest int64
			for _, item := range list.Items {
				newest = max(newest, item.Value.Serial)
			}
			seen.Store(newest)
		}
	}()
}

// TestWatchedWrites checks that live queries add little to the latency of writes, and that every watcher receives the last value.
func TestWatchedWrites(t *testing.T) {
	watchers := testenv.Size(20, 1000)
	t.Run("own", func(t *testing.T) {
		ratio := compareWatched(t, watchers, watchers)
		if stationtest.Strict && ratio > maxWatchedWrite {
			t.Errorf("a write takes %.2f times as long with watchers, want at most %v", ratio, maxWatchedWrite)
		}
	})
	t.Run("shared", func(t *testing.T) { compareWatched(t, watchers, 1) })
}

// compareWatched returns the median write latency of a station with watchers, relative to that of a station without.
func compareWatched(t *testing.T, watchers, users int) float64 {
	plain, watched := startLists(t, users), startLists(t, users)
	seen := make([]atomic.Int64, watchers)
	for i := range seen {
		watched.watch(i%users, &seen[i])
	}
	upToDate := func() bool {
		for i := range seen {
			if seen[i].Load() != watched.newest[i%users] {
				return false
			}
		}
		return true
	}
	testenv.Until(t, "every watcher has the first value", upToDate)
	stations, names := [2]*listStation{plain, watched}, [2]string{"without", "with"}
	var medians [2][]time.Duration
	var ratios []float64
	var lag time.Duration
	for pair := range testenv.Size(1, 4**speedRuns) {
		for i := range stations {
			i = (i + pair) % 2 // alternate which station goes first
			o := stations[i].writeSteadily()
			lag = max(lag, testenv.Until(t, "every watcher has the last value", upToDate))
			medians[i] = append(medians[i], o.p50)
			t.Logf("%s watchers: %.0f/s, p50 %s, p99 %s", names[i], o.rate(), brief(o.p50), brief(o.p99))
		}
		ratios = append(ratios, float64(medians[1][pair])/float64(medians[0][pair]))
	}
	ratio := stationtest.Median(ratios)
	t.Logf("the median write takes %s with %d watchers and %s without: %s in %d pairs; the last value arrived within %s",
		brief(stationtest.Median(medians[1])), watchers, brief(stationtest.Median(medians[0])), times(ratio), len(ratios), brief(lag))
	plain.Shutdown()
	watched.Shutdown()
	return ratio
}
