package scheduler

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/model/messages"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// delayPause is the time between two measurements of the delays.
const delayPause = 10 * time.Second

// Delay describes an object's oldest due job or undelivered message.
type Delay struct {
	Object id.Object
	Waited time.Duration // since the work became due, or since this station could first run it if that is later
	Held   bool          // the script or the tenant has used up its share of slots
}

// Delays returns the longest delay of each script that had due work at the last measurement, including that of its instances.
func (a *Admin) Delays() []Delay {
	if delays := a.delays.Load(); delays != nil {
		return *delays
	}
	return nil
}

// MeasureDelays updates the result of Delays until ctx ends. It reads from storage, and loads no object.
func (a *Admin) MeasureDelays(ctx context.Context, log *slog.Logger) {
	for timeutil.Sleep(ctx, delayPause) {
		longest, end := map[id.Object]Delay{}, time.Now().Add(scanTime)
		for _, due := range a.Scheduler.dueAlarms() {
			if time.Now().After(end) || a.DisabledReason() != "" {
				break
			}
			if a.Elsewhere(due.object) != "" || a.checkActive(ctx, due.object) != nil {
				continue
			}
			d, err := a.delayOf(ctx, due.object)
			if err != nil { // storage is unhealthy, which is reported separately
				log.Debug("cannot check whether jobs are late", "object", due.object, "error", err)
			}
			d.Waited, d.Held = min(d.Waited, time.Since(due.since)), due.held
			if d.Waited > longest[due.object.Script()].Waited {
				longest[due.object.Script()] = d
			}
		}
		a.delays.Store(new(slices.Collect(maps.Values(longest))))
	}
}

// dueAlarms returns copies of the alarms that are due, oldest first. It includes those of running deliveries, which are postponed.
func (s *Scheduler) dueAlarms() (due []alarm) {
	until := time.Now().Add(deliveryTime)
	s.mu.Lock()
	for _, a := range s.objects {
		if !a.due.IsZero() && !a.due.After(until) {
			due = append(due, *a)
		}
	}
	s.mu.Unlock()
	slices.SortFunc(due, func(a, b alarm) int { return cmp.Or(a.since.Compare(b.since), a.due.Compare(b.due)) })
	return due
}

// delayOf returns the longest delay among an object's first jobs and their messages. It ignores the messages of a stuck queue, which wait
// for a retry.
func (a *Admin) delayOf(ctx context.Context, object id.Object) (d Delay, err error) {
	var due []*jobs.Job
	now := time.Now()
	_, err = a.eachJob(ctx, storage.StateQuery{Object: object, Prefix: keyspace.Reserved, Limit: maxDue}, func(j *jobs.Job) bool {
		if j.GaveUp || j.Due.After(now.Add(deliveryTime)) {
			return false
		}
		due = append(due, j)
		return true
	})
	for _, j := range due {
		since := j.Due
		if j.Delivers() && j.Failed < stuckAfter && err == nil {
			var first storage.StateChange
			first, err = storage.FirstKey(ctx, a.Store.State, storage.StateQuery{Object: object, Prefix: j.Delivery.Queue.Prefix()})
			if m, ok := messages.Parse(first.Key, first.Value); ok {
				since = m.Sent
			}
		}
		if waited := now.Sub(since); waited > d.Waited {
			d = Delay{Object: object, Waited: waited}
		}
	}
	return d, err
}
