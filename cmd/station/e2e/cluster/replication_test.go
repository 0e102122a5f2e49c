//go:build slow || soak

package cluster_test

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/archive"
	"github.com/dbbasic/station/sdk/testenv"
)

// ledger records each call in three places: a key, the log and a counter.
const ledger = `function POST(request, call)
  state.set(request.call, true)
  log.info("called", { call = request.call })
  return { count = state.incr("count"), station = call.station }
end`

// callers is a group of clients that call a ledger on several stations in turn. They retry only calls that definitely did not run.
type callers struct {
	members *stationtest.Cluster
	object  string
	at      []*stationtest.Member
	stopped atomic.Bool
	all     sync.WaitGroup

	mu      sync.Mutex
	calls   int
	counted []counted
	unknown []string // errors from calls that may have run
	failed  []string // errors that are not retryable
	longest time.Duration
}

type counted struct {
	call string
	body string
	at   time.Time // when the response arrived
}

// callCounter starts clients that call a ledger until stop is called.
func callCounter(c *stationtest.Cluster, clients int, object string, at ...*stationtest.Member) *callers {
	k := &callers{members: c, object: object, at: at}
	for client := range clients {
		k.all.Go(func() {
			for !k.stopped.Load() {
				k.callOnce(client)
				if !stationtest.Strict {
					time.Sleep(100 * time.Millisecond) // leave CPU time for the stations and for parallel tests
				}
			}
		})
	}
	return k
}

// callOnce makes a single call, with retries, and records its outcome.
func (k *callers) callOnce(turn int) {
	k.mu.Lock()
	k.calls++
	call, began := fmt.Sprintf("%s-%d", k.at[0].ID, k.calls), time.Now()
	k.mu.Unlock()
	var a stationtest.Result
	for ; ; turn++ {
		a = k.members.Request(http.MethodPost, k.at[turn%len(k.at)], "/objects/"+k.object+"?call="+call, "")
		if !a.Retryable() || time.Since(began) > stationtest.Patience {
			break
		}
		testenv.Backoff(began)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.longest = max(k.longest, time.Since(began))
	switch {
	case a.Status == http.StatusOK:
		k.counted = append(k.counted, counted{call, a.Body, time.Now()})
	case a.Status == 0 || strings.Contains(a.Body, "outcome_unknown"):
		k.unknown = append(k.unknown, a.Body)
	default:
		k.failed = append(k.failed, fmt.Sprintf("%d %s", a.Status, a.Body))
	}
}

// waitForCalls waits until the given number of additional calls have succeeded.
func (k *callers) waitForCalls(t *testing.T, calls int) time.Duration {
	t.Helper()
	before := k.succeeded()
	return testenv.Until(t, fmt.Sprintf("%d more calls succeed", calls), func() bool { return k.succeeded() >= before+calls })
}

func (k *callers) succeeded() int {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.counted)
}

// stop stops the clients, and reports any calls that failed permanently.
func (k *callers) stop(t *testing.T) {
	t.Helper()
	k.stopped.Store(true)
	k.all.Wait()
	t.Logf("%d calls succeeded, %d may have run; the longest took %v", len(k.counted), len(k.unknown), k.longest.Round(time.Millisecond))
	if len(k.failed) > 0 {
		t.Errorf("%d calls failed permanently, such as %s", len(k.failed), k.failed[0])
	}
}

// createLedger creates a ledger and returns its ID.
func createLedger(c *stationtest.Cluster, t *testing.T, object string) string {
	t.Helper()
	c.SaveSource(t, c.Members[0], object, ledger)
	c.AwaitSource(t, object, ledger, 1)
	return object
}

// readContents returns the contents of a station's replica of an object.
func readContents(c *stationtest.Cluster, m *stationtest.Member, object string) (*contents, error) {
	has := &contents{map[string]bool{}, map[string]bool{}}
	stateErr := stationtest.ReadReplica(c, m, object, "state", func(page struct{ State map[string]any }) {
		for key := range page.State {
			has.keys[key] = true
		}
	})
	var repeated error
	logErr := stationtest.ReadReplica(c, m, object, "logs", func(page struct{ Logs []json.RawMessage }) {
		for _, entry := range page.Logs {
			repeated = cmp.Or(repeated, has.Entry(storage.Entry{Fields: entry}))
		}
	})
	return has, cmp.Or(stateErr, logErr, repeated)
}

// contents holds the keys of a replica or a conflict, and the call IDs in its log.
type contents struct{ keys, calls map[string]bool }

func (*contents) Begin(archive.Header) error         { return nil }
func (*contents) Version(storage.Version) error      { return nil }
func (*contents) File(storage.File, io.Reader) error { return nil }

func (c *contents) State(s storage.StateChange) error {
	c.keys[s.Key] = !s.Deleted
	return nil
}

func (c *contents) Entry(e storage.Entry) error {
	var fields struct{ Call string }
	if e.Fields != nil {
		if err := json.Unmarshal(e.Fields, &fields); err != nil {
			return err
		}
	}
	if fields.Call != "" && c.calls[fields.Call] {
		return fmt.Errorf("the log contains call %s twice", fields.Call)
	}
	c.calls[fields.Call] = true
	return nil
}

// replicationMetrics returns the largest replication lag and the largest queue size, in bytes, that a station's metrics report for
// its replicas.
func replicationMetrics(c *stationtest.Cluster, t *testing.T, m *stationtest.Member) (lag time.Duration, waiting int) {
	t.Helper()
	a := c.Request(http.MethodGet, m, "/metrics", "")
	for line := range strings.Lines(a.Body) {
		name, text, _ := strings.Cut(line, "} ")
		value, err := strconv.ParseFloat(strings.TrimSpace(text), 64)
		switch {
		case strings.HasPrefix(name, "station_replication_lag_seconds{") && err == nil:
			lag = max(lag, time.Duration(value*float64(time.Second)))
		case strings.HasPrefix(name, "station_replication_queue_bytes{") && err == nil:
			waiting = max(waiting, int(value))
		}
	}
	if !strings.Contains(a.Body, "station_replication_lag_seconds{") {
		t.Fatalf("/metrics does not report the replication lag: %d %.300s", a.Status, a.Body)
	}
	return lag, waiting
}

// addConflicts adds the calls in the object's conflicts to has.
func (k *callers) addConflicts(has *contents) error {
	for _, m := range k.members.Members {
		files, _ := filepath.Glob(filepath.Join(m.Dir, "data", "cluster", "conflicts", k.object+".*.tar")) // the pattern is valid
		for _, file := range files {
			kept := &contents{map[string]bool{}, map[string]bool{}}
			content, err := os.ReadFile(file)
			if err = cmp.Or(err, archive.Read(bytes.NewReader(content), kept)); err != nil {
				return err
			}
			maps.Copy(has.calls, kept.calls)
		}
	}
	return nil
}

// awaitLogged waits until every successful call is in the log or in a conflict.
func (k *callers) awaitLogged(t *testing.T) {
	t.Helper()
	var err error
	missing := 0
	defer func() {
		if t.Failed() {
			t.Logf("%d calls are missing: %v", missing, err)
		}
	}()
	testenv.Until(t, "the log has all calls", func() bool {
		var has *contents
		has, err = readContents(k.members, k.members.Members[0], k.object)
		if err == nil {
			err = k.addConflicts(has)
		}
		missing = 0
		for _, a := range k.counted {
			missing += stationtest.BoolToInt(!has.calls[a.call])
		}
		return err == nil && missing == 0
	})
}
