package logship

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/dbbasic/station/framework/internal/timeutil"
)

// DamageError reports a piece that is missing, altered or ambiguous, as opposed to a bucket that does not respond.
type DamageError struct {
	Problem string
	Intact  time.Time // the latest time that can still be recovered from the backup; zero if there is none
}

func (e *DamageError) Error() string { return e.Problem }

// Log is the part of a stream that leads from a backup to some time.
type Log struct {
	bucket *Bucket
	span   Span
	until  time.Time
	pieces []piece
}

// Follow lists the log from a backup until a time, or until its end if the time is zero. It returns a *DamageError for a gap or a fork.
func (b *Bucket) Follow(ctx context.Context, from Span, until time.Time) (*Log, error) {
	l := &Log{bucket: b, span: from, until: until}
	isLast := func(p piece) bool { return p.number >= from.Last && !until.IsZero() && !p.time.Before(until) }
	var listed []piece
	for next := from.First; ; next = listed[len(listed)-1].number {
		page, more, err := b.page(ctx, from.Stream, next)
		if err != nil {
			return nil, err
		}
		listed = append(listed, page...)
		if !more || isLast(page[0]) {
			break
		}
	}
	listed = slices.CompactFunc(listed, func(p, q piece) bool { // pages overlap, and at most one of two claims has succeeded
		return p == q || p.number == q.number && p.suffix == claim && q.suffix == claim
	})
	for i, p := range listed {
		switch {
		case p.number != from.First+i:
			return nil, l.damage(i, "is missing")
		case i+1 < len(listed) && listed[i+1].number == p.number:
			return nil, l.damage(i, "was written by two stations")
		case p.suffix != partial:
			l.pieces = listed[:i+1]
		}
		if isLast(p) {
			break
		}
	}
	if from.First+len(l.pieces) <= from.Last {
		return nil, l.damage(len(l.pieces), "is missing")
	}
	return l, nil
}

// damage returns the error for the piece at an index.
func (l *Log) damage(index int, problem string) error {
	number := l.span.First + index
	e := &DamageError{Problem: fmt.Sprintf("piece %d of the log %s %s", number, l.span.Stream, problem)}
	if intact := min(index, len(l.pieces)); l.span.First+intact > l.span.Last {
		e.Intact = l.pieces[intact-1].time
	}
	return e
}

// Len returns the number of pieces.
func (l *Log) Len() int { return len(l.pieces) }

var errReached = errors.New("the time has been reached")

// Read downloads the log, and calls visit with each record. It calls progress with the number of pieces so far. It returns the time of the
// last change. Errors: *DamageError, or any error from the bucket or from visit.
func (l *Log) Read(ctx context.Context, key []byte, visit func(Record) error, progress func(int)) (last time.Time, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	in := &download{Log: l, ctx: ctx, key: key, progress: progress}
	err = decode(in, func(r Record) error {
		if !l.until.IsZero() && r.Time.After(l.until) && l.pieces[in.done-1].number > l.span.Last {
			return errReached
		}
		last = r.Time
		return visit(r)
	})
	if errors.Is(err, errReached) {
		return last, nil
	}
	if l.until.IsZero() { // the last piece may be a claim
		last = l.pieces[len(l.pieces)-1].time
	}
	return last, cmp.Or(in.err, err)
}

// download reads the content of a Log's pieces. One Read never crosses the end of a piece.
type download struct {
	*Log
	ctx      context.Context
	key      []byte
	progress func(int)

	done    int                      // pieces that have been opened
	ahead   []func() ([]byte, error) // each waits for one of the following pieces
	content []byte
	err     error
}

func (d *download) Read(b []byte) (int, error) {
	for len(d.content) == 0 {
		if d.err != nil || d.done == len(d.pieces) {
			return 0, cmp.Or(d.err, io.EOF)
		}
		for i := d.done + len(d.ahead); i < min(len(d.pieces), d.done+parallelism); i++ {
			fetch := sync.OnceValues(func() ([]byte, error) { return d.fetch(i) })
			d.ahead = append(d.ahead, fetch)
			go fetch() //nolint:errcheck // checked when it is the piece's turn
		}
		d.content, d.err = d.ahead[0]()
		d.ahead = slices.Delete(d.ahead, 0, 1)
		d.done++
		d.progress(d.done)
	}
	n := copy(b, d.content)
	d.content = d.content[n:]
	return n, nil
}

func (d *download) fetch(index int) ([]byte, error) {
	p := d.pieces[index]
	sealed, err := d.bucket.get(d.ctx, p)
	for pause := retryPause; err != nil && pause <= 8*retryPause && timeutil.Sleep(d.ctx, pause); pause *= 2 {
		sealed, err = d.bucket.get(d.ctx, p)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot download %s%s: %v", logFolder, p, err) //nolint:errorlint // an io.EOF must not look like the end
	}
	content, err := unseal(d.key, p, sealed)
	if err != nil {
		return nil, d.damage(index, err.Error())
	}
	return content, nil
}
