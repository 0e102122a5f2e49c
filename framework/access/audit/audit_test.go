package audit

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/internal/rpc"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// table is an in-memory Table whose commits can be made to fail or run slowly.
type table struct {
	mu      sync.Mutex
	records map[string]json.RawMessage
	err     error
	delay   time.Duration
}

func (*table) Load(context.Context) error { return nil }

func (m *table) Records() map[string]json.RawMessage {
	m.mu.Lock()
	defer m.mu.Unlock()
	return maps.Clone(m.records)
}

func (m *table) Update(_ context.Context, change func(map[string]json.RawMessage) (map[string]json.RawMessage, error)) error {
	time.Sleep(m.delay)
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.err != nil {
		return m.err
	}
	changed, err := change(m.records)
	maps.Copy(m.records, changed)
	maps.DeleteFunc(m.records, func(_ string, value json.RawMessage) bool { return value == nil })
	return err
}

func (m *table) fail(err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.err = err
}

func newTable() *table { return &table{records: map[string]json.RawMessage{}} }

func open(t *testing.T, m *table, station id.Station) (*Trail, *bytes.Buffer) {
	t.Helper()
	log := new(bytes.Buffer)
	trail := New(m, station, slog.New(slog.NewTextHandler(log, nil)))
	t.Cleanup(trail.Close)
	if err := trail.Load(t.Context()); err != nil {
		t.Fatal(err)
	}
	return trail, log
}

func targets(entries []Entry) string {
	var all []string
	for _, e := range entries {
		all = append(all, e.Target)
	}
	return strings.Join(all, " ")
}

// stored returns the targets of the entries that a restarted station would load.
func stored(t *testing.T, m *table) string {
	t.Helper()
	trail, _ := open(t, m, "a")
	return targets(trail.read(&Query{Oldest: true, Limit: MaxEntries}).Entries)
}

func edit(target string) Entry {
	return Entry{Actor: "ann", Action: "state.set", Target: target, Outcome: OK}
}

// TestFlood checks that a flood of entries from one actor evicts neither other actors' entries nor that actor's entries for infrequent
// actions.
func TestFlood(t *testing.T) {
	m := newTable()
	trail, _ := open(t, m, "a")
	trail.limit = 10
	for range 3 {
		trail.Record(Entry{Actor: "bob", Action: "state.set", Target: "bob", Outcome: OK})
	}
	trail.Record(Entry{Actor: "ann", Action: "object.delete", Target: "rare", Outcome: OK})
	for i := range 100 {
		trail.Record(Entry{Actor: "ann", Action: "token.create", Target: "x", Outcome: Denied})
		trail.Record(Entry{Actor: "ann", Action: "object.delete", Target: "x", Outcome: Denied})
		trail.Record(edit(strconv.Itoa(i)))
	}
	if got, want := stored(t, m), "bob bob bob rare x x 98 x x 99"; got != want {
		t.Errorf("stored %q, want %q", got, want)
	}
}

// TestStorageFails checks that during a storage failure, entries are logged, remain readable and use bounded memory. They must be stored
// once storage recovers.
func TestStorageFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newTable()
		trail, log := open(t, m, "a")
		trail.limit = 3
		trail.Record(edit("before"))
		m.fail(errs.New(errs.Unavailable, "", "The disk is full."))
		for i := range 10 {
			trail.Record(edit(strconv.Itoa(i)))
		}
		if got := targets(trail.read(&Query{Limit: 9}).Entries); got != "9 8 7" || trail.Err() == nil {
			t.Errorf("got the entries %q and the error %v, want the newest three and an error", got, trail.Err())
		}
		if n := strings.Count(log.String(), "actor=ann"); n != 10 {
			t.Errorf("logged %d entries, want 10:\n%s", n, log)
		}
		trail.mu.Lock()
		if n := len(trail.next.changes); n != 4 {
			t.Errorf("%d changes are waiting, want three entries and one deletion", n)
		}
		trail.mu.Unlock()
		m.fail(nil)
		time.Sleep(2 * retryInterval)
		if got := stored(t, m); got != "7 8 9" || trail.Err() != nil {
			t.Errorf("stored %q with the error %v, want the newest three and no error", got, trail.Err())
		}
	})
}

// TestRecordWaits checks that Record waits until the entry is durable, but not indefinitely.
func TestRecordWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newTable()
		m.delay = maxWait / 2
		trail, log := open(t, m, "a")
		trail.Record(edit("slow"))
		if got := stored(t, m); got != "slow" || log.Len() > 0 {
			t.Errorf("stored %q and logged %q, want only a stored entry", got, log)
		}
		m.delay = maxWait + time.Second
		trail.Record(edit("stuck"))
		if got := stored(t, m); got != "slow" || !strings.Contains(log.String(), "target=stuck") {
			t.Errorf("stored %q and logged %q, want the second entry only in the log", got, log)
		}
	})
}

func TestCloseStoresEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newTable()
		m.delay = time.Second
		trail := New(m, "a", slog.New(slog.DiscardHandler))
		trail.RecordAsync(edit("1"))
		synctest.Wait()
		trail.RecordAsync(edit("2"))
		trail.Close()
		if got := stored(t, m); got != "1 2" {
			t.Errorf("stored %q, want both entries", got)
		}
	})
}

func TestDamagedEntry(t *testing.T) {
	m := newTable()
	trail, _ := open(t, m, "a")
	trail.Record(edit("intact"))
	m.records["0"] = json.RawMessage(`"damaged"`)
	again := New(m, "a", slog.New(slog.DiscardHandler))
	defer again.Close()
	err := again.Load(t.Context())
	if got := targets(again.read(&Query{Limit: 9}).Entries); got != "intact" || !errs.Is(err, errs.Corrupt) {
		t.Errorf("got the entries %q and the error %v, want the intact entry and errs.Corrupt", got, err)
	}
}

// cluster connects trails through their endpoints. A nil trail represents a station that is down.
type cluster map[id.Station]*Trail

func (c cluster) Stations() []id.Station { return slices.Sorted(maps.Keys(c)) }

// reader returns a station's Reader, and the endpoint that serves its trail.
func (c cluster) reader(station id.Station) (Reader, *rpc.Endpoint) {
	peers := rpc.New(station, func(w http.ResponseWriter, r *http.Request, to id.Station) error {
		if c[to] == nil {
			return errors.New("down")
		}
		_, other := c.reader(to)
		other.Serve(w, r, station)
		return nil
	})
	return NewReader(c[station], nil, c.Stations, peers), peers
}

// TestReadCluster checks paging in both directions. It also checks that a client following the trail does not miss entries that arrive out
// of order.
func TestReadCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _ := open(t, newTable(), "a")
		b, _ := open(t, newTable(), "b")
		c := cluster{"a": a, "b": b}
		r, _ := c.reader("a")
		start := time.Now()
		for i, trail := range []*Trail{a, a, a, b, a, b, b} {
			trail.Record(edit(strconv.Itoa(i)))
			time.Sleep(time.Second)
		}
		for want, q := range map[string]Query{
			"[0 1][2 3][4 5][6]": {Oldest: true, Limit: 2},
			"[6 5 4][3 2 1][0]":  {Limit: 3},
			"[4 3 2]":            {Limit: 3, Since: start.Add(2 * time.Second), Until: start.Add(5 * time.Second)},
		} {
			got := ""
			for more := true; more; more = q.Cursor != nil {
				page := r.Read(t.Context(), q)
				got += fmt.Sprintf("[%s]", targets(page.Entries))
				q.Cursor = page.Next
			}
			if got != want {
				t.Errorf("got the pages %s, want %s", got, want)
			}
		}

		follow := Query{Oldest: true, Limit: 9, Cursor: r.Read(t.Context(), Query{Limit: 1}).Follow}
		c["b"] = nil
		b.Record(edit("earlier"))
		time.Sleep(time.Second)
		a.Record(edit("later"))
		page := r.Read(t.Context(), follow)
		if got := targets(page.Entries); got != "later" || !slices.Equal(page.Missing, []id.Station{"b"}) {
			t.Errorf("while b is down: got %q, missing %v", got, page.Missing)
		}
		c["b"], follow.Cursor = b, page.Follow
		if got := targets(r.Read(t.Context(), follow).Entries); got != "earlier" {
			t.Errorf("after b has returned: got %q, want its entry", got)
		}
	})
}

func (*table) Object() id.Object { return "station.audit" }

// TestSharedTrail moves a shared trail from a to b and back. A cursor must be valid on both, and a repeated batch must be stored once.
func TestSharedTrail(t *testing.T) {
	m, log := newTable(), slog.New(slog.DiscardHandler)
	start := func(station id.Station) Reader {
		shared := NewShared(m, nil, log)
		trail := New(shared, station, log)
		t.Cleanup(trail.Close)
		return NewReader(trail, shared, cluster{}.Stations, nil)
	}
	a, b := start("a"), start("b")
	a.Local.Record(edit("0"))
	a.Local.Record(edit("1"))
	first := a.Read(t.Context(), Query{Limit: 1})
	a.Shared.Vacate(func(id.Object) bool { return true })

	b.Local.Record(edit("2"))
	if err := b.Shared.append(t.Context(), m.Object(), []*Entry{&first.Entries[0]}); err != nil {
		t.Fatal(err)
	}
	if got := targets(b.Read(t.Context(), Query{Oldest: true, Limit: 9, Cursor: first.Follow}).Entries); got != "2" {
		t.Errorf("following on b with a's cursor returned %q, want 2", got)
	}
	got, q := "", Query{Limit: 1}
	for range 3 {
		page := a.Read(t.Context(), q)
		got, q.Cursor = got+targets(page.Entries), page.Next
	}
	if got != "210" {
		t.Errorf("back on a: got the entries %s, want 210", got)
	}
}
