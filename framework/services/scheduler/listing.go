package scheduler

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/dbbasic/station/sdk/id"
)

// Summary summarizes an object's jobs.
type Summary struct {
	Object  id.Object
	State   JobsState
	Reason  string    // why the object's jobs are failing or stopped; may be empty
	Next    time.Time // when the next job is due; zero if there is none or jobs are stopped
	Waiting int       // number of waiting jobs and schedules, up to MaxListed
	Retried int       // number of waiting jobs that have failed at least once
	Failed  int       // number of jobs that failed permanently
	CopyOf  id.Object // the original, if the object is a copy with paused jobs and the original is in service
}

// JobsState is the overall state of an object's jobs.
type JobsState string

// The values of JobsState. If several apply, the first one wins.
const (
	JobsStopped JobsState = "stopped" // no jobs run; Summary.Reason explains what to do
	JobsFailing JobsState = "failing" // a job failed permanently, or its most recent attempt failed
	JobsWaiting JobsState = "waiting"
)

// MaxListed limits how many waiting jobs are counted and listed per object, and how many failed jobs are listed.
const MaxListed = 1000

// JobList lists an object's jobs in detail.
type JobList struct {
	Summary
	Jobs  []ListedJob // permanently failed, then running, then open, then waiting jobs, each in time order
	More  bool        // some jobs are not listed
	Ended []JobRun    // recent runs on this station, newest first
}

// JobState is the state of one job.
type JobState string

// The states of a job.
const (
	JobFailed  JobState = "failed" // failed permanently
	JobRunning JobState = "running"
	JobOpen    JobState = "open" // a long request is waiting for its response, or receiving it
	JobWaiting JobState = "waiting"
)

// Rank returns the state's sort order in a listing. Lower ranks come first.
func (s JobState) Rank() int {
	return slices.Index([]JobState{JobFailed, JobRunning, JobOpen, JobWaiting}, s)
}

// ListedJob is a job as shown to operators.
type ListedJob struct {
	State   JobState
	Key     string // as in JobRun
	Name    string
	Action  string          // the function that the job calls, or the request or email that it sends
	Due     time.Time       // when the job is due, or when it failed permanently
	Failed  int             // failed attempts; for a schedule, consecutive failures
	Error   string          // error from the last attempt or scheduled run
	Payload json.RawMessage // omitted if larger than shortPayload
	Queued  int             // the number of messages that the job has yet to deliver

	standIn bool
}

// JobRun is one run of a job.
type JobRun struct {
	Key       string // see jobs.Job.RunKey
	Name      string
	Action    string
	Due       time.Time
	Attempt   int
	Started   time.Time
	Took      time.Duration
	Error     string // why the run failed; empty on success
	RequestID string // the request ID in the run's log entries
}

// JobAction is an operator's action on a job.
type JobAction string

// The values of JobAction.
const (
	RunJob     JobAction = "run"
	RetryJob   JobAction = "retry"
	CancelJob  JobAction = "cancel"
	ResumeJobs JobAction = "resume" // resumes the jobs of an imported object
)

// JobOrder is an operator's request to apply an action.
type JobOrder struct {
	Object    id.Object
	Action    JobAction
	Name      string // the job's name, or its ListedJob.Action if that is unique; unused for ResumeJobs
	RequestID string
}
