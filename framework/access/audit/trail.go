package audit

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/dbbasic/station/framework/access/token"
	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// Limits on the size of a trail.
const (
	MaxEntries = 10_000 // entries per station
	MaxText    = 256    // bytes in Entry.Target and in Entry.Detail
)

const (
	maxWait       = 5 * time.Second // how long Record and Close wait for storage
	retryInterval = time.Second     // pause after a failed commit
)

// Table stores a trail's entries. *reserved.Table implements it.
type Table interface {
	Load(ctx context.Context) error
	Records() map[string]json.RawMessage
	Update(ctx context.Context, change func(map[string]json.RawMessage) (map[string]json.RawMessage, error)) error
}

// Trail holds one station's entries in memory and stores them in the background using group commit. It is safe for concurrent use.
type Trail struct {
	table   Table
	station id.Station
	log     *slog.Logger
	limit   int // MaxEntries, except in tests

	wake    chan struct{} // tells the writer that there is something to store
	closing chan struct{}
	closed  chan struct{}

	mu      sync.Mutex
	entries []*Entry           // ordered by Seq; an entry is never modified
	groups  map[group][]*Entry // the same entries by group
	counts  map[string]int     // number of entries by actor
	next    *batch             // the changes that the next commit stores
	failure error              // why the last commit failed, or nil
}

// group identifies the entries that have the same actor, action and outcome. When the trail is full, evict uses groups to choose an entry
// to remove.
type group struct {
	actor   string
	action  string
	outcome Outcome
}

// batch holds the changes for one commit.
type batch struct {
	changes map[int64]*Entry // by Seq; nil deletes a stored entry
	done    chan struct{}    // closed once err is set
	err     error
}

func newBatch() *batch { return &batch{changes: map[int64]*Entry{}, done: make(chan struct{})} }

// put adds a change to the batch. If an entry is deleted before it has been stored, the addition and the deletion cancel out, which keeps
// the batch from growing without bound while storage is down.
func (b *batch) put(seq int64, e *Entry) {
	if _, present := b.changes[seq]; present {
		delete(b.changes, seq)
	} else {
		b.changes[seq] = e
	}
}

// New returns an empty Trail. The caller must call Load before recording anything, and Close when done.
func New(table Table, station id.Station, log *slog.Logger) *Trail {
	t := newTrail(table, station, log)
	go t.write()
	return t
}

// newTrail returns a Trail that stores nothing until commit is called.
func newTrail(table Table, station id.Station, log *slog.Logger) *Trail {
	return &Trail{
		table:   table,
		station: station,
		log:     log,
		limit:   MaxEntries,
		wake:    make(chan struct{}, 1),
		closing: make(chan struct{}),
		closed:  make(chan struct{}),
		groups:  map[group][]*Entry{},
		counts:  map[string]int{},
		next:    newBatch(),
	}
}

// Load reads the stored entries. If it returns errs.Corrupt, the trail is usable but lacks the entries that could not be read.
func (t *Trail) Load(ctx context.Context) (err error) {
	if err := t.table.Load(ctx); err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	records := t.table.Records()
	for _, key := range slices.Sorted(maps.Keys(records)) {
		e := new(Entry)
		if invalid := json.Unmarshal(records[key], e); invalid != nil || key != keyOf(e.Seq) {
			err = errs.Wrap(errs.Corrupt, "audit.Load", invalid, "The audit entry %q is damaged.", key)
			continue
		}
		t.insert(e)
	}
	return err
}

// keyOf returns the storage key of an entry. Keys sort in the same order as sequence numbers.
func keyOf(seq int64) string { return fmt.Sprintf("%019d", seq) }

// Record adds an entry, which is visible to readers immediately. If the entry describes a successful change, Record waits until it is
// durable. If storage fails or is slow, Record writes the entry to the station's log instead, and the trail keeps trying to store it.
func (t *Trail) Record(e Entry) {
	b := t.add(&e)
	if e.Outcome != OK {
		return
	}
	timeout := time.NewTimer(maxWait)
	defer timeout.Stop()
	select {
	case <-b.done:
		if b.err == nil {
			return
		}
	case <-timeout.C:
	}
	t.log.Warn("a change was made, but its audit entry has not been stored yet", "actor", e.Actor, "client", e.Client,
		"action", e.Action, "object", e.Object, "target", e.Target, "detail", e.Detail, "request_id", e.RequestID)
}

// RecordAsync is like Record, but never waits.
func (t *Trail) RecordAsync(e Entry) { t.add(&e) }

// secret matches the secret of a token, which an operator might pass by mistake instead of the token's name.
var secret = regexp.MustCompile(token.Prefix + `[a-z2-7]{26}`)

// sanitize returns a copy of s with secrets removed, truncated to MaxText.
func sanitize(s string) string {
	return strings.Clone(textutil.Clip(secret.ReplaceAllLiteralString(s, token.Prefix+"…"), MaxText))
}

// add fills in an entry's remaining fields and inserts it. It returns the batch that will store the entry.
func (t *Trail) add(e *Entry) *batch {
	e.Station, e.Target, e.Detail = t.station, sanitize(e.Target), sanitize(e.Detail)
	t.mu.Lock()
	defer t.mu.Unlock()
	e.Time = time.Now().UTC().Truncate(time.Microsecond)
	e.Seq = max(e.Time.UnixMicro(), t.newest()+1)
	t.next.put(e.Seq, e)
	t.insert(e)
	return t.schedule()
}

// schedule tells the writer to commit, and returns the batch that it will store. The caller holds t.mu.
func (t *Trail) schedule() *batch {
	timeutil.Wake(t.wake)
	return t.next
}

// Flush waits for an attempt to store the entries recorded so far, or until ctx is done. Err reports the outcome.
func (t *Trail) Flush(ctx context.Context) {
	t.mu.Lock()
	b := t.schedule()
	t.mu.Unlock()
	select {
	case <-b.done:
	case <-ctx.Done():
	}
}

// newest returns the highest sequence number, or 0. The caller holds t.mu.
func (t *Trail) newest() int64 {
	if len(t.entries) == 0 {
		return 0
	}
	return t.entries[len(t.entries)-1].Seq
}

// insert appends an entry in memory and enforces the size limit. The caller holds t.mu.
func (t *Trail) insert(e *Entry) {
	g := group{actor: e.Actor, action: e.Action, outcome: e.Outcome}
	t.entries = append(t.entries, e)
	t.groups[g] = append(t.groups[g], e)
	t.counts[e.Actor]++
	if len(t.entries) > t.limit {
		t.evict()
	}
}

// evict removes one entry. It finds the actor with the most entries and removes the oldest entry from that actor's largest group, so a
// flood of requests displaces its own entries before any others. Ties are broken by removing the older entry. The caller holds t.mu.
func (t *Trail) evict() {
	var largest group
	var members []*Entry
	for g, list := range t.groups {
		order := cmp.Or(cmp.Compare(t.counts[g.actor], t.counts[largest.actor]), cmp.Compare(len(list), len(members)))
		if order > 0 || order == 0 && list[0].Seq < members[0].Seq {
			largest, members = g, list
		}
	}
	seq := members[0].Seq
	t.groups[largest] = slices.Delete(members, 0, 1)
	if len(members) == 1 {
		delete(t.groups, largest)
	}
	t.counts[largest.actor]--
	if t.counts[largest.actor] == 0 {
		delete(t.counts, largest.actor)
	}
	i := t.index(seq)
	t.entries = slices.Delete(t.entries, i, i+1)
	t.next.put(seq, nil)
}

// index returns the position of the first entry whose Seq is at least seq. The caller holds t.mu.
func (t *Trail) index(seq int64) int {
	i, _ := slices.BinarySearchFunc(t.entries, seq, func(e *Entry, seq int64) int { return cmp.Compare(e.Seq, seq) })
	return i
}

// write commits batches until the trail is closed.
func (t *Trail) write() {
	defer close(t.closed)
	wake, retry := t.wake, (<-chan time.Time)(nil)
	for {
		select {
		case <-wake:
		case <-retry:
		case <-t.closing:
			if err := t.commit(); err != nil {
				t.log.Error("the newest audit entries could not be stored and were lost", "error", err)
			}
			return
		}
		wake, retry = t.wake, nil
		if t.commit() != nil {
			wake, retry = nil, time.After(retryInterval)
		}
	}
}

// commit stores the next batch. If the commit fails, its changes are carried over to the following batch.
func (t *Trail) commit() error {
	t.mu.Lock()
	b := t.next
	t.next = newBatch()
	t.mu.Unlock()
	defer close(b.done)
	if len(b.changes) > 0 {
		b.err = t.table.Update(context.Background(), b.encode)
	}

	t.mu.Lock()
	defer t.mu.Unlock()
	t.failure = b.err
	if b.err != nil {
		for seq, e := range b.changes {
			t.next.put(seq, e)
		}
	}
	return b.err
}

// encode returns the batch's changes as records for Table.Update.
func (b *batch) encode(map[string]json.RawMessage) (map[string]json.RawMessage, error) {
	records := make(map[string]json.RawMessage, len(b.changes))
	for seq, e := range b.changes {
		var record json.RawMessage
		if e != nil {
			var err error
			if record, err = json.Marshal(e); err != nil {
				return nil, err
			}
		}
		records[keyOf(seq)] = record
	}
	return records, nil
}

// Err returns the error that prevented some entries from being stored, or nil if the last commit succeeded.
func (t *Trail) Err() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.failure
}

// Close waits a limited time for the remaining entries to be stored. It must be called only once.
func (t *Trail) Close() {
	close(t.closing)
	select {
	case <-t.closed:
	case <-time.After(maxWait):
		t.log.Error("the newest audit entries may have been lost because storage did not respond")
	}
}
