package scheduler

import (
	"context"
	"encoding/json"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

const (
	maxDue         = 100 // jobs that DueJobs returns at once
	maxObjectSends = 20  // requests and emails that one object sends at once
)

// Queue reads and changes the jobs that objects keep in their reserved keys. Each method is a kernel Update, and returns
// its errors.
type Queue struct {
	Kernel *kernel.Dispatcher
}

// DueJobs returns the jobs of an object that are due, oldest first. It skips sends beyond maxObjectSends, so that they
// do not delay jobs that call a function. It also plans the object's schedules and removes damaged jobs.
func (q Queue) DueJobs(ctx context.Context, object id.Object) (due []jobs.Job, err error) {
	err = q.Kernel.Update(ctx, object, "", func(ctx context.Context, tx kernel.Tx) error {
		if err := tx.PlanSchedules(ctx); err != nil || tx.JobsPaused() {
			return err
		}
		var damaged []string
		due, damaged = dueIn(tx.Jobs(), time.Now())
		for _, key := range damaged {
			if err := removeDamaged(tx, key); err != nil {
				return err
			}
		}
		tx.ResumeJobs() // a repair of the storage may have lost the due time
		return nil
	})
	return due, err
}

// dueIn returns the jobs that are due at now, and the keys of those that cannot be parsed.
func dueIn(table jobs.Table, now time.Time) (due []jobs.Job, damaged []string) {
	sends := 0
	for key, value := range table {
		if at := jobs.DueOf(key); at == 0 || at > uint64(now.UnixMicro()) || len(due) == maxDue {
			break
		}
		if jobs.IsSend(key) {
			sends++
			if sends > maxObjectSends {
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

// removeDamaged removes a job that cannot be parsed, and keeps its text in the object's log.
func removeDamaged(tx kernel.Tx, key string) error {
	value, _ := tx.Get(key)
	fields, err := json.Marshal(map[string]string{"key": key[len(jobs.Reserved):], "value": string(value)})
	if err != nil {
		return err
	}
	tx.DeleteJob(key)
	return tx.Log(storage.Error, "a job was removed, since it cannot be read", fields)
}

// ChangeJob replaces a stored job. change returns the replacement, or nil to remove the job, and a log entry, which is
// written unless its message is empty. found is false if the job has been replaced or removed.
func (q Queue) ChangeJob(
	ctx context.Context, object id.Object, job *jobs.Job, change func(jobs.Job) (*jobs.Job, storage.Entry),
) (found bool, err error) {
	key, runKey := job.Key(), job.RunKey()
	err = q.Kernel.Update(ctx, object, "", func(_ context.Context, tx kernel.Tx) error {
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
		return tx.Log(entry.Level, entry.Message, entry.Fields)
	})
	return found, err
}

// PausedJobs counts the waiting jobs and the schedules of an imported object. If there are none, it ends the pause.
func (q Queue) PausedJobs(ctx context.Context, object id.Object) (waiting, schedules int, err error) {
	err = q.Kernel.Update(ctx, object, "", func(ctx context.Context, tx kernel.Tx) error {
		if !tx.JobsPaused() {
			return nil
		}
		if err := tx.PlanSchedules(ctx); err != nil {
			return err
		}
		for j := range tx.Jobs().All() {
			if j.Schedule != nil {
				schedules++
			} else if !j.GaveUp {
				waiting++
			}
			if j.GaveUp { // only failed jobs follow
				break
			}
		}
		if waiting+schedules == 0 {
			tx.ResumeJobs()
		}
		return nil
	})
	return waiting, schedules, err
}
