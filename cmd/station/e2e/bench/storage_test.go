//go:build slow || soak

package bench_test

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"syscall"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/framework/pluginhost"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

// The size of the large object in the storage benchmarks.
var (
	boundEntries = testenv.Size(20_000, 1_000_000) // log entries in the large object
	boundKeys    = testenv.Size(2_000, 100_000)    // keys in the large object
)

const (
	boundStation     = "bounds"
	batchSize        = 64 // default number of commits per batch
	entriesPerCommit = 10 // log entries per commit when filling an object
	keysPerPrefix    = 50 // keys that share a prefix
)

// boundStart is the time of an object's first log entry. Each later entry follows one second after the previous one.
var boundStart = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

func entryTime(n int) time.Time { return boundStart.Add(time.Duration(n) * time.Second) }

// keyPrefix returns the prefix shared by the keys in group i.
func keyPrefix(i int) string { return fmt.Sprintf("user%06d/", i) }
func boundKey(n int) string {
	return fmt.Sprintf("%s%02d", keyPrefix(n/keysPerPrefix), n%keysPerPrefix)
}

// store is the bundled storage plugin, run the way a station would run it: in a separate, supervised process, over gRPC.
type store struct {
	*pluginhost.Storage
	t    *testing.T
	host *pluginhost.Host
	data string
	sup  *pluginhost.Supervisor
}

// newStore runs the storage plugin on an empty folder until the test ends.
func newStore(t *testing.T) *store {
	t.Helper()
	host, err := pluginhost.New(slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	s := &store{t: t, host: host, data: t.TempDir()}
	s.start()
	t.Cleanup(func() {
		s.sup.Stop()
		host.Close()
	})
	return s
}

// start starts the plugin and returns how long it took to become ready.
func (s *store) start() time.Duration {
	s.t.Helper()
	path, err := stationtest.Binary()
	if err != nil {
		s.t.Fatal(err)
	}
	s.Storage = &pluginhost.Storage{}
	command := pluginhost.Command{Path: path, Args: []string{"plugin-serve", "storage-tsv"}}
	spec := pluginhost.Spec{Kind: plugin.Storage, Name: "tsv", Command: command}
	began := time.Now()
	s.sup, err = s.host.Supervise(s.t.Context(), spec, s.Use(plugin.Config{Station: boundStation, DataDir: s.data}))
	if err != nil {
		s.t.Fatal(err)
	}
	return time.Since(began)
}

// restart restarts the plugin gracefully and returns its startup time.
func (s *store) restart() time.Duration {
	s.t.Helper()
	began := time.Now()
	s.sup.Stop()
	s.t.Logf("the storage plugin stopped in %v", time.Since(began).Round(time.Millisecond))
	return s.start()
}

// kill sends SIGKILL to the plugin and returns the time until its replacement is ready, including the supervisor's 100 ms delay.
func (s *store) kill() time.Duration {
	s.t.Helper()
	before := s.boot()
	began := time.Now()
	if err := syscall.Kill(s.sup.Status().PID, syscall.SIGKILL); err != nil {
		s.t.Fatal(err)
	}
	testenv.Until(s.t, "the storage plugin has restarted", func() bool {
		b, err := s.Boot(s.t.Context())
		return err == nil && b.Number > before
	})
	return time.Since(began)
}

func (s *store) boot() uint64 {
	s.t.Helper()
	b, err := s.Boot(s.t.Context())
	if err != nil {
		s.t.Fatal(err)
	}
	return b.Number
}

// object is an object that a test commits to. Its log entry n, counted from 0, has the time entryTime(n) and the sequence number n+1.
type object struct {
	to       *store
	id       id.Object
	boot     uint64
	sequence uint64 // sequence number of the last commit
	entries  int    // number of log entries
	keys     int    // size of the key space
	rnd      *rand.Rand
}

// newObject returns an empty object with a key space of the given size.
func newObject(to *store, name id.Object, keys int) *object {
	return &object{to: to, id: name, boot: to.boot(), keys: keys, rnd: rand.New(rand.NewPCG(1, 2))}
}

// next returns a new, empty commit.
func (o *object) next() storage.Commit {
	o.sequence++
	at := hlc.At(boundStart) + hlc.Time(o.sequence)
	return storage.Commit{Object: o.id, Incarnation: 1, Sequence: o.sequence, Stamp: hlc.Stamp{Time: at, Station: boundStation}}
}

// log adds the next entry to a commit.
func (o *object) log(c *storage.Commit) {
	c.Entries = append(c.Entries, storage.Entry{
		ID:      id.Entry{Station: boundStation, Boot: o.boot, Sequence: uint64(o.entries) + 1},
		Time:    entryTime(o.entries),
		Level:   storage.Info,
		Message: fmt.Sprintf("request %d was completed in %d ms", o.entries, o.entries%97),
		Fields:  []byte(`{"user":"ann","status":200}`),
	})
	o.entries++
}

// set sets key n in commit c.
func (o *object) set(c *storage.Commit, n int) {
	c.State = append(c.State, storage.StateChange{Key: boundKey(n), Value: fmt.Appendf(nil, `{"visits":%d}`, o.sequence), Stamp: c.Stamp})
}

// commit stores a batch, and fails unless every commit succeeds.
func (o *object) commit(batch []storage.Commit) error {
	done := make(chan []error, 1)
	o.to.Begin(batch, func(results []error) { done <- results })
	for _, err := range <-done {
		if err != nil {
			return fmt.Errorf("object %s: %w", o.id, err)
		}
	}
	return nil
}

// fill writes log entries, with entriesPerCommit entries in each commit. The same commits also set all the keys, in random order.
func (o *object) fill(entries int) {
	o.to.t.Helper()
	began := time.Now()
	order := o.rnd.Perm(o.keys)
	commits := (entries + entriesPerCommit - 1) / entriesPerCommit
	for i := 0; i < commits; {
		var batch []storage.Commit
		for ; i < commits && len(batch) < batchSize; i++ {
			c := o.next()
			for range min(entriesPerCommit, entries-i*entriesPerCommit) {
				o.log(&c)
			}
			for _, n := range order[i*len(order)/commits : (i+1)*len(order)/commits] {
				o.set(&c, n)
			}
			batch = append(batch, c)
		}
		if err := o.commit(batch); err != nil {
			o.to.t.Fatal(err)
		}
	}
	o.to.t.Logf("%s: added %d entries and %d keys in %v", o.id, entries, len(order), time.Since(began).Round(time.Millisecond))
}

// logs returns a page of the object's log.
func (o *object) logs(q storage.LogsQuery) (storage.LogsPage, error) {
	q.Object = o.id
	return o.to.Logs(context.Background(), q)
}
