package apitypes

import "github.com/dbbasic/station/sdk/id"

// JobSummaryList is a page of the objects that have jobs, sorted by ID.
type JobSummaryList struct {
	OK
	Objects        []JobSummary `json:"objects"`
	Count          int          `json:"count"` // objects on this page
	NextCursor     string       `json:"next_cursor,omitzero"`
	DisabledReason string       `json:"disabled_reason,omitzero"` // why the station runs no jobs at all
}

// JobSummary counts an object's jobs.
type JobSummary struct {
	ObjectID  id.Object `json:"object_id"`
	State     string    `json:"state"` // stopped, failing or waiting
	NextRunAt Time      `json:"next_run_at,omitzero"`
	Waiting   int       `json:"waiting"`        // jobs and schedules, at most 1,000
	Retrying  int       `json:"retrying"`       // waiting jobs whose last attempt failed
	Failed    int       `json:"failed"`         // jobs that failed permanently
	Error     string    `json:"error,omitzero"` // the reason, if State is "stopped" or "failing"

	CopyOf id.Object `json:"copy_of,omitzero"` // the original, if the object is a copy with paused jobs and the original is in service
}

// JobList holds an object's jobs.
type JobList struct {
	OK
	JobSummary
	DisabledReason string   `json:"disabled_reason,omitzero"` // as in JobSummaryList
	Jobs           []Job    `json:"jobs"`                     // failed jobs first, then running jobs, then waiting jobs
	JobsTruncated  bool     `json:"jobs_truncated,omitzero"`  // more than 1,000 jobs are waiting, or have failed
	RecentRuns     []JobRun `json:"recent_runs"`              // newest first
}

// Job is a job or a schedule.
type Job struct {
	Name     string `json:"name"`
	State    string `json:"state"`            // failed, running, open (a long request) or waiting
	Action   string `json:"action"`           // the function that the job calls, or a description of what the job sends
	Due      Time   `json:"due"`              // for a failed job, when it failed permanently
	Failures int    `json:"failures"`         // failed attempts; for a schedule, consecutive failed runs
	Error    string `json:"error,omitzero"`   // the error from the last attempt
	Payload  Value  `json:"payload,omitzero"` // omitted if it is larger than 1 KiB

	QueuedMessages int `json:"queued_messages,omitzero"` // the number of messages that the job has yet to deliver
}

// JobRun is a finished attempt to run a job.
type JobRun struct {
	Name       string  `json:"name"`
	State      string  `json:"state"`  // done or error
	Action     string  `json:"action"` // as in Job
	Due        Time    `json:"due"`
	Attempt    int     `json:"attempt"` // starts at 1
	StartedAt  Time    `json:"started_at"`
	DurationMS float64 `json:"duration_ms"`
	Error      string  `json:"error,omitzero"`
	RequestID  string  `json:"request_id"` // identifies the run's log entries
}

// JobRequest runs, retries, cancels or resumes an object's jobs.
type JobRequest struct {
	Action string `json:"action"`        // run, retry, cancel or resume
	Name   string `json:"name,omitzero"` // the job's name; if omitted, "retry" and "cancel" apply to all failed jobs
	All    bool   `json:"all,omitzero"`  // "cancel" discards all messages of a delivery job, instead of only the first
}

// JobResult is the result of a JobRequest.
type JobResult struct {
	ObjectConfirmation
	Run *JobRun `json:"run,omitzero"` // set if the job ran and finished within 5 seconds
}
