package server

import (
	"context"
	"sync"
	"time"

	"github.com/dbbasic/station/framework/internal/redact"
	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

const (
	// scanTime is how long a scan for failed jobs may take. The next one goes on where it ended.
	scanTime = 300 * time.Millisecond
	// Between two scans is a pause of scanPause, or of scanShare times what the last one took if that is more.
	scanPause = time.Second
	scanShare = 100
)

// failedJobs knows which objects have jobs that failed permanently. It reads these from storage, and again only if the object has
// changed since. So it wakes no object.
type failedJobs struct {
	mu     sync.Mutex
	next   time.Time // when to scan again
	after  id.Object // where the next scan begins
	before map[id.Object]jobsSeen
	now    map[id.Object]jobsSeen // what the present round has found, up to after
	found  map[id.Object]jobsSeen // of all these, those with failed jobs; never changed
}

// jobsSeen is what an object had at a commit.
type jobsSeen struct {
	incarnation, sequence uint64

	failed    int       // jobs
	since     time.Time // when the first of them failed
	what, why string    // of the last one
}

// list gives the objects with failed jobs, as far as they have been scanned.
func (f *failedJobs) list(ctx context.Context, h *Host) (map[id.Object]jobsSeen, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	var err error
	if began := time.Now(); !began.Before(f.next) {
		err = f.scan(ctx, h)
		f.found = map[id.Object]jobsSeen{}
		for _, seen := range []map[id.Object]jobsSeen{f.before, f.now} {
			for object, s := range seen {
				if f.found[object] = s; s.failed == 0 {
					delete(f.found, object)
				}
			}
		}
		f.next = time.Now().Add(max(scanPause, scanShare*min(time.Since(began), scanTime))) // storage may have hung
	}
	return f.found, err
}

// scan looks at the objects behind f.after, until there are no others or its time is over.
func (f *failedJobs) scan(ctx context.Context, h *Host) error {
	end := time.Now().Add(scanTime)
	if f.now == nil {
		f.now = map[id.Object]jobsSeen{}
	}
	for {
		page, err := h.Store.Objects(ctx, storage.ObjectsQuery{After: f.after, Limit: storage.MaxPage})
		if err != nil {
			return err
		}
		for i := range page {
			if time.Now().After(end) {
				return nil
			}
			if err := f.look(ctx, h, &page[i]); err != nil {
				return err
			}
			f.after = page[i].Object
		}
		if len(page) < storage.MaxPage {
			f.before, f.now, f.after = f.now, nil, ""
			return nil
		}
	}
}

// look reads the failed jobs of an object that runs here, unless it has not changed.
func (f *failedJobs) look(ctx context.Context, h *Host, o *storage.ObjectInfo) error {
	if o.Due <= storage.Held || h.Cluster.Elsewhere(o.Object) != "" || h.Sources.CheckInService(o.Object) != nil {
		return nil //nolint:nilerr // no job of such an object runs
	}
	seen := f.before[o.Object]
	if seen.incarnation != o.Incarnation || seen.sequence != o.Sequence {
		seen = jobsSeen{incarnation: o.Incarnation, sequence: o.Sequence}
		err := h.eachFailedJob(ctx, o.Object, func(j *jobs.Job) {
			if seen.failed++; seen.failed == 1 {
				seen.since = j.Due
			}
			seen.what, seen.why = quotedTitle(j), textutil.Clip(j.Error, maxQuoted)
		})
		if errs.Is(err, errs.Corrupt) { // its calls say so, and it must not hide the others
			err = nil
		}
		if err != nil {
			return err
		}
	}
	f.now[o.Object] = seen
	return nil
}

// quotedTitle returns the title of a job for a health reason, which alerts send to other machines.
func quotedTitle(j *jobs.Job) string {
	text := title(j)
	if j.Send != nil && j.Name == j.ID { // the title contains the URL
		text = redact.Names(nil).URL(text)
	}
	return textutil.Clip(text, maxQuoted)
}
