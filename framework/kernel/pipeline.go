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
	largeCommit = 1 << 20  // size in bytes above which a commit gets its own batch
	// minSecondBatch is the number of waiting commits that justifies a second batch while the first is in flight.
	minSecondBatch = 16
)

// pending is a commit that was passed to the pipeline.
type pending struct {
	o      *object
	live   *live // the state that the commit builds on
	commit storage.Commit
	size   int

	done chan struct{} // closed once err is set
	err  error         // nil if the commit is durable

	created    func() // see Instances.Admit; nil unless the commit creates an instance
	replicates bool   // the commit goes to Options.Replicate
	dueChanged bool   // the commit changes the object's due time
	clears     bool   // the commit ends the object's incarnation
	wakesJobs  bool   // see the function of that name
	timelines  string // the object's timelines after this commit
}

// pipeline implements group commit: it sends the commits of all objects to storage in batches, and collects the next
// batch while one is in flight. Each object's commits keep their order. A large commit can take most of a second, so
// large commits alternate with batches from other objects.
type pipeline struct {
	store    Store
	log      *slog.Logger
	limit    int
	observer Observer

	replicate func([]storage.Commit) // Options.Replicate

	mu        sync.Mutex
	waiting   []*pending
	bytes     int           // size of the waiting and in-flight commits
	inflight  int           // batches in flight, at most two
	overtaken bool          // a batch has overtaken the large commit at the head of the queue
	sending   bool          // a goroutine is running send and will check for more commits before returning
	closed    chan struct{} // nil until close is called; closed once the pipeline has drained
	entries   entries
}

// add queues a commit, or rejects the commit if too many bytes are pending. The caller must then call send without
// holding any lock.
func (p *pipeline) add(c *pending) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed != nil {
		return errs.New(errs.Unavailable, "stopping", "The station is stopping. Nothing was changed.")
	}
	c.size = min(c.size, max(maxBatch, p.limit/2)) // a commit with a large history must not need the whole backlog for itself
	if p.bytes > 0 && p.bytes+c.size > p.limit {
		return errs.New(errs.Unavailable, "storage_behind",
			"Storage has a backlog of %d bytes. Nothing was changed. Try again shortly.", p.bytes)
	}
	p.entries.number(c)
	p.bytes += c.size
	p.waiting = append(p.waiting, c)
	return nil
}

// close rejects further commits and waits for pending commits to finish. It returns ctx.Err() if ctx is done first.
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

// closeIfIdle finishes closing the pipeline once it has drained. The caller holds p.mu.
func (p *pipeline) closeIfIdle() {
	if p.closed != nil && p.inflight == 0 && len(p.waiting) == 0 {
		close(p.closed)
	}
}

// send submits the batches that are ready. Only one goroutine sends at a time, so batches reach storage in order.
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

// next removes and returns the next batch. If the oldest commit is large, one batch of other commits may overtake it.
func (p *pipeline) next() []*pending {
	n, size := 0, 0
	for n < len(p.waiting) && p.waiting[n].size <= largeCommit && size+p.waiting[n].size <= maxBatch {
		size += p.waiting[n].size
		n++
	}
	if n == 0 {
		p.overtaken = !p.overtaken
		if p.overtaken {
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

// overtake removes and returns a batch of small commits that do not follow a skipped commit of the same object.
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

// submit passes a batch to storage. The goroutine that delivers the results sends the next batch.
func (p *pipeline) submit(batch []*pending) {
	commits := make([]storage.Commit, len(batch))
	for i, c := range batch {
		commits[i] = c.commit
	}
	// There is no deadline: whether the batch was stored is known only once storage responds or dies, and until then
	// the batch's objects must not be reloaded. Callers have their own deadlines, and p.limit bounds the backlog.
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

// replicateBatch passes this station's durable data commits to Options.Replicate.
func (p *pipeline) replicateBatch(batch []*pending) {
	var commits []storage.Commit
	for _, c := range batch {
		if c.err == nil && c.replicates {
			commits = append(commits, c.commit)
			commits[len(commits)-1].Timelines = c.timelines
		}
	}
	if len(commits) > 0 {
		p.replicate(commits)
	}
}

// fail invalidates the in-memory state behind a failed commit, and fails the unsent commits that build on that commit.
func (p *pipeline) fail(c *pending) {
	c.o.fail(c.live)
	p.mu.Lock()
	kept := p.waiting[:0:0]
	var dropped []*pending
	for _, w := range p.waiting {
		if w.live == c.live {
			w.err = errUnstoredState(c.err)
			dropped = append(dropped, w)
		} else {
			kept = append(kept, w)
		}
	}
	p.waiting = kept
	p.mu.Unlock()
	p.resolve(dropped)
}

// resolve wakes the goroutines waiting for commits whose outcome is known. It first subtracts the commits from the
// pending byte count, so that a finished commit never causes the next commit to be rejected.
func (p *pipeline) resolve(list []*pending) {
	p.mu.Lock()
	for _, c := range list {
		p.bytes -= c.size
	}
	p.mu.Unlock()
	for _, c := range list {
		// An object keeps its newest commit indefinitely, but only the upload IDs are still needed.
		c.commit.State, c.commit.Entries, c.commit.Version = nil, nil, nil
		c.o.resolved(c)
	}
}

// uncertain translates a storage error for the commit's callers. The result is a 503 if the commit was definitely not
// stored, and a 504 otherwise.
func (p *pipeline) uncertain(c *storage.Commit, err error) error {
	e := errs.From(err)
	switch e.Kind {
	case errs.Unavailable, errs.Unknown, errs.Fenced:
		return err
	case errs.OutOfSequence: // the commit was in flight when an earlier commit failed
		return errUnstoredState(err)
	case errs.Invalid, errs.TooLarge:
		if e.Code == "no_upload" { // the upload has expired, storage has restarted, or storage does not recognize the ID
			p.log.Warn("upload is no longer available", "object", c.Object, "request_id", c.RequestID, "error", err)
			return uploadLost("kernel.Commit", err)
		}
		// An invalid commit is a kernel bug.
		p.log.Error("storage rejected a commit", "object", c.Object, "sequence", c.Sequence, "request_id", c.RequestID, "error", err)
		return errs.Wrap(errs.Unavailable, "kernel.Commit", err,
			"Storage rejected the change, so nothing was saved. See the station's log for details.")
	}
	return errs.Wrap(errs.Unknown, "kernel.Commit", err, "Storage did not confirm the change, so it may or may not have been saved.")
}

// sizeOf returns the approximate encoded size of a commit in bytes.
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
