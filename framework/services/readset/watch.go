package readset

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

const (
	minInterval   = 100 * time.Millisecond // between two results for one watcher
	sendCost      = 500 * time.Microsecond // limits an object to 2,000 results per second; more would delay the responses to its writers
	byteCost      = 10 * time.Nanosecond   // the same for large results
	guardInterval = time.Second            // replaces minInterval for a guard, which also runs before each result
)

// errEnded means that a watched route no longer returns a result that can be sent, or that a guard's decision has changed.
var errEnded = errs.New(errs.Conflict, "", "The live query has ended.")

// InvokeFunc runs a call, like kernel.Dispatcher.Invoke.
type InvokeFunc func(context.Context, model.Call) (model.Result, error)

// Watch is one client's live query on a route, or on the guard in front of it. The methods are safe for concurrent use.
type Watch struct {
	call    model.Call // without the query and the headers
	invoke  InvokeFunc
	revoked context.Context // done once the hub has closed the listener
	revoke  func()

	mu       sync.Mutex // held during a rerun, whose call may then use the remaining fields
	cache    *cache
	set      *readSet
	replaced chan struct{} // see awaitChange
	turn     *turn         // of the latest rerun; nil during the first call
	sum      [sha256.Size]byte
}

// NewWatch makes c, which must have a Listener, the first call of a live query. If its result is Watched, continue with Start. The caller
// must Close the Watch. For each rerun, invoke must add Call.Query and Call.Header, which take too much memory to keep.
func NewWatch(c *model.Call, invoke InvokeFunc) *Watch {
	w := &Watch{invoke: invoke}
	w.revoked, w.revoke = context.WithCancel(context.Background())
	c.Watch = w
	w.call = *c
	w.call.Rerun, w.call.Listener, w.call.Query, w.call.Header = true, nil, nil, nil
	return w
}

// follow replaces the watcher's read set. The caller holds c.mu.
func (w *Watch) follow(c *cache, set *readSet) {
	if w.cache != nil && w.cache != c { // the object was deleted, so the listener is closed
		return
	}
	c.index.hold(set)
	if w.set != nil {
		c.index.release(w.set)
	}
	w.cache, w.set = c, set
}

// accept marks a result that can be watched. The kernel then subscribes the first call's listener, only so that the hub can close it.
func (w *Watch) accept(c *model.Call, r *model.Result) {
	isStream := strings.HasPrefix(mediaType(r), "text/event-stream")
	r.Watched = r.Status == http.StatusOK && r.File == nil && r.Topics == nil && !isStream && utf8.Valid(r.Body)
	if c.Rerun {
		return
	}
	c.Listener.Revoke = nil // the kernel may run the call twice
	if r.Watched {
		r.Topics, c.Listener.Revoke = append([]string{}, r.Attached...), w.revoke
	}
}

// acceptGuard marks the result of a guard's rerun if it passes the same fields.
func (w *Watch) acceptGuard(tx model.Object, r *model.Result) error {
	r.Watched = r.Passed && sha256.Sum256(eventData(r)) == w.sum
	if r.Passed && !r.Watched {
		return tx.Log(storage.Info, "a live query has ended, because object.before now stores different fields in call", nil)
	}
	return nil
}

func mediaType(r *model.Result) string {
	if i := slices.IndexFunc(r.Header, func(f model.Field) bool { return f.Name == "Content-Type" }); i >= 0 {
		return strings.ToLower(r.Header[i].Value)
	}
	return ""
}

// eventData returns a result as one line of JSON. Text becomes a string.
func eventData(r *model.Result) []byte {
	var line bytes.Buffer
	if media, _, _ := strings.Cut(mediaType(r), ";"); !strings.HasSuffix(media, "json") || json.Compact(&line, r.Body) != nil {
		text, _ := textutil.JSON(string(r.Body)) // encoding a string cannot fail
		return text
	}
	return line.Bytes()
}

// Start takes the first call's result, and returns the data of the start event. It returns errs.Invalid (not_watchable) if a route has had
// an effect outside its object.
func (w *Watch) Start(r *model.Result) ([]byte, error) {
	if !w.call.Guard && w.set.external {
		return nil, errs.New(errs.Invalid, notWatchable, "This route has effects outside its object, so it cannot be watched.")
	}
	data := eventData(r)
	w.sum = sha256.Sum256(data)
	return data, nil
}

// Next waits until the result differs from the last one, and returns its event data. Any error ends the live query. The error is
// context.Canceled if the hub has closed the listener.
func (w *Watch) Next(ctx context.Context) (data []byte, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(w.revoked, cancel)()
	interval := minInterval
	if w.call.Guard {
		interval = guardInterval
	}
	for data == nil && err == nil {
		timeutil.Sleep(ctx, interval)
		if w.awaitChange(ctx) {
			data, err = w.Refresh(ctx)
		}
	}
	return data, err
}

// awaitChange waits until the read set is no longer valid, or ctx is done. It returns false if Refresh has replaced the set.
func (w *Watch) awaitChange(ctx context.Context) bool {
	w.mu.Lock()
	set, replaced := w.set, make(chan struct{})
	w.replaced = replaced
	w.mu.Unlock()
	var expired <-chan time.Time
	if !set.until.IsZero() {
		expired = time.After(time.Until(set.until))
	}
	select {
	case <-replaced:
		return false
	case <-set.stale:
	case <-expired:
	case <-ctx.Done():
	}
	return true
}

// Refresh is like Next, but reruns the call without waiting for a change. It returns nil if the result is the same.
func (w *Watch) Refresh(ctx context.Context) ([]byte, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.replaced != nil {
		close(w.replaced)
		w.replaced = nil
	}
	r, err := w.rerun(ctx)
	for errs.Is(err, errs.Busy) { // overload only makes a watcher late
		timeutil.Sleep(ctx, time.Second)
		r, err = w.rerun(ctx)
	}
	data := eventData(&r)
	sum := sha256.Sum256(data)
	switch {
	case w.revoked.Err() != nil || ctx.Err() != nil:
		return nil, context.Canceled
	case err != nil:
		return nil, err
	case !r.Watched:
		return nil, errEnded
	case sum == w.sum:
		w.cache.rest(-sendCost, 0) // see takeTurn
		return nil, nil
	}
	w.sum = sum
	w.cache.rest(byteCost*time.Duration(len(data)), 0)
	return data, nil
}

func (w *Watch) rerun(ctx context.Context) (_ model.Result, err error) {
	if err := w.revoked.Err(); err != nil {
		return model.Result{}, err
	}
	w.turn, err = w.cache.takeTurn(ctx, w.call.IP, w.set)
	if err != nil {
		return model.Result{}, err
	}
	defer w.turn.end()
	ctx, cancel := context.WithCancel(ctx) // as Invoke requires
	defer cancel()
	c := w.call
	c.RequestID = id.NewRequest()
	return w.invoke(ctx, c)
}

// Close ends the live query, after any rerun in progress. It may be called more than once.
func (w *Watch) Close() {
	w.revoke()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.cache != nil {
		w.cache.mu.Lock()
		defer w.cache.mu.Unlock()
		w.cache.index.release(w.set)
		w.cache = nil
	}
}
