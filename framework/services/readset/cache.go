// Package readset implements cached responses and live queries. Both rest on a call's read set: the keys and files that it has looked up.
// A result holds until a commit changes one of them. See DESIGN.md.
package readset

import (
	"context"
	"encoding/binary"
	"hash/maphash"
	"net/http"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dbbasic/station/framework/internal/fairqueue"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/storage"
)

const (
	maxBytes   = 2 << 20          // of one object's cached responses
	maxBody    = 1 << 20          // bytes
	maxKeptKey = 1 << 10          // bytes of readSet.key, which each watcher may hold a copy of
	shareTime  = time.Second      // how long other watchers can receive the result of a rerun
	pollTime   = 25 * time.Second // how long a watcher keeps a result that depends on more than its read set
)

// Station holds what the caches of a station's objects share.
type Station struct {
	seed maphash.Seed
	seen [1 << 14]atomic.Uint32 // see repeated

	queues fairqueue.Semaphores // see takeTurn
	cores  int
}

// New returns a Station whose reruns use half of GOMAXPROCS, and one more while both cheap and slow reruns are running.
func New() *Station {
	return &Station{seed: maphash.MakeSeed(), cores: max(1, runtime.GOMAXPROCS(0)/2)}
}

// NewCache implements kernel.Options.NewCache.
func (s *Station) NewCache() kernel.Cache { return &cache{station: s} }

// repeated reports whether a request key has probably been seen recently. Only then is its response cached, so that unique URLs cost almost
// nothing and evict nothing. This is the doorkeeper of TinyLFU (Einziger, Friedman and Manes, 2017).
func (s *Station) repeated(key []byte) bool {
	hash := maphash.Bytes(s.seed, key)
	n, tag := uint64(len(s.seen)), uint32(hash>>32)
	first, second := s.seen[hash%n].Swap(tag), s.seen[hash/n%n].Swap(tag) // two keys rarely share both places
	return first == tag || second == tag
}

// cache holds one object's cached responses, and the read sets of those and of its watchers.
type cache struct {
	station *Station

	mu        sync.Mutex
	responses map[string]*response // by request key
	bytes     int
	index     *index    // nil until a call is recorded, like responses and end
	runs      uint64    // number of the newest read set
	running   int       // calls that are being recorded
	end       *change   // the empty last element of the list that those calls will read
	rested    time.Time // see rest
	variables bool      // a call has changed a VM
}

// change is an element of the list of commits that were made while calls were detached.
type change struct {
	names []string
	all   bool
	next  *change
}

// response is a cached response, or the result of a rerun that other watchers can receive.
type response struct {
	*readSet
	result      model.Result
	redact      []string  // see model.Request.Redact
	sharedUntil time.Time // zero unless the result comes from a rerun
	bytes       int
}

// isRead reports whether a request key describes everything that a call passes to a script whose result is not model.Personal.
func isRead(c *model.Call) bool {
	hasBody := len(c.Body)+len(c.Form)+len(c.Uploads) > 0
	return (c.Method == http.MethodGet || c.Method == http.MethodHead) && !hasBody && !c.Guard && len(c.Chain) == 0
}

// appendKey appends a call's request key.
func appendKey(key []byte, r *model.Request) []byte {
	add := func(texts ...string) {
		key = binary.AppendUvarint(key, uint64(len(texts)))
		for _, text := range texts {
			key = append(binary.AppendUvarint(key, uint64(len(text))), text...)
		}
	}
	c := &r.Call
	key = binary.AppendUvarint(key, r.Version)
	add(string(c.Object), c.Method, c.Host, c.Path, c.Mount, c.Route, c.RawQuery, string(c.Passed))
	add(strconv.FormatBool(c.Secure), strconv.FormatBool(c.Visitor), strconv.FormatBool(c.IP.IsValid()))
	add(c.Redact...)
	for _, f := range c.Query {
		add(f.Name, f.Value)
	}
	return key
}

// Call implements kernel.Cache.
func (c *cache) Call(ctx context.Context, vm kernel.VM, tx kernel.CallTx, r model.Request) (result model.Result, err error) {
	w, _ := r.Call.Watch.(*Watch)
	if w != nil && w.turn != nil {
		r.Yield = w.turn.computing(r.Yield)
		defer func(began time.Time) {
			w.turn.took += time.Since(began)
			if err == nil { // otherwise the kernel may retry. Waiting for storage too would cost a disk flush per watcher.
				w.turn.end()
			}
		}(time.Now())
	}
	var key []byte
	if vm.Unchanged() {
		defer c.noteVariables(vm)
		if isRead(&r.Call) && !r.Absent {
			key = appendKey(make([]byte, 0, 256), &r)
		}
	}
	found, stored := c.find(key, tx, w)
	switch {
	case found != nil:
		result, *r.Redact = found.result, found.redact
	case w != nil || stored || key != nil && c.station.repeated(key):
		result, err = c.record(ctx, vm, tx, &r, string(key), w)
	default:
		return run(ctx, vm, tx, &r)
	}
	switch {
	case w == nil, err != nil:
	case !r.Call.Guard:
		w.accept(&r.Call, &result)
	case r.Call.Rerun:
		err = w.acceptGuard(tx, &result)
	}
	return result, err
}

// noteVariables invalidates all read sets if a call has made the first change to a VM. Any of them may depend on its variables.
func (c *cache) noteVariables(vm kernel.VM) {
	if vm.Unchanged() || vm.Spent() {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.variables = true
	if c.index != nil {
		c.apply([]string{readByAll})
	}
}

// find returns the response for a request key, if one is valid, and passes its read set to w. stored is set even if it is not valid.
func (c *cache) find(key []byte, tx kernel.CallTx, w *Watch) (valid *response, stored bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := c.responses[string(key)]
	if r == nil {
		return nil, false
	}
	now := tx.Now()
	current := r.result.Reuse == model.Cacheable && !r.isStale() && !now.Before(r.from) && (r.until.IsZero() || now.Before(r.until))
	if !current && (w == nil || w.turn == nil || !r.replaces(w.set)) {
		return nil, true
	}
	if w != nil {
		w.follow(c, r.readSet)
	}
	return r, true
}

// replaces reports whether a watcher with the given read set can receive r. A watcher takes any recent result that is newer than its own.
// Otherwise, frequent writes would cost one rerun per watcher.
func (r *response) replaces(set *readSet) bool {
	return r.number > set.number && !time.Now().After(r.sharedUntil)
}

// canShare reports whether another watcher's rerun has left a result that replaces the given read set.
func (c *cache) canShare(set *readSet) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := c.responses[set.key]
	return r != nil && r.replaces(set)
}

// record runs the script and registers its read set. The key is empty if the result must not be stored, and w may be nil.
func (c *cache) record(ctx context.Context, vm kernel.VM, tx kernel.CallTx, r *model.Request, key string, w *Watch) (model.Result, error) {
	set := &readSet{reads: []read{{readByAll, true}}, from: tx.Now(), stale: make(chan struct{})}
	missed, began := c.begin(set), time.Now()
	result, err := run(ctx, vm, recorder{tx, set}, r)
	set.slow = time.Since(began) >= slowTime
	if result.Reuse != model.Personal && len(key) <= maxKeptKey {
		set.key = key
	}
	if !vm.Unchanged() { // its variables may hold the value of any key
		set.reads = everything
	}
	reusable := result.Reuse == model.Cacheable || result.Reuse == model.Shared && r.Call.Rerun
	if reusable || w != nil {
		set.endWithKeys(tx)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.running--
	if err != nil {
		return result, err
	}
	if result.Reuse != model.Cacheable || c.variables { // a detached call may bring a changed VM back
		set.endBy(time.Now().Add(pollTime))
	}
	for ; missed != c.end; missed = missed.next {
		reusable = reusable && !missed.all
		if missed.all || !set.isStale() && slices.ContainsFunc(missed.names, set.contains) {
			set.invalidate()
		}
	}
	if w != nil {
		w.follow(c, set)
	}
	if reusable && key != "" && len(result.Body) <= maxBody {
		c.store(key, newResponse(set, result, r))
	}
	return result, nil
}

// begin numbers the read set of a call that is about to run, and returns the list of the changes that the call will miss.
func (c *cache) begin(set *readSet) *change {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.index == nil {
		c.index, c.responses, c.end = newIndex(), map[string]*response{}, &change{}
	}
	c.runs++
	c.running++
	set.number = c.runs
	return c.end
}

func newResponse(set *readSet, result model.Result, of *model.Request) *response {
	const overhead, itemOverhead = 1 << 10, 96 // bytes
	r := &response{readSet: set, result: result, redact: *of.Redact, bytes: overhead + cap(result.Body)}
	r.result.Cached, r.result.Header = true, nil
	for _, f := range result.Header { // its strings may be parts of larger ones
		r.result.Header = append(r.result.Header, model.Field{Name: strings.Clone(f.Name), Value: strings.Clone(f.Value)})
		r.bytes += itemOverhead + len(f.Name) + len(f.Value)
	}
	for _, read := range set.reads {
		r.bytes += itemOverhead + len(read.name)
	}
	if of.Call.Rerun {
		r.sharedUntil = time.Now().Add(shareTime)
	}
	return r
}

// store adds a response, and evicts others at random to make room. The caller holds c.mu.
func (c *cache) store(key string, r *response) {
	c.remove(key)
	c.responses[key] = r
	c.bytes += len(key) + r.bytes
	c.index.hold(r.readSet)
	c.shrink(maxBytes)
}

func (c *cache) shrink(bytes int) {
	for key := range c.responses {
		if c.bytes <= bytes {
			return
		}
		c.remove(key)
	}
}

func (c *cache) remove(key string) {
	if r := c.responses[key]; r != nil {
		delete(c.responses, key)
		c.bytes -= len(key) + r.bytes
		c.index.release(r.readSet)
	}
}

// Changed implements kernel.Cache. Discarding the data does not wake the watchers, or an evicted object would be loaded again at once. If
// the stored data differs, the kernel closes their listeners.
func (c *cache) Changed(commit *storage.Commit) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.index == nil:
	case commit == nil:
		c.shrink(0)
		c.responses = map[string]*response{} // an emptied map keeps its memory
		c.log(change{all: true})
	case c.running+c.index.readers.Len() > 0:
		c.apply(changedNames(commit))
	}
}

// apply invalidates the read sets that contain one of the names. The caller holds c.mu.
func (c *cache) apply(names []string) {
	for _, name := range names {
		c.index.invalidate(name)
	}
	c.log(change{names: names})
}

func (c *cache) log(latest change) {
	latest.next = &change{}
	*c.end, c.end = latest, latest.next
}

// Size implements kernel.Cache.
func (c *cache) Size() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.bytes
}

// Explain says whether the response to a successful dry run can be cached, and otherwise why not. For a call that is never cached, it
// returns "" unless the call keeps other responses from being cached.
func Explain(c *model.Call, r *model.Result) string {
	switch {
	case r.ChangedVM:
		return "After this call, none of the object's responses can be cached: " + r.Uncached + "."
	case !isRead(c):
		return ""
	case r.Reuse != model.Cacheable:
		return "The response cannot be cached: " + r.Uncached + "."
	case len(r.Body) > maxBody:
		return "The response cannot be cached: it is larger than 1 MiB."
	}
	return "The response can be cached."
}
