package storagetsv

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage/text"
)

// flusher is the background writer: it brings what the journal holds into the
// files of the objects, and drops segments once all of theirs is there, synced.
type flusher struct {
	stop    context.CancelFunc
	running sync.WaitGroup       // of runFlusher and syncRegularly
	touched map[*object]struct{} // since the last checkpoint
	merges  []*object            // whose files of state are to be merged
	failing []*object            // whose merge failed: tried again with the next round that does everything
	rows    int                  // lines of objects.tsv
	buf     []byte
	swept   int // where in the list of objects the look for old log entries is

	oversized map[*object]struct{} // objects whose logs the next checkpoint trims
}

// dirt is what Commit leaves for the flusher.
type dirt struct {
	changed queue
	merges  queue         // objects whose files of state are to be merged
	work    chan struct{} // something is to be done
	urgent  chan struct{} // a segment is full

	unchecked queue // objects whose logs may be oversized without having been written to
}

// queue is objects that wait for the flusher.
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

// takeLast removes and returns up to n of the most recently added objects.
func (q *queue) takeLast(n int) []*object {
	q.mu.Lock()
	defer q.mu.Unlock()
	rest := max(len(q.list)-n, 0)
	list := slices.Clone(q.list[rest:])
	q.list = q.list[:rest]
	return list
}

func (d *dirt) wake(urgent bool) {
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

// roomPoll is how often a Commit that waits for room looks for it.
const roomPoll = 5 * time.Millisecond

// waitForRoom holds a Commit back while the flusher is too far behind. Where
// the flusher cannot go on, the disk being full for example, it fails at once.
func (s *Store) waitForRoom(ctx context.Context) error {
	for {
		if err := ctx.Err(); err != nil {
			return errs.Wrap(errs.Unavailable, "storage.Commit", err, "The change was given up before it was written.")
		}
		s.journalMu.Lock()
		sealed := len(s.journal.Sealed)
		s.journalMu.Unlock()
		if sealed <= maxSealed {
			return nil
		}
		if failed := s.trouble[flusherPart].Load(); failed != nil {
			return errs.Wrap(errs.Unavailable, "storage.Commit", *failed, "%s; nothing was stored.", vfs.Says(*failed))
		}
		signal(s.dirt.urgent)
		select {
		case <-time.After(roomPoll):
		case <-ctx.Done():
		}
	}
}

func (s *Store) startFlusher() {
	s.dirt.work, s.dirt.urgent = make(chan struct{}, 1), make(chan struct{}, 1)
	ctx, cancel := context.WithCancel(context.Background())
	s.flusher.stop = cancel
	s.flusher.oversized = map[*object]struct{}{}
	for _, name := range s.objects.list() { // the limit may have been lowered, or a crash may have interrupted a trim
		s.dirt.unchecked.add(s.objects.get(name))
	}
	if s.manual {
		return
	}
	s.flusher.running.Go(func() { s.runFlusher(ctx) })
	if s.fsync == fsyncInterval {
		s.flusher.running.Go(func() { s.syncRegularly(ctx) })
	}
}

// stopFlusher waits for the round that is running. It may be called twice.
func (s *Store) stopFlusher() {
	s.lifecycle.RLock()
	stop := s.flusher.stop
	s.lifecycle.RUnlock()
	if stop != nil {
		stop()
		s.flusher.running.Wait()
		s.is(flusherPart, errors.New("The storage is closing."))
	}
}

// runFlusher is the flusher's goroutine. Commits do not wake it during a pause; only urgent work does.
func (s *Store) runFlusher(ctx context.Context) {
	checkpoint := time.NewTimer(0) // of what was replayed
	defer checkpoint.Stop()
	work := s.dirt.work // nil while it rests
	var rested <-chan time.Time
	for {
		due := false
		select {
		case <-ctx.Done():
			return
		case <-checkpoint.C:
			due = true
		case <-s.dirt.urgent:
		case <-work:
		case <-rested:
			work, rested = s.dirt.work, nil
			continue
		}
		began := time.Now()
		if err := s.round(due); err != nil {
			s.log.Error("flushing commits failed; the journal keeps them", "error", err)
			select {
			case <-ctx.Done():
				return
			case <-time.After(retryDelay):
				signal(s.dirt.urgent)
			}
		}
		work, rested = nil, time.After(cmp.Or(unsyncedModes[s.fsync].rest, s.restAfter(time.Since(began))))
		if due {
			checkpoint.Reset(checkpointEvery)
		}
		if s.dead.Load() {
			return
		}
	}
}

// restAfter is how long the flusher rests after a round that took so long: at
// least its delay, and then so long that it works for a small part of the time.
func (s *Store) restAfter(took time.Duration) time.Duration {
	return min(max(s.flushDelay, restShare*took), restShare*s.flushDelay)
}

// round flushes what is pending, and checkpoints where a segment is full, a log is oversized
// or all is set. Only one goroutine calls it at a time.
func (s *Store) round(all bool) error {
	s.journalMu.Lock()
	var err error
	if all {
		err = s.journal.Seal()
	}
	sealed := slices.Clone(s.journal.Sealed)
	s.journalMu.Unlock()
	// What the sealed segments hold was published before this line, so it is in
	// the list, or has been flushed.
	if err == nil {
		err = s.flushAll()
	}
	if all {
		_ = s.dropUploads(s.expired) // what fails is logged, and holds no checkpoint up
	}
	if err == nil {
		s.checkLogs()
	}
	if err == nil && (len(sealed) > 0 || all || len(s.flusher.oversized) > 0) {
		err = s.checkpoint(sealed)
	}
	if fe, ok := errors.AsType[vfs.SyncError](err); ok {
		s.failStop(fe)
	}
	if err != nil {
		s.is(flusherPart, fmt.Errorf("%s: %w", vfs.Says(err), err))
	} else {
		s.is(flusherPart, nil)
		if all { // nobody asks a store that is not well for a commit, which would show that the journal is
			s.is(journalPart, nil)
		}
	}
	if !s.dead.Load() {
		s.mergeAll(all)
	}
	return err
}

// flushAll flushes what is pending of each object. One that fails keeps
// its place in the queue and does not hold the others up.
func (s *Store) flushAll() error {
	defer func() {
		if cap(s.flusher.buf) > 4<<20 {
			s.flusher.buf = nil // one large round is no reason to keep its memory
		}
	}()
	list, err := s.takeDirty()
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
			return err // nothing is written after it
		}
		o.mu.Lock()
		again := !o.queued // else a commit has queued it meanwhile
		o.queued = true
		o.mu.Unlock()
		if again {
			s.dirt.changed.add(o)
		}
	}
	return errors.Join(failed...)
}

// dirty is an object with what may be flushed of it.
type dirty struct {
	*object
	view view
}

// takeDirty takes the objects that have something to be flushed, each with
// what it has at this moment, which the journal holds for good: what comes later waits for the next round.
func (s *Store) takeDirty() ([]dirty, error) {
	s.journalMu.Lock()
	defer s.journalMu.Unlock()
	if err := s.journal.Flush(); err != nil {
		return nil, err
	}
	var list []dirty
	for _, o := range s.dirt.changed.drain() {
		o.mu.Lock()
		o.queued = false
		o.mu.Unlock()
		list = append(list, dirty{o, o.snapshot()})
	}
	return list, nil
}

// syncRegularly syncs the journal in the mode interval. It is no part of the
// flusher, whose rounds may take longer.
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

// maxErrors is how many objects a failed round names: a full disk fails them all.
const maxErrors = 4

// flushObject appends an object's pending commits to its files. It may be done
// again after a failure: it goes on with the step that failed. The lines of a
// step are appended all or none.
func (s *Store) flushObject(o *object, v view) error {
	o.files.Lock()
	defer o.files.Unlock()
	if s.flusher.touched == nil {
		s.flusher.touched = map[*object]struct{}{}
	}
	s.flusher.touched[o] = struct{}{}
	if !v.onDisk {
		o.mu.Lock()
		older := o.pending[:v.all-len(v.pending)]
		o.mu.Unlock()
		if err := s.wipe(o, older, v.pending); err != nil {
			return err
		}
		o.steps, o.log = [4]int{}, nil
		o.mu.Lock()
		o.held = v.Incarnation // none of it yet; another try must not wipe what this one writes
		o.mu.Unlock()
	}
	older := v.all - len(v.pending)
	// The log comes last: of its lines readers take those that are pending for the ones that it does not hold.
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

// flushState appends the newest change of each key, in their order.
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
	if o.touched[stateKind].size > s.levels.recent {
		s.wantMerge(o)
	}
	return nil
}

// flushVersions writes each text to a temporary file, synced and renamed, before the line
// that names it.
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
	o.touched[versionKind].names = true // of the texts
	return nil
}

// flushLines appends to one of an object's tables and notes what to sync.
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
		}
		return err
	})
}
