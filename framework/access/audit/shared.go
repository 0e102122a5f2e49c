package audit

import (
	"context"
	"encoding/json"
	"log/slog"
	"maps"
	"slices"
	"sync"

	"github.com/dbbasic/station/framework/internal/rpc"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// sharedName takes the place of a station's ID in the cursors of a shared trail.
const sharedName = "shared"

// SharedTable is a Table that is stored in an object, and so has a home.
type SharedTable interface {
	Table
	Object() id.Object
}

// Shared is the single trail of the stations on shared storage, which outlives each of them. The home of its table numbers and stores all
// entries. Shared is the Table of each station's own Trail, which then only batches and retries that station's entries.
type Shared struct {
	table  SharedTable
	log    *slog.Logger
	append rpc.Action[id.Object, []*Entry]
	read   rpc.Func[id.Object, Query, part]

	mu    sync.Mutex
	trail *Trail // nil unless this station is the home and has loaded the entries
}

// NewShared returns the trail that is stored in table.
func NewShared(table SharedTable, homes *rpc.Endpoint, log *slog.Logger) *Shared {
	s := &Shared{table: table, log: log}
	s.append = rpc.RegisterAction(homes, "/audit/append", s.appendHere)
	s.read = rpc.Register(homes, "/audit/read", s.readHere)
	return s
}

// Vacate discards the entries in memory if the table is among the objects that have left this station.
func (s *Shared) Vacate(left func(id.Object) bool) {
	if left(s.table.Object()) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.trail = nil
	}
}

// Load implements Table. A station starts with no entries to send.
func (s *Shared) Load(context.Context) error { return nil }

// Records implements Table.
func (s *Shared) Records() map[string]json.RawMessage { return nil }

// Update implements Table. It sends the new entries to the home, which applies the size limit itself.
func (s *Shared) Update(ctx context.Context, change func(map[string]json.RawMessage) (map[string]json.RawMessage, error)) error {
	records, err := change(nil)
	if err != nil {
		return err
	}
	maps.DeleteFunc(records, func(_ string, record json.RawMessage) bool { return record == nil })
	entries := make([]*Entry, len(records))
	for i, key := range slices.Sorted(maps.Keys(records)) {
		if err := json.Unmarshal(records[key], &entries[i]); err != nil {
			return err
		}
	}
	return s.append(ctx, s.table.Object(), entries)
}

// load sets s.trail. The caller holds s.mu.
func (s *Shared) load(ctx context.Context) error {
	if s.trail != nil {
		return nil
	}
	t := newTrail(s.table, sharedName, s.log)
	if err := t.Load(ctx); errs.Is(err, errs.Corrupt) {
		s.log.Error("the stored audit entries are damaged", "error", err)
	} else if err != nil {
		return err
	}
	s.trail = t
	return nil
}

func (s *Shared) appendHere(ctx context.Context, _ id.Object, entries []*Entry) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.load(ctx); err != nil {
		return err
	}
	for _, e := range entries {
		s.trail.adopt(e)
	}
	err := s.trail.commit()
	if err != nil {
		s.trail = nil // the sender tries again
	}
	return err
}

// adopt adds an entry of another trail under the next sequence number, unless an earlier attempt has added it.
func (t *Trail) adopt(e *Entry) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, old := range t.entries[t.index(e.Seq):] {
		renumbered := *e
		renumbered.Seq = old.Seq
		if renumbered == *old {
			return
		}
	}
	e.Seq = max(e.Seq, t.newest()+1)
	t.next.put(e.Seq, e)
	t.insert(e)
}

func (s *Shared) readHere(ctx context.Context, _ id.Object, q Query) (part, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.load(ctx); err != nil {
		return part{}, err
	}
	return s.trail.read(&q), nil
}
