package kernel

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

const (
	maxBatch    = 16 << 20 // bytes of commits in one batch
	largeCommit = 1 << 20  // one of more bytes has a batch of its own
	// minSecondBatch is how many commits are worth a second batch while storage still has the first.
	minSecondBatch = 16
)

// pending is a commit on its way to storage.
type pending struct {
	o      *object
	live   *live // the state that it builds on
	commit storage.Commit
	size   int

	done chan struct{} // closed once err is set
	err  error         // nil: durable

	replicated bool   // another station made it
	dueChanged bool   // it changes when the object is due
	sessions   string // of the object with it
}

// pipeline sends the commits of all objects to storage in batches. While one is on its way the next
// gathers. The order of an object's commits is the order in which they were added; but those of other
// objects take turns with large commits, which may take storage most of a second.
type pipeline struct {
	store    Store
	log      *slog.Logger
	limit    int
	observer Observer

	replicate func([]storage.Commit) // Options.Committed

	mu        sync.Mutex
	waiting   []*pending
	bytes     int           // of waiting commits and those on their way
	inflight  int           // batches on their way, at most two
	overtaken bool          // a batch has gone before the oldest commit, which is large
	sending   bool          // a goroutine hands batches over, and looks for more before it leaves
	closed    chan struct{} // closed once nothing is on its way; nil until the pipeline is closed
	entries   entries       // of all objects
}

// add takes a commit, or refuses it where too much is waiting. Its caller calls send next, holding no lock.
func (p *pipeline) add(c *pending) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed != nil {
		return errs.New(errs.Unavailable, "stopping", "The station is stopping; nothing was changed.")
	}
	if p.bytes > 0 && p.bytes+c.size > p.limit {
		return errs.New(errs.Unavailable, "storage_behind", "The storage is behind with %d bytes of changes; nothing was changed. Try again shortly.", p.bytes)
	}
	p.entries.number(c)
	p.bytes += c.size
	p.waiting = append(p.waiting, c)
	return nil
}

// close takes nothing more and waits for what is on its way. Its error is ctx's, where
// that ends first.
func (p *pipeline) close(ctx context.Context) error {
	p.mu.Lock()
	if p.closed == nil {
		p.closed = make(chan struct{})
		p.closeIfIdle()
	}
	p.mu.Unlock()
	select {
	case <-p.closed:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// closeIfIdle ends a closed pipeline that has nothing left. The caller holds p.mu.
func (p *pipeline) closeIfIdle() {
	if p.closed != nil && p.inflight == 0 && len(p.waiting) == 0 {
		close(p.closed)
	}
}

// send hands over the batches that can go. One goroutine at a time does, so they reach storage in their order.
func (p *pipeline) send() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.sending {
		return
	}
	p.sending = true
	for len(p.waiting) > 0 && (p.inflight == 0 || p.inflight == 1 && len(p.waiting) >= minSecondBatch) {
		batch := p.next()
		p.inflight++
		p.mu.Unlock()
		p.submit(batch)
		p.mu.Lock()
	}
	p.sending = false
}

// next takes out the oldest commits. If the oldest is a large one, others go first every second time.
func (p *pipeline) next() []*pending {
	n, size := 0, 0
	for n < len(p.waiting) && p.waiting[n].size <= largeCommit && size+p.waiting[n].size <= maxBatch {
		size += p.waiting[n].size
		n++
	}
	if n == 0 {
		if p.overtaken = !p.overtaken; p.overtaken {
			if batch := p.overtake(); len(batch) > 0 {
				return batch
			}
		}
		n, p.overtaken = 1, false
	}
	batch := p.waiting[:n:n]
	p.waiting = p.waiting[n:]
	return batch
}

// overtake takes out a batch of the commits that are not large and not behind another of
// their own object.
func (p *pipeline) overtake() (batch []*pending) {
	behind, size := map[*object]bool{}, 0
	var rest []*pending
	for _, c := range p.waiting {
		if behind[c.o] || c.size > largeCommit || size+c.size > maxBatch {
			behind[c.o] = true
			rest = append(rest, c)
			continue
		}
		batch, size = append(batch, c), size+c.size
	}
	p.waiting = rest
	return batch
}

// submit hands a batch to storage. Who brings its answer goes on with what waits.
func (p *pipeline) submit(batch []*pending) {
	commits := make([]storage.Commit, len(batch))
	for i, c := range batch {
		commits[i] = c.commit
	}
	// No deadline: whether the batch landed is known only from storage's answer
	// or its death, and until then nothing may be loaded that it could still
	// change. Callers have deadlines of their own, and the limit bounds what waits.
	began := time.Now()
	p.store.Begin(commits, func(results []error) {
		p.complete(batch, BatchEvent{Commits: commits, Errors: results, Took: time.Since(began)})
		p.mu.Lock()
		p.inflight--
		p.closeIfIdle()
		p.mu.Unlock()
		p.send()
	})
}

// complete passes storage's results for a batch to the observer, to replication and to the waiting callers.
func (p *pipeline) complete(batch []*pending, e BatchEvent) {
	for i, c := range batch {
		if e.Errors[i] != nil {
			c.err = p.uncertain(&c.commit, e.Errors[i])
			e.Errors[i] = c.err
			p.fail(c)
		}
	}
	if p.replicate != nil {
		p.replicateBatch(batch)
	}
	p.mu.Lock()
	p.observer.Committed(e)
	p.mu.Unlock()
	p.resolve(batch)
}

// replicateBatch hands over what calls have changed, see Options.Committed.
func (p *pipeline) replicateBatch(batch []*pending) {
	var commits []storage.Commit
	for _, c := range batch {
		if c.err == nil && !c.replicated && hasData(&c.commit) {
			commits = append(commits, c.commit)
			commits[len(commits)-1].Runs = c.sessions
		}
	}
	if len(commits) > 0 {
		p.replicate(commits)
	}
}

// fail breaks the object of a commit that was not stored, and takes back the
// commits that were made on top of it and have not been sent.
func (p *pipeline) fail(c *pending) {
	c.o.fail(c.live)
	p.mu.Lock()
	kept := p.waiting[:0:0]
	var dropped []*pending
	for _, w := range p.waiting {
		if w.live == c.live {
			w.err = builtOn(c.err)
			dropped = append(dropped, w)
		} else {
			kept = append(kept, w)
		}
	}
	p.waiting = kept
	p.mu.Unlock()
	p.resolve(dropped)
}

// builtOn is the error of a commit behind one that was not stored.
func builtOn(err error) error {
	return errs.Wrap(errs.Unavailable, "kernel.Commit", err, "An earlier change of the object could not be stored, and this one builds on it; it was not stored. Try again.")
}

// resolve tells those who wait that the outcome of commits is known. Their bytes
// count no more by then: nobody is refused for a change that was answered.
func (p *pipeline) resolve(list []*pending) {
	p.mu.Lock()
	p.bytes -= sizeOfAll(list)
	p.mu.Unlock()
	for _, c := range list {
		// The newest one of an object stays, maybe for long. Of what it holds
		// nobody reads more than the names of its uploads.
		c.commit.State, c.commit.Entries, c.commit.Version = nil, nil, nil
		c.o.resolved(c)
	}
}

// uncertain gives the error of a commit as its callers get it, whatever storage called
// it: a 503 where storage says that it was not stored, else a 504.
func (p *pipeline) uncertain(c *storage.Commit, err error) error {
	e := errs.From(err)
	switch e.Kind {
	case errs.Unavailable, errs.Unknown, errs.StaleEpoch:
		return err
	case errs.OutOfSequence: // it was on its way when one before it failed
		return builtOn(err)
	case errs.Invalid, errs.TooLarge:
		if e.Code == "no_upload" { // storage was started again since the bytes came, or an hour has passed; or storage does not take it for what it gave
			p.log.Warn("uploaded bytes are gone", "object", c.Object, "request_id", c.RequestID, "error", err)
			return uploadLost("kernel.Commit", err)
		}
		// The kernel made a commit that it should not have.
		p.log.Error("storage refused a commit", "object", c.Object, "sequence", c.Sequence, "request_id", c.RequestID, "error", err)
		return errs.Wrap(errs.Unavailable, "kernel.Commit", err, "The storage refused the change, and nothing was stored; the station's log says why.")
	}
	return errs.Wrap(errs.Unknown, "kernel.Commit", err, "The change was not acknowledged and may or may not have been stored.")
}

func sizeOfAll(list []*pending) (n int) {
	for _, c := range list {
		n += c.size
	}
	return n
}

// sizeOf is about how many bytes a commit has on its way.
func sizeOf(c *storage.Commit) int {
	n := 128
	for i := range c.State {
		n += ChangeOverhead + len(c.State[i].Key) + len(c.State[i].Value)
	}
	for i := range c.Entries {
		n += ChangeOverhead + len(c.Entries[i].Message) + len(c.Entries[i].Fields)
	}
	for i := range c.Files {
		n += ChangeOverhead + len(c.Files[i].Name) + len(c.Files[i].Type)
	}
	if c.Version != nil {
		n += 256 + len(c.Version.Text)
	}
	return n
}
