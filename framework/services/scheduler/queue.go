package scheduler

import (
	"context"
	"encoding/json"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

const (
	maxDue         = 100  // maximum number of jobs that DueJobs returns
	maxSwept       = 1000 // maximum number of expired keys that one commit deletes
	maxObjectSends = 20   // maximum number of an object's concurrent sends of each kind; see jobs.SendKind
)

// Queue reads and changes the jobs that objects keep in their reserved keys. Each method runs as a Kernel.Update and returns
// any error from that update. An object that is out of service still delivers its messages, so the methods work until it has none left.
type Queue struct {
	Kernel *kernel.Dispatcher
}

// update is like Kernel.Update for an operator's change, but see orOutOfService.
func (q Queue) update(ctx context.Context, object id.Object, requestID string, fn kernel.TxFunc) error {
	err := q.Kernel.Update(ctx, object, requestID, model.LostState, fn)
	return q.orOutOfService(ctx, object, model.LostState, fn, err)
}

// updateJobs is like Kernel.UpdateJobs for the result of work that has already run, but see orOutOfService.
func (q Queue) updateJobs(ctx context.Context, object id.Object, fn kernel.TxFunc) error {
	err := q.Kernel.UpdateJobs(ctx, object, model.AnyCondition, fn)
	return q.orOutOfService(ctx, object, model.AnyCondition, fn, err)
}

// orOutOfService returns refused, the result of an attempt to run fn. If the reason is that the object is out of service, and the object
// has undelivered messages, it runs fn anyway.
func (q Queue) orOutOfService(
	ctx context.Context, object id.Object, overrides model.Condition, fn kernel.TxFunc, refused error,
) error {
	if !errs.Is(refused, errs.NotFound) {
		return refused
	}
	if err := q.unlessSending(ctx, object, refused); err != nil {
		return err
	}
	return q.Kernel.Maintain(ctx, object, overrides, fn)
}

// unlessSending returns refused, or nil if the object has undelivered messages. It does not load the object.
func (q Queue) unlessSending(ctx context.Context, object id.Object, refused error) error {
	if refused == nil {
		return nil
	}
	queue, err := storage.FirstKey(ctx, q.Kernel.Store.State, storage.StateQuery{Object: object, Prefix: keyspace.QueueLength})
	if err != nil || queue.Key != "" {
		return err
	}
	return refused
}

// DueJobs returns an object's due jobs, oldest first. It skips send jobs in excess of maxObjectSends, so that they do not
// delay jobs that call a function. DueJobs also plans the object's schedules, removes damaged jobs, and deletes some of the
// expired keys. swept reports whether it deleted any. If the object is out of service, DueJobs returns only deliveries.
func (q Queue) DueJobs(ctx context.Context, object id.Object) (due []jobs.Job, swept bool, err error) {
	return q.firstDue(ctx, object, maxDue)
}

// firstDue is like DueJobs, but returns at most limit jobs.
func (q Queue) firstDue(ctx context.Context, object id.Object, limit int) (due []jobs.Job, swept bool, err error) {
	inService := true
	find := func(ctx context.Context, tx kernel.Tx) error {
		if inService {
			if err := tx.PlanSchedules(ctx); err != nil {
				return err
			}
		}
		if tx.JobsPaused() {
			return nil
		}
		var damaged []string
		// An old ID is renamed through a backup, so a job that ran now could run again under the new ID.
		due, damaged = dueIn(tx.Jobs(), q.Kernel.Now(), limit, inService && !instance.IsOldID(object))
		for _, key := range damaged {
			if err := removeDamaged(tx, key); err != nil {
				return err
			}
		}
		if len(damaged) > 0 {
			tx.RepairQueues()
		}
		swept = tx.Sweep(maxSwept) > 0
		tx.ResumeJobs() // a storage repair might have lost the due time
		return nil
	}
	err = q.Kernel.Update(ctx, object, "", model.Normal, find)
	inService = false
	err = q.orOutOfService(ctx, object, model.Normal, find, err)
	return due, swept, err
}

// dueIn returns up to limit jobs that are due at the given time, and the keys of any jobs that cannot be parsed.
func dueIn(table jobs.Table, now time.Time, limit int, inService bool) (due []jobs.Job, damaged []string) {
	sends := map[string]int{}
	for key, value := range table {
		if at := jobs.DueOf(key); at == 0 || at > uint64(now.UnixMicro()) || len(due) == limit {
			break
		}
		if !inService && !jobs.IsDelivery(key) {
			continue
		}
		if kind := jobs.SendKind(key); kind != "" {
			sends[kind]++
			if sends[kind] > maxObjectSends {
				continue
			}
		}
		if j, ok := jobs.Parse(key, value); ok {
			due = append(due, j)
		} else {
			damaged = append(damaged, key)
		}
	}
	return due, damaged
}

// nextAfter returns the first due time of an object's jobs after t, or the zero time if there is none. If it cannot read the jobs, it
// returns a time at which to try again.
func (q Queue) nextAfter(ctx context.Context, object id.Object, t time.Time) (next time.Time) {
	err := q.Kernel.View(ctx, object, func(_ context.Context, tx kernel.Tx) error {
		for key := range tx.Jobs() {
			if at := jobs.DueOf(key); at > uint64(t.UnixMicro()) && at < jobs.FailedOnly {
				next = time.UnixMicro(int64(at))
				break
			}
		}
		return nil
	})
	if err != nil {
		return time.Now().Add(firstPause)
	}
	return next
}

// removeDamaged removes a job that cannot be parsed, and writes the job's raw text to the object's log.
func removeDamaged(tx kernel.Tx, key string) error {
	value, _ := tx.Get(key)
	fields, err := json.Marshal(map[string]string{"key": key[len(keyspace.Reserved):], "value": string(value)})
	if err != nil {
		return err
	}
	tx.DeleteJob(key)
	return tx.Log(storage.Error, "removed an unreadable job", fields)
}

// ChangeJob replaces a stored job. The change function returns the replacement job (nil to remove the job) and a log entry.
// An entry with an empty message is not written. found is false if the job was already replaced or removed.
func (q Queue) ChangeJob(
	ctx context.Context, object id.Object, job *jobs.Job, change func(jobs.Job) (*jobs.Job, storage.Entry),
) (found bool, err error) {
	key, runKey := job.Key(), job.RunKey()
	var logged []storage.Entry
	err = q.updateJobs(ctx, object, func(_ context.Context, tx kernel.Tx) error {
		var j jobs.Job
		if j, found = jobs.Lookup(tx.Get, key, runKey); !found {
			return nil
		}
		tx.DeleteJob(key)
		next, entry := change(j)
		if next != nil {
			tx.PutJob(next)
		}
		if entry.Message == "" {
			return nil
		}
		logged = []storage.Entry{entry}
		return tx.Log(entry.Level, entry.Message, entry.Fields)
	})
	if err == nil && object.IsInstance() && q.Kernel.CopyLog != nil {
		q.Kernel.CopyLog(kernel.CallEvent{Call: &model.Call{Object: object}, Logged: logged, LogStored: true})
	}
	return found, err
}

// PausedJobs counts an imported object's waiting jobs and schedules. If there are none, it unpauses the object's jobs. Otherwise, it
// marks the object as a copy if it was exported under another ID, original.
func (q Queue) PausedJobs(ctx context.Context, object, original id.Object) (n int, err error) {
	err = q.Kernel.UpdateJobs(ctx, object, model.AnyCondition, func(ctx context.Context, tx kernel.Tx) error {
		if !tx.JobsPaused() {
			return nil
		}
		if err := tx.PlanSchedules(ctx); err != nil {
			return err
		}
		for j := range tx.Jobs().All() {
			if j.Schedule != nil || !j.GaveUp {
				n++
			}
			if j.GaveUp { // only failed jobs follow
				break
			}
		}
		if n == 0 {
			tx.ResumeJobs()
		} else if original != object {
			tx.SetReserved(keyspace.Original, []byte(`"`+original+`"`))
		}
		return nil
	})
	return n, err
}
