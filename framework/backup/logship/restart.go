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

// stopTime limits the last uploads of a station that stops.
const stopTime = 10 * time.Second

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
	fingerprint, err := r.fingerprint(ctx) // first, so that a late commit either is uploaded or changes the fingerprint
	if err == nil {                        // otherwise, storage may hang
		r.settle()
	}
	s := r.stream
	r.drain(ctx, s)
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
func (r *Recorder) Reconcile(ctx context.Context, backedUp []string, paused bool) {
	var behind bool
	var err error
	s, first := r.stream, !r.reconciled
	r.reconciled = true
	if len(backedUp) == 0 || backedUp[0] != r.previous.Stream || paused {
		err = errors.New("the newest backup does not belong to the log")
	} else if first {
		behind, err = r.claim(ctx, s)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.behind = r.behind || behind
	switch {
	case s.held && err != nil:
		r.end(err)
	case s.ended == nil && slices.Contains(backedUp, s.name):
		s.held, r.exposed = false, time.Time{}
	default:
		r.expose()
	}
}

// claim reports whether another station has continued the last run's stream. If s is that stream, claim takes it or returns an error.
func (r *Recorder) claim(ctx context.Context, s *stream) (behind bool, err error) {
	next := r.previous.Next
	errRival := errors.New("another station has continued the log")
	found, _, err := r.Bucket.page(ctx, r.previous.Stream, next-1)
	switch {
	case err != nil:
		return false, err
	case len(found) == 0:
		return false, errors.New("the end of the log is missing")
	case found[len(found)-1].number >= next:
		return true, errRival
	case !s.held:
		return false, nil
	}
	own := piece{s.name, next, s.began, claim}
	if err := r.put(ctx, s, own, nil); err != nil {
		return false, err
	}
	found, _, err = r.Bucket.page(ctx, s.name, next) // of two copies that start together, at least one sees the other
	if err != nil || !slices.Equal(found, []piece{own}) {
		return len(found) > 1, cmp.Or(err, errRival)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	s.shipped = own
	return false, nil
}

// Overtake clears Status.Behind, after the operator has decided that this station's data counts.
func (r *Recorder) Overtake() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.behind = false
}
