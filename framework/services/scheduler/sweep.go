package scheduler

import (
	"context"
	"time"

	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// sweepDelay is how long after the start of each hour sweepStopped runs. History expires on the hour. The delay lets DueJobs sweep the
// objects that can run jobs first, so that sweepStopped handles only the remaining objects.
const sweepDelay = time.Minute

// nextSweep records when an object needs to be swept so that an unchanged object is not loaded every hour.
type nextSweep struct {
	incarnation uint64
	sequence    uint64
	at          uint64 // as in storage.Commit.Due
}

func hasPassed(due uint64) bool { return due != 0 && due <= uint64(time.Now().UnixMicro()) }

// sweepStopped deletes expired keys and history from the objects that DueJobs does not handle, such as those that have paused jobs or are
// out of service. It recognizes these objects by their stored due time, which is in the past. sweepStopped runs once an hour until ctx
// ends.
func (s *Scheduler) sweepStopped(ctx context.Context) {
	var known map[id.Object]nextSweep
	for {
		timeutil.Sleep(ctx, time.Until(time.Now().Truncate(time.Hour).Add(time.Hour+sweepDelay)))
		if ctx.Err() != nil {
			return
		}
		known = s.sweepOverdue(ctx, known)
	}
}

// sweepOverdue sweeps the objects whose stored due time has passed. It returns the next sweep for each of those objects. known is the
// result of the previous call.
func (s *Scheduler) sweepOverdue(ctx context.Context, known map[id.Object]nextSweep) map[id.Object]nextSweep {
	overdue := map[id.Object]nextSweep{}
	err := s.eachDue(ctx, 0, time.Now(), func(o *storage.ObjectInfo) {
		next := known[o.Object]
		if next.incarnation != o.Incarnation || next.sequence != o.Sequence {
			next = nextSweep{o.Incarnation, o.Sequence, o.Due}
			if o.Object.IsInstance() && o.Due == storage.Held { // the station may have stopped before it updated the index
				s.Wake(o.Object)
			}
		}
		for hasPassed(next.at) && ctx.Err() == nil && s.IsHome(o.Object) {
			at, err := s.Kernel.Sweep(ctx, o.Object, maxSwept)
			if err != nil {
				s.Log.Warn("cannot delete expired keys and history; retrying in an hour", "object", o.Object, "error", err)
				break
			}
			next.at = at
		}
		overdue[o.Object] = next
	})
	if err != nil && ctx.Err() == nil {
		s.Log.Warn("cannot list objects for history cleanup; retrying in an hour", "error", err)
	}
	return overdue
}
