package readset

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/internal/sorted"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/model/query"
	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

const (
	maxReads    = 256                // a call with more reads depends on every key
	maxName     = 128                // bytes; a longer name is recorded as a prefix
	maxExpiring = 64                 // upcoming expirations that are compared with a read set
	filePrefix  = keyspace.Infinity  // starts the name of a file, which therefore differs from every key
	readByAll   = keyspace.Migration // a prefix in every read set: each call depends on the markers, although a VM reads them only once
)

// read is a key or a file that a call has looked up, whether or not it exists, or all of those with a prefix.
type read struct {
	name   string
	prefix bool
}

var everything = []read{{prefix: true}}

// readSet is what one run of a script depended on. Once the run has ended, cache.mu guards it.
type readSet struct {
	number  uint64 // orders an object's runs by the data that they saw
	reads   []read
	from    time.Time     // the run's clock
	until   time.Time     // when the result may change without a commit; zero if never
	stale   chan struct{} // closed when a commit changes one of the reads
	holders int           // cached responses and watches; the set is in the index while it has any

	key      string // the request key if other watchers may share the result, or ""
	slow     bool   // the run took at least slowTime
	external bool   // the run is known to have had an effect outside its object
}

func (s *readSet) add(name string, prefix bool) {
	r := read{name[:min(len(name), maxName)], prefix || len(name) > maxName}
	switch {
	case slices.ContainsFunc(s.reads, func(have read) bool { return have == r || have.prefix && have.matches(name) }):
	case len(s.reads) == maxReads:
		s.reads = everything
	default:
		r.name = strings.Clone(r.name) // it may be part of a large string
		s.reads = append(s.reads, r)
	}
}

func (r read) matches(name string) bool {
	return name == r.name || r.prefix && strings.HasPrefix(name, r.name)
}

func (s *readSet) contains(name string) bool {
	return slices.ContainsFunc(s.reads, func(r read) bool { return r.matches(name) })
}

// endBy moves s.until forward to t.
func (s *readSet) endBy(t time.Time) {
	if s.until.IsZero() || t.Before(s.until) {
		s.until = t
	}
}

// endWithKeys ends the set no later than the first of its keys expires.
func (s *readSet) endWithKeys(tx kernel.CallTx) {
	n := 0
	for key, at := range tx.Expiring {
		n++
		if n == maxExpiring || s.contains(key) {
			s.endBy(at)
			return
		}
	}
}

func (s *readSet) isStale() bool {
	select {
	case <-s.stale:
		return true
	default:
		return false
	}
}

func (s *readSet) invalidate() {
	if !s.isStale() {
		close(s.stale)
	}
}

// changedNames returns the names of the reads that a commit affects.
func changedNames(c *storage.Commit) (names []string) {
	for i := range c.State {
		key := strings.TrimPrefix(c.State[i].Key, keyspace.Expiry) // an expiration time counts as its key
		if !keyspace.IsReserved(key) || keyspace.IsMigration(key) {
			names = append(names, key)
		}
	}
	for i := range c.Files {
		names = append(names, filePrefix+c.Files[i].Name)
	}
	return names
}

// index is an inverted index from reads to the sets that contain them.
type index struct {
	readers sorted.Tree[reader]
	lengths []int // of the prefixes that have been added
}

type reader struct {
	read
	set *readSet // nil in a search
}

func newIndex() *index {
	return &index{readers: sorted.NewTree(func(a, b reader) bool {
		switch {
		case a.prefix != b.prefix:
			return a.prefix
		case a.name != b.name:
			return a.name < b.name
		}
		return b.set != nil && (a.set == nil || a.set.number < b.set.number)
	})}
}

// hold keeps a set in the index until release is called.
func (x *index) hold(s *readSet) {
	s.holders++
	if s.holders > 1 {
		return
	}
	for _, r := range s.reads {
		x.readers.Set(reader{r, s})
		if r.prefix && !slices.Contains(x.lengths, len(r.name)) {
			x.lengths = append(x.lengths, len(r.name))
		}
	}
}

func (x *index) release(s *readSet) {
	s.holders--
	if s.holders > 0 {
		return
	}
	for _, r := range s.reads {
		x.readers.Delete(reader{r, s})
	}
}

// invalidate makes the sets that contain a name stale. A writer waits for this, so their other reads stay until release.
func (x *index) invalidate(name string) {
	x.invalidateReaders(read{name: name})
	for _, n := range x.lengths {
		if n <= len(name) {
			x.invalidateReaders(read{name[:n], true})
		}
	}
}

func (x *index) invalidateReaders(of read) {
	var found []reader
	x.readers.Ascend(reader{read: of}, func(r reader) bool {
		if r.read == of {
			found = append(found, r)
		}
		return r.read == of
	})
	for _, r := range found {
		r.set.invalidate()
		x.readers.Delete(r)
	}
}

// recorder is a transaction that adds its reads to a set. A script looks up a file with File before it reads the content.
type recorder struct {
	kernel.CallTx
	set *readSet
}

func (r recorder) Get(key string) ([]byte, bool) {
	r.set.add(key, false)
	return r.CallTx.Get(key)
}

func (r recorder) TTL(key string) time.Duration {
	r.set.add(key, false)
	return r.CallTx.TTL(key)
}

func (r recorder) Range(prefix, after string, reverse bool, yield func(string, []byte) bool) {
	r.set.add(prefix, true)
	r.CallTx.Range(prefix, after, reverse, yield)
}

func (r recorder) Rows(prefix string) query.Rows {
	r.set.add(prefix, true)
	return r.CallTx.Rows(prefix)
}

func (r recorder) File(ctx context.Context, name string) (storage.File, bool, error) {
	r.set.add(filePrefix+name, false)
	return r.CallTx.File(ctx, name)
}

func (r recorder) EachFile(ctx context.Context, from string, yield func(storage.File) bool) error {
	r.set.add(filePrefix, true)
	return r.CallTx.EachFile(ctx, from, yield)
}

func (r recorder) LockForWrite() error {
	r.set.external = true // a request with side effects follows
	return r.CallTx.LockForWrite()
}

func (r recorder) Invoke(c model.Call) (model.Result, error) {
	result, err := r.CallTx.Invoke(c)
	r.set.external = r.set.external || result.Changed
	return result, err
}

const notWatchable = "not_watchable"

// errEffect stops a rerun. The kernel logs it as a warning.
var errEffect = &errs.Error{Kind: errs.Refused, Status: 400, Code: notWatchable,
	Message: "A live query has ended, because repeating this call would write, set a cookie or have an outside effect."}

// readOnly is the transaction of a rerun. It prevents the effects that kernel.CallTx.Discard cannot take back.
type readOnly struct {
	kernel.CallTx
	watch   *Watch // nil in a nested call
	stopped bool   // a nested call has ended with errEffect, which the script may ignore
}

func (*readOnly) LockForWrite() error          { return errEffect }
func (*readOnly) ReserveEmails(_, _ int) error { return nil }
func (*readOnly) EmailRefused(error)           {}

func (r *readOnly) Fetch(ctx context.Context, request *outgoing.Request) (outgoing.Response, error) {
	if r.watch != nil {
		defer r.watch.turn.fetching()()
	}
	return r.CallTx.Fetch(ctx, request)
}

func (r *readOnly) Invoke(c model.Call) (model.Result, error) {
	c.Rerun = true
	result, err := r.CallTx.Invoke(c)
	r.stopped = r.stopped || err != nil && errs.From(err).Code == notWatchable
	return result, err
}

// run calls the script. A rerun has no effect: a guard's changes are discarded, and any other change results in errEffect.
func run(ctx context.Context, vm kernel.VM, tx kernel.CallTx, r *model.Request) (model.Result, error) {
	if !r.Call.Rerun {
		return vm.Call(ctx, tx, *r)
	}
	limited := &readOnly{CallTx: tx}
	limited.watch, _ = r.Call.Watch.(*Watch)
	result, err := vm.Call(ctx, limited, *r)
	wrote := tx.Discard() || slices.ContainsFunc(result.Header, func(f model.Field) bool { return f.Name == "Set-Cookie" })
	if (wrote || limited.stopped) && !vm.Unchanged() { // its variables may reflect the changes
		vm.Spend()
	}
	if limited.stopped || err == nil && wrote && !r.Call.Guard {
		return model.Result{}, errEffect
	}
	return result, err
}
