package scheduler

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/dbbasic/station/sdk/id"
)

// Summary says in a few numbers what an object does by itself.
type Summary struct {
	Object  id.Object
	State   JobsState
	Reason  string    // it fails, or does not act; may be empty
	Next    time.Time // when it acts next; zero for never, or if it does not act
	Waiting int       // jobs, and schedules; up to MaxListed
	Retried int       // of them those that have failed so far
	Failed  int       // jobs that failed permanently
}

// JobsState says what people must know first of an object's jobs.
type JobsState string

// The states. What is first here counts if there are several.
const (
	JobsStopped JobsState = "stopped" // the object does not act; Why says what to do
	JobsFailing JobsState = "failing" // a job failed permanently, or failed at its last attempt
	JobsWaiting JobsState = "waiting"
)

// MaxListed limits the waiting jobs of an object that are counted and listed, and the failed jobs that are listed.
const MaxListed = 1000

// JobList is what an object does by itself, in detail.
type JobList struct {
	Summary
	Jobs  []ListedJob // those that failed permanently, then those that run, then those that wait, each in the order of time
	More  bool        // jobs wait that are not listed
	Ended []JobRun    // the last ones at this station, the newest first
}

// JobState is what a job does.
type JobState string

// The states of a job.
const (
	JobFailed  JobState = "failed" // for good
	JobRunning JobState = "running"
	JobWaiting JobState = "waiting"
)

// Rank says which state people must see first: that with the lowest rank.
func (s JobState) Rank() int { return slices.Index([]JobState{JobFailed, JobRunning, JobWaiting}, s) }

// ListedJob is a job of an object, as people see it.
type ListedJob struct {
	State   JobState
	Key     string // see Job.ID
	Name    string
	Action  string          // the function that it calls, or what it sends
	Due     time.Time       // or when it failed permanently
	Failed  int             // attempts so far; of a schedule, times in a row
	Error   string          // of the last attempt, or of the last time
	Payload json.RawMessage // if it is short
}

// JobRun is one run of a job.
type JobRun struct {
	Key       string // see Job.ID
	Name      string
	Action    string
	Due       time.Time
	Attempt   int
	Started   time.Time
	Took      time.Duration
	Error     string // why it failed; empty if it did not
	RequestID string // that its log entries have
}

// JobAction is what people do with a job.
type JobAction string

// The actions.
const (
	RunJob     JobAction = "run"
	RetryJob   JobAction = "retry"
	CancelJob  JobAction = "cancel"
	ResumeJobs JobAction = "resume" // of an object that was imported
)

// JobOrder is an action of people.
type JobOrder struct {
	Object    id.Object
	Action    JobAction
	Name      string // of the job, or what it does if no other does that, see ListedJob; not for ResumeJobs
	RequestID string
}
