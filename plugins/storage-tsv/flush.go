package storagetsv

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage/text"
)

// flusher is the state of the background writer, which copies commits from the journal to the objects' files. The writer
// removes a segment once all of the segment's commits are durable in those files.
type flusher struct {
	mu      sync.Mutex // held during a round
	stop    context.CancelFunc
	running sync.WaitGroup       // tracks runFlusher and syncRegularly
	touched map[*object]struct{} // objects flushed since the last checkpoint
	merges  []*object            // objects whose state files need a merge
	failing []*object            // objects whose merge failed; retried in the next full round
	rows    int                  // number of rows in objects.tsv
	buf     []byte
	swept   int // position of the log retention sweep in the object list

	purged time.Time // purges that were due before this time have been queued
	purges []*object // objects that wait for a purge

	oversized map[*object]struct{} // objects whose logs will be trimmed at the next checkpoint
	removed   map[*object]uint64   // removed objects, each with the last journal segment that can hold its commits
}

// workQueues holds the work queued for the flusher.
type workQueues struct {
	changed queue
	merges  queue         // objects whose state files need a merge
	work    chan struct{} // signals that there is work
	urgent  chan struct{} // signals that a segment is full

	unchecked queue // objects whose logs might be oversized even without a recent write
}

// queue is a list of objects waiting for the flusher. It is safe for concurrent use.
type queue struct {
	mu   sync.Mutex
	list []*object
}

func (q *queue) add(o *object) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.list = append(q.list, o)
}

func (q *queue) drain() []*object {
	q.mu.Lock()
	defer q.mu.Unlock()
	list := q.list
	q.list = nil
	return list
}

// popLast removes and returns up to n of the most recently added objects.
func (q *queue) popLast(n int) []*object {
	q.mu.Lock()
	defer q.mu.Unlock()
	rest := max(len(q.list)-n, 0)
	list := slices.Clone(q.list[rest:])
	q.list = slices.Delete(q.list, rest, len(q.list)) // clears the pointers, which would keep removed objects in memory
	return list
}

func (d *workQueues) wake(urgent bool) {
	signal(d.work)
	if urgent {
		signal(d.urgent)
	}
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// roomPoll is the polling interval while waiting for the flusher to catch up.
const roomPoll = 5 * time.Millisecond

// waitForRoom applies backpressure: it blocks while the flusher is too far behind. It returns an error instead of
// waiting if the flusher is failing.
func (s *Store) waitForRoom(ctx context.Context) error {
	for {
		if err := ctx.Err(); err != nil {
			return errs.Wrap(errs.Unavailable, "storage.Commit", err, "The change was canceled before it was written.")
		}
		s.journalMu.Lock()
		sealed := len(s.journal.Sealed)
		s.journalMu.Unlock()
		if sealed <= maxSealed || s.isFull() { // the flusher may need a deletion to make progress
			return nil
		}
		if failed := s.problems[flusherPart].Load(); failed != nil {
			return errs.Wrap(errs.Unavailable, "storage.Commit", *failed, "%s. Nothing was stored.", vfs.Describe(*failed))
		}
		signal(s.queues.urgent)
		select {
		case <-time.After(roomPoll):
		case <-ctx.Done():
		}
	}
}

func (s *Store) startFlusher() {
	s.queues.work, s.queues.urgent = make(chan struct{}, 1), make(chan struct{}, 1)
	ctx, cancel := context.WithCancel(context.Background())
	s.flusher.stop = cancel
	s.flusher.oversized = map[*object]struct{}{}
	s.flusher.purged = s.now()
	for _, name := range s.objects.list() { // the limit may have been lowered, or a crash may have interrupted a trim
		s.queues.unchecked.add(s.objects.get(name))
	}
	for _, o := range s.objects.all() {
		if !o.tip.exists() {
			s.flusher.removed[o] = s.journal.Last
		}
	}
	if s.manual {
		return
	}
	s.flusher.running.Go(func() { s.runFlusher(ctx) })
	if s.fsync == fsyncInterval {
		s.flusher.running.Go(func() { s.syncRegularly(ctx) })
	}
}

// stopFlusher stops the flusher and waits for the current round to finish. It is idempotent.
func (s *Store) stopFlusher() {
	s.lifecycle.RLock()
	stop := s.flusher.stop
	s.lifecycle.RUnlock()
	if stop != nil {
		stop()
		s.flusher.running.Wait()
		s.setHealth(flusherPart, errors.New("Storage is shutting down."))
	}
}

// runFlusher is the flusher's goroutine. During a pause, only urgent work wakes the flusher; ordinary commits do not.
func (s *Store) runFlusher(ctx context.Context) {
	checkpoint := time.NewTimer(0) // fires at once, to checkpoint the replayed commits
	defer checkpoint.Stop()
	work := s.queues.work // nil during a pause
	var rested <-chan time.Time
	for {
		var recheck <-chan time.Time
		if s.isFull() {
			recheck = time.After(retryDelay)
		}
		due := false
		select {
		case <-ctx.Done():
			return
		case <-checkpoint.C:
			due = true
		case <-s.queues.urgent:
		case <-recheck:
		case <-work:
		case <-rested:
			work, rested = s.queues.work, nil
			continue
		}
		began := time.Now()
		if err := s.round(due); err != nil {
			s.log.Error("cannot flush commits; they remain in the journal", "error", err)
			select {
			case <-ctx.Done():
				return
			case <-time.After(retryDelay):
				signal(s.queues.urgent)
			}
		}
		work, rested = nil, time.After(cmp.Or(unsyncedModes[s.fsync].rest, s.pauseAfter(time.Since(began))))
		if due {
			checkpoint.Reset(checkpointEvery)
		}
		if s.dead.Load() {
			return
		}
	}
}

// pauseAfter returns how long to pause after a round of the given duration. The pause is at least flushDelay and grows with
// the round's duration, up to a cap, so that the flusher is busy only a small fraction of the time.
func (s *Store) pauseAfter(took time.Duration) time.Duration {
	return min(max(s.flushDelay, pauseRatio*took), pauseRatio*s.flushDelay)
}

// round flushes the pending commits and then merges the queued state files.
func (s *Store) round(all bool) error {
	s.flusher.mu.Lock()
	defer s.flusher.mu.Unlock()
	err := s.flush(all || s.isFull()) // a checkpoint frees the journal's space
	if s.releaseBallast(err) {
		err = s.flush(true)
	}
	if !s.dead.Load() {
		s.mergeAll(all)
		s.purge()
		if s.isFull() {
			s.growBallast()
		}
	}
	return err
}

// flush flushes the pending commits. It then runs a checkpoint if a segment is full, a log is oversized or the all
// argument is true.
func (s *Store) flush(all bool) error {
	s.journalMu.Lock()
	var err error
	if all {
		err = s.journal.Seal()
	}
	sealed := slices.Clone(s.journal.Sealed)
	s.journalMu.Unlock()
	// All commits in the sealed segments were published before this point, so they are either queued or already
	// flushed.
	if err == nil {
		err = s.flushAll()
	}
	if all {
		_ = s.dropUploads(s.expired) // failures are logged and must not block the checkpoint
	}
	if err == nil {
		s.checkLogs()
	}
	if err == nil && (len(sealed) > 0 || all || len(s.flusher.oversized) > 0) {
		err = s.checkpoint(sealed)
	}
	if err == nil { // last, because the checkpoint frees disk space
		err = s.saveLosses()
		if errors.Is(err, syscall.ENOSPC) { // the next round tries again; failing would block the commits that delete data
			err = nil
		}
	}
	if fe, ok := errors.AsType[vfs.SyncError](err); ok {
		s.failStop(fe)
	}
	if err != nil {
		s.setHealth(flusherPart, fmt.Errorf("%s: %w", vfs.Describe(err), err))
	} else {
		s.setHealth(flusherPart, nil)
		if all { // an unhealthy store receives no commits, so no commit would ever clear the journal's error
			s.setHealth(journalPart, nil)
		}
	}
	return err
}

// flushAll flushes the pending commits of every queued object. An object that fails is requeued and does not block the
// others.
func (s *Store) flushAll() error {
	defer func() {
		if cap(s.flusher.buf) > 4<<20 {
			s.flusher.buf = nil // do not retain an unusually large buffer
		}
	}()
	list, err := s.drainDirty()
	if err != nil {
		return err
	}
	var failed []error
	for _, d := range list {
		o := d.object
		err := s.flushObject(o, d.view)
		if err == nil {
			continue
		}
		if len(failed) < maxErrors {
			failed = append(failed, fmt.Errorf("object %s: %w", o.id, err))
		}
		if _, ok := errors.AsType[vfs.SyncError](err); ok {
			return err // nothing may be written after a failed fsync
		}
		o.mu.Lock()
		again := !o.queued // a commit may have already requeued the object
		o.queued = true
		o.mu.Unlock()
		if again {
			s.queues.changed.add(o)
		}
	}
	return errors.Join(failed...)
}

// dirty is an object together with the snapshot to flush.
type dirty struct {
	*object
	view view
}

// drainDirty syncs the journal, drains the queue of changed objects and snapshots each object. The snapshots therefore
// contain only durable commits. Later commits wait for the next round.
func (s *Store) drainDirty() ([]dirty, error) {
	s.journalMu.Lock()
	defer s.journalMu.Unlock()
	if err := s.journal.Flush(); err != nil {
		return nil, err
	}
	var list []dirty
	for _, o := range s.queues.changed.drain() {
		o.mu.Lock()
		o.queued = false
		o.mu.Unlock()
		v := o.snapshot()
		if !v.exists() {
			s.flusher.removed[o] = s.journal.Last
		}
		list = append(list, dirty{o, v})
	}
	return list, nil
}

// syncRegularly syncs the journal in interval mode. It runs separately from the flusher, whose rounds can take longer
// than the interval.
func (s *Store) syncRegularly(ctx context.Context) {
	tick := time.NewTicker(syncEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		s.journalMu.Lock()
		err := s.journal.Flush()
		s.journalMu.Unlock()
		if err != nil {
			s.failStop(err)
			return
		}
	}
}

// maxErrors limits how many objects are listed in a failed round's error, since a full disk makes every object fail.
const maxErrors = 4

// flushObject appends an object's pending commits to its files. Each step appends either all of its lines or none, and
// a retry after a failure resumes at the step that failed.
func (s *Store) flushObject(o *object, v view) error {
	o.files.Lock()
	defer o.files.Unlock()
	if s.flusher.touched == nil {
		s.flusher.touched = map[*object]struct{}{}
	}
	s.flusher.touched[o] = struct{}{}
	if !v.onDisk {
		if err := s.dropOrphans(o); err != nil {
			return err
		}
		o.mu.Lock()
		older := o.pending[:v.all-len(v.pending)]
		o.mu.Unlock()
		if err := s.wipe(o, older, v.pending); err != nil {
			return err
		}
		o.steps, o.log, o.removedLog, o.sizes = [4]int{}, nil, nil, tableSizes{}
		o.mu.Lock()
		o.held = v.edition() // set before writing, so that a retry does not wipe this attempt's data
		o.mu.Unlock()
	}
	if !v.exists() {
		if err := s.removeFolders(o); err != nil {
			return err
		}
	}
	older := v.all - len(v.pending)
	// The log must come last, because readers assume that pending log lines are not in the file yet.
	for i, step := range [...]func(*object, []change) error{s.flushVersions, s.flushState, s.flushFiles, s.flushLog} {
		if err := step(o, v.pending[max(0, o.steps[i]-older):]); err != nil {
			return err
		}
		o.steps[i] = v.all
	}
	o.flushed, o.steps = v.tip, [4]int{}
	o.mu.Lock()
	o.pending = slices.Clone(o.pending[v.all:])
	o.mu.Unlock()
	if o.touched[logKind].size > 0 {
		s.checkLog(o, o.touched[logKind].size)
	}
	return nil
}

// flushState appends the newest change to each key to state.tsv, in key order.
func (s *Store) flushState(o *object, pending []change) error {
	b := s.flusher.buf[:0]
	next := pendingRun(pending, keyRange{})
	for it, err := next(); err == nil; it, err = next() {
		start := len(b)
		b = text.Seal(text.AppendChange(b, &it.StateChange), start)
	}
	s.flusher.buf = b
	if err := s.flushLines(o, stateKind, b); err != nil {
		return err
	}
	if len(b) > 0 && s.isFull() { // deleted values take up space until they are purged
		o.purging = true
	}
	if o.purging || o.touched[stateKind].size > s.levels.recent {
		s.wantMerge(o)
	}
	return nil
}

// flushVersions atomically writes and syncs each source file before appending the metadata line that refers to the file.
func (s *Store) flushVersions(o *object, pending []change) error {
	var b []byte
	for i := range pending {
		v := pending[i].version
		if v == nil {
			continue
		}
		name := versionPath(o, v.Number)
		err := s.retryAfterQuarantine(o, name, &o.touched[versionKind], func() error { return vfs.Replace(s.fs, name, v.Text, false) })
		if err != nil {
			return err
		}
		start := len(b)
		b = text.Seal(text.AppendVersion(b, v), start)
	}
	if err := s.flushLines(o, versionKind, b); err != nil || b == nil {
		return err
	}
	o.touched[versionKind].names = true // the source files are new directory entries
	return nil
}

// flushLines appends lines to one of an object's tables and marks the table to be synced at the next checkpoint.
func (s *Store) flushLines(o *object, k kind, lines []byte) error {
	if len(lines) == 0 {
		return nil
	}
	t, m := o.table(k), &o.touched[k]
	return s.retryAfterQuarantine(o, t.name, m, func() error {
		made, size, err := s.appendLines(t, lines)
		if err == nil {
			m.data, m.size = true, size
			m.names = m.names || made
			if t.of != nil {
				o.sizes[t.slot] = size
			}
		}
		return err
	})
}
