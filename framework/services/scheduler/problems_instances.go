package scheduler

import (
	"context"
	"time"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// maxWatched limits the number of instances whose problems are tracked. Further ones are found once those have been fixed.
const maxWatched = 1000

// instanceScan is the part of problemScan that covers instances. A round through all of them can take hours, so each scan first checks the
// instances that are known to have problems, or whose jobs have just failed. Nothing is kept for the others.
type instanceScan struct {
	watched map[id.Object]Problems
	round   storage.DueQuery // where the next scan continues
}

// scan checks the watched instances, and then continues the round until the given time.
func (f *instanceScan) scan(ctx context.Context, a *Admin, end time.Time) error {
	if f.watched == nil {
		f.watched = map[id.Object]Problems{}
	}
	for _, object := range a.Scheduler.runs.takeFailed() {
		if _, known := f.watched[object]; !known && len(f.watched) < maxWatched {
			f.watched[object] = Problems{}
		}
	}
	for object := range f.watched { // in random order, so that each gets its turn if time runs out
		if time.Now().After(end) {
			return nil
		}
		info, err := storage.FindObject(ctx, a.Store.Objects, object)
		if err != nil {
			return err
		}
		if err := f.check(ctx, a, &info); err != nil {
			return err
		}
	}
	return f.continueRound(ctx, a, end)
}

func (f *instanceScan) continueRound(ctx context.Context, a *Admin, end time.Time) error {
	f.round.Until, f.round.Limit = ^uint64(0), storage.MaxPage
	page, err := a.Store.Due(ctx, f.round)
	if err != nil {
		return err
	}
	for i := range page {
		if time.Now().After(end) {
			return nil
		}
		if page[i].Object.IsInstance() && len(f.watched) < maxWatched {
			if err := f.check(ctx, a, &page[i]); err != nil {
				return err
			}
		}
		f.round.AfterDue, f.round.After = page[i].Due, page[i].Object
	}
	if len(page) < f.round.Limit {
		f.round = storage.DueQuery{}
	}
	return nil
}

// check updates the entry of one instance.
func (f *instanceScan) check(ctx context.Context, a *Admin, o *storage.ObjectInfo) error {
	p := f.watched[o.Object]
	if o.Due == 0 || a.Elsewhere(o.Object) != "" || a.checkActive(ctx, o.Object) != nil {
		p = Problems{}
	} else if p.incarnation != o.Incarnation || p.sequence != o.Sequence {
		var err error
		p, err = a.readProblems(ctx, o)
		if err != nil && !errs.Is(err, errs.Corrupt) { // calls to the instance report the damage
			return err
		}
	}
	delete(f.watched, o.Object)
	if p.any() {
		f.watched[o.Object] = p
	}
	return nil
}
