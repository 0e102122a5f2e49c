package logship

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/sdk/storage"
)

// The Recorder's files in the data folder.
const (
	positionFile = "backup-position"
	spoolFolder  = "backup-spool"
)

// A station that stops keeps uploading for up to stopTime, as long as each stallTime brings progress.
const (
	stopTime  = time.Minute
	stallTime = 10 * time.Second
)

// position is the content of positionFile. It is written before each piece, so a piece from Next on is another station's.
type position struct {
	Stream string `json:"stream"`
	Next   int    `json:"next"`

	// Only a clean stop sets these.
	Key         []byte `json:"key,omitzero"`
	Fingerprint string `json:"fingerprint,omitzero"`
}

// savePosition overwrites one sector in place, which also works on a full disk.
func (r *Recorder) savePosition(p position) error {
	text, _ := json.Marshal(p) // cannot fail
	_, err := r.position.WriteAt(fmt.Appendf(nil, "%-255s\n", text), 0)
	return cmp.Or(err, r.position.Sync())
}

// Start starts logging. It continues the last run's stream if that run uploaded everything, and storage has not changed since. Call stop
// after the last change and the last backup, while storage is still running.
func (r *Recorder) Start(ctx context.Context) (stop func()) {
	if err := r.resume(ctx); err != nil { // health shows the station as unprotected, and the next backup starts a stream
		r.Log.Error("cannot continue the backup log", "error", err)
	}
	stopFiles := timeutil.Background(context.WithoutCancel(ctx), r.watchFiles())
	return func() {
		stopFiles()
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTime)
		defer cancel()
		if err := r.finish(ctx); err != nil {
			r.Log.Error("the bucket may lack the latest changes; keep the data folder", "error", err)
		}
		_ = r.position.Close() // already synced
	}
}

func (r *Recorder) resume(ctx context.Context) (err error) {
	r.position, err = os.OpenFile(filepath.Join(r.Files.Data, positionFile), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	var p position
	_ = json.NewDecoder(r.position).Decode(&p) // an empty or damaged file leaves nothing to continue
	r.previous = position{Stream: p.Stream, Next: p.Next}
	if err := errors.Join(os.RemoveAll(r.spool.folder), r.savePosition(r.previous)); err != nil || p.Fingerprint == "" {
		return err
	}
	fingerprint, err := r.fingerprint(ctx)
	if err != nil || fingerprint != p.Fingerprint {
		return err
	}
	s := newStream(p)
	s.held = true
	r.replaceStream(s)
	r.mu.Lock()
	defer r.mu.Unlock()
	if s.ended == nil {
		r.exposed = time.Time{}
	}
	return nil
}

func (r *Recorder) finish(ctx context.Context) error {
	quick, cancel := context.WithTimeout(ctx, stallTime)
	defer cancel()
	fingerprint, err := r.fingerprint(quick) // first, so that a late commit either is uploaded or changes the fingerprint
	if err == nil {                          // otherwise, storage may hang
		r.awaitCommits()
	}
	s := r.stream
	if status := r.Status(); s.held && status.Protected && !status.Since.IsZero() { // the station has only just started
		err = cmp.Or(err, r.claim(quick))
	}
	for before := int64(-1); before != s.uploads.Load(); {
		before = s.uploads.Load()
		round, cancel := context.WithTimeout(ctx, stallTime)
		r.drain(round, s)
		cancel()
	}
	r.mu.Lock()
	status := r.status()
	s.ended = errors.New("the station has stopped")
	r.mu.Unlock()
	s.cancel()
	r.shipper.Wait()
	if err != nil || !status.Since.IsZero() {
		return cmp.Or(err, status.Err, errors.New("the station stopped before they were backed up"))
	}
	return r.savePosition(position{s.name, s.shipped.number + 1, s.key, fingerprint})
}

// fingerprint identifies the last commit of every object, and the data that storage has lost.
func (r *Recorder) fingerprint(ctx context.Context) (string, error) {
	sum := sha256.New()
	for q := (storage.ObjectsQuery{Limit: storage.MaxPage}); ; {
		page, err := r.Store.Objects(ctx, q)
		if err != nil {
			return "", err
		}
		if len(page) == 0 {
			break
		}
		for _, o := range page {
			q.After = o.Object
			fmt.Fprintln(sum, o.Object, o.Incarnation, o.Sequence)
		}
	}
	losses, err := r.Store.Losses(ctx)
	for _, l := range losses {
		fmt.Fprintln(sum, l.Object, l.What)
	}
	return fmt.Sprintf("%x", sum.Sum(nil)), err
}

// Reconcile compares the station with the bucket. Call it after each listing of the backups, with the streams of the usable ones, newest
// first. paused means that the newest backup is another station's. Status has the result.
//
// It returns an error if it cannot tell whether the station is behind. The caller must then make no backup, and try again. After a few such
// errors, Reconcile assumes that it is not, because a failing log must not prevent backups.
func (r *Recorder) Reconcile(ctx context.Context, backedUp []string, paused bool) error {
	if r.checksLeft > 0 && len(backedUp) > 0 && backedUp[0] == r.previous.Stream && !paused {
		r.checksLeft--
		if err := r.claim(ctx); err != nil && r.checksLeft > 0 {
			return fmt.Errorf("cannot list the log: %w", err)
		}
	}
	r.checksLeft = 0
	r.mu.Lock()
	defer r.mu.Unlock()
	switch s := r.stream; {
	case s.held:
		r.end(errors.New("the log does not end where this station stopped"))
	case s.ended == nil && slices.Contains(backedUp, s.name):
		r.exposed = time.Time{}
	default:
		r.expose()
	}
	return nil
}

// claim finds out whether another station has continued the last run's stream. If none has, and the stream is held, claim releases it. It
// returns an error only if it cannot list the stream.
func (r *Recorder) claim(ctx context.Context) error {
	s := r.stream
	own := piece{r.previous.Stream, r.previous.Next, s.began, claim}
	isRival := func(p piece) bool { return p.number >= own.number && p != own }
	found, _, err := r.Bucket.page(ctx, own.stream, own.number-1)
	if err == nil && s.held && len(found) > 0 && !slices.ContainsFunc(found, isRival) {
		_ = r.put(ctx, s, own, nil)                                // the listing has the result
		found, _, err = r.Bucket.page(ctx, own.stream, own.number) // of two copies that start together, at least one sees the other
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.behind = slices.ContainsFunc(found, isRival)
	if err == nil && !r.behind && slices.Contains(found, own) {
		s.held, s.shipped = false, own
	}
	return err
}

// Overtake clears Status.Behind, after the operator has decided that this station's data counts.
func (r *Recorder) Overtake() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.behind = false
}
