package readset

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/transport"
)

const (
	minInterval = 100 * time.Millisecond // between two results for one watcher
	sendCost    = 500 * time.Microsecond // limits an object to 2,000 results per second; more would delay the responses to its writers
	byteCost    = 10 * time.Nanosecond   // the same for large results
	idleTime    = 30 * time.Millisecond  // a rerun that has not yielded for this long is waiting; see model.Request.Yield
)

// ErrEnded means that a watched route no longer returns a result that can be sent, or that a guard's answer has changed.
var ErrEnded = errs.New(errs.Conflict, "", "The live query has ended.")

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
	if c.Guard {
		r.Watched = r.Passed && c.Rerun // the first call's listener may also stand in for a subscription
		return
	}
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
		e := json.NewEncoder(&line)
		e.SetEscapeHTML(false)
		_ = e.Encode(string(r.Body)) // encoding a string cannot fail
	}
	return bytes.TrimSpace(line.Bytes())
}

// Start takes the first call's result, and returns the data of the start event. It returns errs.Invalid (not_watchable) if a route has had
// an effect outside its object.
func (w *Watch) Start(r *model.Result) ([]byte, error) {
	if r.External && !w.call.Guard {
		return nil, errs.New(errs.Invalid, errEffect.Code, "This route has effects outside its object, so it cannot be watched.")
	}
	w.sum = sha256.Sum256(r.Body)
	return eventData(r), nil
}

// Next waits until the result differs from the last one, and returns its event data. Any error ends the live query. The error is
// context.Canceled if the hub has closed the listener.
func (w *Watch) Next(ctx context.Context) (data []byte, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(w.revoked, cancel)()
	for data == nil && err == nil {
		timeutil.Sleep(ctx, minInterval)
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
	sum := sha256.Sum256(r.Body)
	switch {
	case w.revoked.Err() != nil || ctx.Err() != nil:
		return nil, context.Canceled
	case err != nil:
		return nil, err
	case !r.Watched, w.call.Guard && sum != w.sum:
		return nil, ErrEnded
	case sum == w.sum:
		return nil, nil
	}
	w.sum = sum
	w.cache.sent.Add(int64(sendCost + byteCost*time.Duration(len(r.Body))))
	return eventData(&r), nil
}

func (w *Watch) rerun(ctx context.Context) (_ model.Result, err error) {
	if err := w.revoked.Err(); err != nil {
		return model.Result{}, err
	}
	w.turn, err = w.cache.takeTurn(ctx, w.call.Object, w.call.IP)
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

// turn is the permission for one rerun.
type turn struct {
	cache  *cache
	idle   *time.Timer   // gives up the core
	took   time.Duration // the script's running time
	unlock []func()      // nil once the turn has ended
}

// takeTurn waits until a rerun may start. Each client address has at most one rerun in the later queues, so addresses take turns. Each
// object has at most one in its mailbox, so a writer waits for at most one.
func (c *cache) takeTurn(ctx context.Context, object id.Object, client netip.Addr) (_ *turn, err error) {
	s, t := c.station, &turn{cache: c}
	defer func() {
		if err != nil {
			t.release()
		}
	}()
	unlock, err := s.clients.Lock(ctx, id.Object(transport.ClientKey(client).String()))
	if err != nil {
		return nil, err
	}
	t.unlock = append(t.unlock, unlock)
	unlock, err = s.objects.Lock(ctx, object)
	if err != nil {
		return nil, err
	}
	t.unlock = append(t.unlock, unlock)
	c.rest(time.Duration(c.sent.Swap(0)))
	if pause := time.Until(c.rested); pause > time.Millisecond { // shorter pauses add up
		timeutil.Sleep(ctx, pause)
	}
	if err := s.cores.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	unlock = sync.OnceFunc(func() { s.cores.Release(1) })
	t.unlock, t.idle = append(t.unlock, unlock), time.AfterFunc(idleTime, unlock)
	return t, nil
}

// rest postpones the object's next rerun. The caller has the object's turn.
func (c *cache) rest(d time.Duration) {
	c.rested = time.Now().Add(max(0, time.Until(c.rested)) + d)
}

// computing returns a model.Request.Yield that keeps the turn's core.
func (t *turn) computing(yield func()) func() {
	return func() {
		t.idle.Stop()
		yield()
		t.idle.Reset(idleTime)
	}
}

// end ends the turn, unless it has already ended. The object rests for as long as the rerun took, which leaves other calls half of its time.
func (t *turn) end() {
	t.idle.Stop()
	if t.unlock != nil {
		t.cache.rested = t.cache.rested.Add(t.took) // an earlier pause is still due
		t.cache.rest(t.took)
		t.release()
	}
}

func (t *turn) release() {
	for _, unlock := range slices.Backward(t.unlock) {
		unlock()
	}
	t.unlock = nil
}
