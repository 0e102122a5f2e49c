package scheduler

import (
	"context"
	"time"

	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// sweepDelay is how long after each full hour sweepStopped runs. The history expires at the full hour, so by then DueJobs has
// swept the objects that can run jobs.
const sweepDelay = time.Minute

// nextSweep records when an object needs to be swept, so that an unchanged object is not loaded every hour.
type nextSweep struct {
	incarnation uint64
	sequence    uint64
	at          uint64 // as in storage.Commit.Due
}

func hasPassed(due uint64) bool { return due != 0 && due <= uint64(time.Now().UnixMicro()) }

// sweepStopped deletes the expired keys and history of the objects that DueJobs does not reach, once an hour until ctx ends. Such an
// object has paused jobs or is out of service, for example, and in each case its stored due time has passed.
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

// sweepOverdue sweeps the objects whose stored due time has passed. It takes and returns their next sweeps.
func (s *Scheduler) sweepOverdue(ctx context.Context, known map[id.Object]nextSweep) map[id.Object]nextSweep {
	overdue := map[id.Object]nextSweep{}
	err := s.eachObject(ctx, func(o *storage.ObjectInfo) {
		if !hasPassed(o.Due) {
			return
		}
		next := known[o.Object]
		if next.incarnation != o.Incarnation || next.sequence != o.Sequence {
			next = nextSweep{o.Incarnation, o.Sequence, o.Due}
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
		s.Log.Warn("cannot list the objects to delete their expired history; retrying in an hour", "error", err)
	}
	return overdue
}
