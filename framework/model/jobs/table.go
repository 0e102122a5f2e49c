package jobs

import (
	"iter"
	"time"
)

// Table yields an object's job keys and their values in key order. Waiting jobs come first, sorted by due time, followed by failed jobs.
type Table iter.Seq2[string, []byte]

// All yields the jobs in the table. It skips keys that are damaged or do not belong to a job.
func (t Table) All() iter.Seq[Job] {
	return func(yield func(Job) bool) {
		for key, value := range t {
			if j, ok := Parse(key, value); ok && !yield(j) {
				return
			}
		}
	}
}

// FirstDue returns the due time of the first key (see DueOf), or 0 if the table is empty.
func (t Table) FirstDue() uint64 {
	for key := range t {
		return DueOf(key)
	}
	return 0
}

// Plan returns the changes that make the table's schedules match the declared ones. An existing schedule keeps its due time,
// unless the clock has been set back since that time was computed.
func (t Table) Plan(declared []Schedule, now time.Time) (remove []string, add []Job) {
	missing := map[string]*Schedule{}
	for i := range declared {
		missing[declared[i].Name()] = &declared[i]
	}
	for key, value := range t {
		if !IsSchedule(key) && key < FailedPrefix { // skip parsing other jobs, which can be numerous and large
			continue
		}
		switch j, _ := Parse(key, value); {
		case j.Schedule == nil:
		case missing[j.Name] == nil, j.PlannedAhead(now):
			remove = append(remove, j.Key())
		default:
			delete(missing, j.Name)
		}
	}
	for name, s := range missing {
		add = append(add, Job{Name: name, Schedule: s, Run: s.Run, Due: s.Next(now)})
	}
	return remove, add
}

// Lookup returns the job stored under key, provided that the job has the given RunKey. The key alone does not identify a job,
// because a newer job with the same name and due time has the same key.
func Lookup(get func(key string) ([]byte, bool), key, runKey string) (j Job, found bool) {
	value, stored := get(key)
	if !stored {
		return j, false
	}
	j, ok := Parse(key, value)
	return j, ok && j.RunKey() == runKey
}
