package logship

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/kernelside"
	"github.com/dbbasic/station/sdk/storage"
)

// Writer has all the methods that change storage. Begin is the asynchronous form of Commit.
type Writer interface {
	Begin(commits []storage.Commit, done func([]error))
	WriteFile(ctx context.Context, object id.Object, r io.Reader) (storage.Upload, error)
	DropUpload(ctx context.Context, object id.Object, upload string) error
	Import(ctx context.Context, object id.Object, r io.Reader) (storage.ObjectInfo, error)
	AcceptLosses(ctx context.Context, object id.Object) (int, error)
}

// Store is the part of storage that a Recorder uses.
type Store interface {
	Writer
	Objects(ctx context.Context, q storage.ObjectsQuery) ([]storage.ObjectInfo, error)
	Losses(ctx context.Context) ([]storage.Loss, error)
}

// Options configures a Recorder. All fields are required.
type Options struct {
	Store    Store
	Bucket   *Bucket
	Interval time.Duration         // between uploads
	Files    Files                 // Files.Data also holds the Recorder's own files
	Room     func() (int64, error) // returns the disk space that temporary files may take, in bytes
	Log      *slog.Logger
}

// Recorder is a Writer that logs each change, in the order in which storage acknowledges them. If it cannot be sure that the log is
// complete, it ends the stream, and the next backup starts a new one. It is safe for concurrent use.
type Recorder struct {
	Options
	spool      spool
	position   *os.File
	previous   position       // as the last run left it
	checksLeft int            // attempts by Reconcile to compare previous with the bucket
	hurry      chan struct{}  // starts an upload before the interval has passed
	shipper    sync.WaitGroup // runs ship for the current stream

	mu       sync.Mutex
	inFlight *sync.WaitGroup // the batches that have begun since the last call of awaitCommits
	uploads  map[uploadID]staged
	stream   *stream
	exposed  time.Time // the oldest change that may be unrecoverable; zero while the stream is running and has a backup
	behind   bool      // another station has continued previous.Stream
}

type uploadID struct {
	object id.Object
	name   string
}

// staged is the copy of an upload that no commit has used yet.
type staged struct {
	content *tee
	expiry  *time.Timer
}

// NewRecorder returns a Recorder. Call Start once storage is running, and before the first change.
func NewRecorder(o Options) *Recorder {
	r := &Recorder{
		Options:    o,
		spool:      spool{folder: filepath.Join(o.Files.Data, spoolFolder), room: o.Room},
		hurry:      make(chan struct{}, 1),
		checksLeft: 5,
		inFlight:   new(sync.WaitGroup),
		uploads:    map[uploadID]staged{},
		stream:     newStream(position{}),
		exposed:    time.Now(),
	}
	r.stream.ended = errors.New("the station had no log to continue when it started")
	return r
}

// Begin implements Writer. It queues the commits before their callers learn the results, so an effect never precedes its cause in the log.
func (r *Recorder) Begin(commits []storage.Commit, done func([]error)) {
	r.mu.Lock()
	inFlight := r.inFlight
	inFlight.Add(1)
	r.mu.Unlock()
	r.Store.Begin(commits, func(results []error) {
		r.addCommits(commits, results)
		inFlight.Done()
		done(results)
	})
}

// awaitCommits waits until every commit that storage has received is in the queue. Its calls must not overlap.
func (r *Recorder) awaitCommits() {
	r.mu.Lock()
	earlier := r.inFlight
	r.inFlight = new(sync.WaitGroup)
	r.mu.Unlock()
	earlier.Wait() // storage either responds or is killed
}

func (r *Recorder) addCommits(commits []storage.Commit, results []error) {
	stored := make([]storage.Commit, 0, len(commits))
	for i, err := range results {
		if err == nil {
			stored = append(stored, commits[i])
		} else if errs.Is(err, errs.Unknown) {
			r.End(errors.New("the result of a commit was unknown"))
		}
	}
	encoded, err := kernelside.EncodeCommits(stored)
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil {
		r.end(err)
	}
	for i := range stored {
		for _, f := range stored[i].Files {
			if content := r.takeUpload(uploadID{stored[i].Object, f.Upload}); content != nil {
				r.add(Record{Kind: Upload, Object: stored[i].Object, Name: f.Upload}, nil, content)
			} else if !f.Deleted {
				r.end(errors.New("the copy of an upload had expired"))
			}
		}
	}
	if len(stored) > 0 {
		r.add(Record{Kind: Commits}, encoded, nil)
	}
}

// WriteFile implements Writer. The upload is logged with the commit that uses it.
func (r *Recorder) WriteFile(ctx context.Context, object id.Object, from io.Reader) (storage.Upload, error) {
	content := &tee{spool: &r.spool, from: from}
	u, err := r.Store.WriteFile(ctx, object, content)
	if err != nil {
		content.discard()
		return u, err
	}
	content.close()
	r.mu.Lock()
	defer r.mu.Unlock()
	name := uploadID{object, u.ID}
	r.uploads[name] = staged{content, time.AfterFunc(storage.UploadTTL, func() { r.forget(name) })}
	return u, nil
}

// DropUpload implements Writer.
func (r *Recorder) DropUpload(ctx context.Context, object id.Object, upload string) error {
	defer r.forget(uploadID{object, upload})
	return r.Store.DropUpload(ctx, object, upload)
}

func (r *Recorder) forget(name uploadID) {
	r.mu.Lock()
	content := r.takeUpload(name)
	r.mu.Unlock()
	if content != nil {
		content.discard()
	}
}

// takeUpload removes and returns the copy of an upload, or nil. The caller holds r.mu.
func (r *Recorder) takeUpload(name uploadID) *tee {
	s, found := r.uploads[name]
	if found {
		s.expiry.Stop()
		delete(r.uploads, name)
	}
	return s.content
}

// Import implements Writer.
func (r *Recorder) Import(ctx context.Context, object id.Object, archive io.Reader) (storage.ObjectInfo, error) {
	content := &tee{spool: &r.spool, from: archive}
	info, err := r.Store.Import(ctx, object, content)
	if err != nil {
		content.discard()
		if content.ended && !errs.Is(err, errs.Conflict) {
			r.End(errors.New("the result of an import was unknown"))
		}
		return info, err
	}
	content.close()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.add(Record{Kind: Import, Object: object}, nil, content)
	return info, nil
}

// AcceptLosses implements Writer. It ends the stream, because a replay would not lose the same data.
func (r *Recorder) AcceptLosses(ctx context.Context, object id.Object) (int, error) {
	n, err := r.Store.AcceptLosses(ctx, object)
	if n > 0 || err != nil && !errs.Is(err, errs.Conflict) {
		r.End(errors.New("a loss was accepted"))
	}
	return n, err
}

// add queues a record, whose content is either inline or copied. It takes ownership of the copy. The caller holds r.mu.
func (r *Recorder) add(record Record, inline []byte, copied *tee) {
	s, size := r.stream, int64(len(inline))
	if copied != nil {
		size = int64(len(copied.head)) + copied.onDisk
	}
	if copied != nil && copied.err != nil {
		r.end(copied.err)
	} else if r.spool.memory.Load()+int64(len(inline)) > maxMemory {
		r.end(errBacklog)
	}
	if s.ended != nil {
		if copied != nil {
			go copied.discard() // commits must not wait for the disk
		}
		return
	}
	now := time.Now()
	if s.open == nil {
		s.open = &chunk{since: now}
		s.queue = append(s.queue, s.open)
	}
	c, before := s.open, len(s.open.records)
	record.Time = now.UTC().Truncate(time.Microsecond)
	c.records = append(record.appendHeader(c.records, size), inline...)
	c.until, c.content, c.continued = record.Time, copied, record.Kind == Upload
	if copied != nil || len(c.records) >= maxPiece/4 {
		s.open = nil
	}
	s.queued += size
	r.spool.memory.Add(int64(len(c.records) - before))
	if s.queued >= maxPiece {
		timeutil.Wake(r.hurry)
	}
}

// End ends the stream. The changes that are already queued are still uploaded.
func (r *Recorder) End(cause error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.end(cause)
}

func (r *Recorder) end(cause error) {
	if r.stream.ended == nil {
		r.Log.Warn("new changes are unprotected until the next backup", "cause", cause)
		r.stream.ended = cause
		r.expose()
		timeutil.Wake(r.hurry)
	}
}

// expose notes that new changes cannot be recovered. The caller holds r.mu.
func (r *Recorder) expose() {
	r.exposed = r.status().Since
	if r.exposed.IsZero() {
		r.exposed = time.Now()
	}
}

// Status describes how far the bucket is behind.
type Status struct {
	Stream    string
	Protected bool      // the stream is running and has a backup, so each change becomes recoverable once it is uploaded
	Ended     bool      // the stream takes no more changes
	Since     time.Time // the oldest change that may be unrecoverable; zero if there is none
	Shipped   time.Time // the last change that has been uploaded; zero if the stream has had none in this run
	Err       error     // why the last upload has failed, or else why the stream has ended
	Behind    string    // a stream with changes that this station lacks, although it has written that stream; usually empty
}

// Status returns the current status. It does no I/O.
func (r *Recorder) Status() Status {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.status()
}

func (r *Recorder) status() Status {
	s := r.stream
	status := Status{Stream: s.name, Protected: r.exposed.IsZero(), Since: r.exposed, Shipped: s.shipped.time, Err: s.ended}
	status.Ended = s.ended != nil
	if status.Protected && len(s.queue) > 0 {
		status.Since = s.queue[0].since
	}
	if s.failure != nil {
		status.Err = s.failure
	}
	if r.behind {
		status.Behind = r.previous.Stream
	}
	return status
}
