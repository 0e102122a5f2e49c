package logship

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/crypto/chacha20poly1305"

	"github.com/dbbasic/station/framework/internal/timeutil"
)

const (
	retryPause = time.Second
	// maxFailures is the number of failed uploads in a row after which a backup, or a station that stops, no longer waits for the log.
	maxFailures = 3
)

// stream is a log without gaps. Recorder.mu guards the fields that change.
type stream struct {
	name   string
	key    []byte
	began  time.Time
	ctx    context.Context // done once the queue has been abandoned
	cancel context.CancelFunc

	held  bool  // the stream is from the last run, and Reconcile has yet to claim it
	ended error // why no more records are added

	queue  []*chunk // a chunk stays here until the bucket has it
	open   *chunk   // the last chunk, unless it is full or being uploaded
	queued int64    // bytes since the last upload began

	shipped  piece        // the last piece that is not partial
	failure  error        // of the last upload
	failures int          // in a row
	uploads  atomic.Int64 // that have succeeded
}

// chunk is a run of records in the queue.
type chunk struct {
	since, until time.Time
	records      []byte
	content      *tee // of the last record; may be nil
	continued    bool // the last record is an upload, which must not be separated from its commit
	shipped      bool
}

func newStream(p position) *stream {
	s := &stream{name: p.Stream, key: p.Key, began: time.Now().UTC().Truncate(time.Microsecond), shipped: piece{number: p.Next - 1}}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// ship uploads a stream's queue at each interval, until the stream is abandoned.
func (r *Recorder) ship(s *stream) {
	ticker := time.NewTicker(r.Interval)
	defer ticker.Stop()
	var err error
	for err == nil {
		select {
		case <-ticker.C:
		case <-r.hurry:
		case <-s.ctx.Done():
		}
		err = r.shipQueue(s)
	}
	r.mu.Lock()
	r.end(err)
	rest := s.queue
	s.queue = nil
	r.mu.Unlock()
	r.release(rest)
}

func (r *Recorder) shipQueue(s *stream) error {
	r.mu.Lock()
	w := &pieceWriter{r: r, s: s, next: piece{s.name, s.shipped.number + 1, cmp.Or(s.shipped.time, s.began), partial}}
	var batch []*chunk
	if !s.held {
		batch, s.open, s.queued = slices.Clone(s.queue), nil, 0
	}
	r.mu.Unlock()
	done := 0
	for i, c := range batch {
		_, err := w.Write(c.records)
		if err == nil && c.content != nil {
			err = c.content.writeTo(w)
		}
		if err != nil {
			return err
		}
		if i < len(batch)-1 && (c.continued || w.pending < maxPiece/2) {
			continue
		}
		p := piece{s.name, w.next.number, c.until, ""}
		if err := w.flush(p); err != nil {
			return err
		}
		r.mu.Lock()
		for _, c := range batch[done : i+1] {
			c.shipped = true
		}
		s.shipped, s.queue = p, slices.Delete(s.queue, 0, i+1-done)
		r.mu.Unlock()
		r.release(batch[done : i+1])
		done, w.pending = i+1, 0
	}
	return s.ctx.Err()
}

// release frees chunks that have left the queue.
func (r *Recorder) release(chunks []*chunk) {
	for _, c := range chunks {
		r.spool.memory.Add(-int64(len(c.records)))
		c.records = nil
		if c.content != nil {
			c.content.discard()
		}
	}
}

// pieceWriter uploads a partial piece whenever its buffer is full.
type pieceWriter struct {
	r       *Recorder
	s       *stream
	next    piece // the name that a partial piece would get
	buffer  []byte
	pending int // bytes since the last piece that is not partial
}

func (w *pieceWriter) Write(b []byte) (int, error) {
	for rest := b; len(rest) > 0; {
		if len(w.buffer) == maxPiece {
			if err := w.flush(w.next); err != nil {
				return 0, err
			}
		}
		n := min(len(rest), maxPiece-len(w.buffer))
		w.buffer, rest = append(w.buffer, rest[:n]...), rest[n:]
	}
	w.pending += len(b)
	return len(b), nil
}

// flush uploads the buffer. It retries until the stream is abandoned, because a piece must never be skipped.
func (w *pieceWriter) flush(p piece) error {
	for w.r.put(w.s.ctx, w.s, p, w.buffer) != nil {
		if !timeutil.Sleep(w.s.ctx, retryPause) {
			return w.s.ctx.Err()
		}
	}
	w.buffer, w.next.number, w.next.time = w.buffer[:0], p.number+1, p.time
	return nil
}

// put makes one attempt to upload a piece.
func (r *Recorder) put(ctx context.Context, s *stream, p piece, content []byte) error {
	// The log matters most when the disk fails, so it goes on. After a restart, the station then finds that it is behind, and says so.
	_ = r.savePosition(position{Stream: s.name, Next: p.number + 1})
	sealed, err := seal(s.key, p, content)
	if err == nil {
		err = r.Bucket.put(ctx, p, sealed)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	s.failure = err
	s.failures++
	if err == nil {
		s.failures = 0
		s.uploads.Add(1)
	}
	return err
}

// drain waits until the bucket has the changes that are queued now. It returns false if the uploads keep failing, or ctx ends.
func (r *Recorder) drain(ctx context.Context, s *stream) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(s.queue) == 0 {
		return true
	}
	last := s.queue[len(s.queue)-1]
	s.failures = 0
	timeutil.Wake(r.hurry)
	for !last.shipped && len(s.queue) > 0 && !s.held && s.failures < maxFailures && ctx.Err() == nil {
		r.mu.Unlock()
		timeutil.Sleep(ctx, 10*time.Millisecond)
		r.mu.Lock()
	}
	return last.shipped
}

// BeginBackup must be called before a backup reads anything, and end after its last read. It starts a stream if none is running, and
// returns the stream's key. If the log cannot be written, end returns the zero Span, and Status has the cause. Only one backup may run at
// a time, and not during Reconcile.
func (r *Recorder) BeginBackup(ctx context.Context) (key []byte, end func() Span) {
	r.mu.Lock()
	s, usable := r.stream, r.stream.ended == nil
	first := s.shipped.number + 1
	r.mu.Unlock()
	if !usable {
		s, first = newStream(position{Stream: rand.Text()[:12], Key: make([]byte, chacha20poly1305.KeySize)}), 0
		_, _ = rand.Read(s.key) // never fails
		r.replaceStream(s)
	}
	return s.key, func() Span {
		r.awaitCommits()
		r.mu.Lock()
		r.add(Record{Kind: Commits}, nil, nil) // the backup needs a piece, and its time, even if nothing has changed
		complete := s.ended == nil
		r.mu.Unlock()
		if !complete || !r.drain(ctx, s) {
			return Span{}
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		return Span{Stream: s.name, First: first, Last: s.shipped.number, Time: s.shipped.time}
	}
}

// replaceStream abandons the current stream, which has ended, and starts shipping s.
func (r *Recorder) replaceStream(s *stream) {
	r.stream.cancel()
	r.shipper.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stream, r.behind = s, false
	r.shipper.Go(func() { r.ship(s) })
}

// Verify downloads and decodes the log that follows a backup, if that is the current stream. Damage ends the stream.
func (r *Recorder) Verify(ctx context.Context, from Span) error {
	r.mu.Lock()
	s, shipped := r.stream, r.stream.shipped
	r.mu.Unlock()
	if from.Stream == "" || from.Stream != s.name {
		return nil
	}
	from.Last = shipped.number // so that a missing final piece is noticed
	l, err := r.Bucket.Follow(ctx, from, shipped.time)
	if err == nil {
		_, err = l.Read(ctx, s.key, func(Record) error { return nil }, func(int) {})
	}
	if _, damaged := errors.AsType[*DamageError](err); damaged {
		r.End(err)
	}
	return err
}
