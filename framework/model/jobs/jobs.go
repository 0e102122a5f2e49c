// Package jobs defines the rules for background jobs: how a job is stored among its object's keys, when a schedule is
// next due, and how a failed job backs off.
package jobs

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/text"
)

// Reserved is the prefix of the keys that belong to the station. They sort before all others, and scripts and operators
// can neither read nor set them.
const Reserved = "\x00"

// End sorts after all reserved keys and before all others.
const End = "\x01"

// Last sorts after all job keys, so a storage.StateQuery that starts after it skips them.
const Last = Reserved + "\U0010FFFF"

// FailedOnly is the due time of an object that has only permanently failed jobs: the end of the year 9999. The object
// never runs a job, but a list of objects still shows that it needs attention.
const FailedOnly = 253_402_300_799_000_000

// FailedPrefix is the key prefix of jobs that failed permanently.
const FailedPrefix = Reserved + gaveUp

// Job is work that an object does later. Its key in the object's state starts with its due time, so the first reserved
// key is the next job. Permanently failed jobs sort last.
type Job struct {
	Due    time.Time `json:"-"`
	Name   string    `json:"-"` // the name from the script, or else the ID; for a schedule, Schedule.Name
	GaveUp bool      `json:"-"` // it failed permanently at Due

	Schedule *Schedule          `json:"schedule,omitempty"` // nil for a job that runs once
	Send     *outgoing.Request  `json:"send,omitempty"`     // a request to send first; Run receives the response
	Lost     string             `json:"lost,omitempty"`     // why Send failed permanently, if there is an Answer
	Mail     *outgoing.Mail     `json:"mail,omitempty"`     // an email to send
	Answer   *outgoing.Response `json:"answer,omitempty"`   // the response to Send
	Run      string             `json:"run,omitempty"`      // name of the global function to call
	Payload  json.RawMessage    `json:"payload,omitempty"`  // the argument of Run
	Retries  int                `json:"retries,omitempty"`  // retries allowed after the first attempt
	Failed   int                `json:"failed,omitempty"`   // failed attempts; for a schedule, consecutive failures
	Killed   int                `json:"killed,omitempty"`   // consecutive times that the station was killed during the job
	Error    string             `json:"error,omitempty"`    // error of the last attempt or scheduled run
	Back     *time.Time         `json:"back,omitempty"`     // a schedule's regular due time, if it runs earlier
	First    *time.Time         `json:"first,omitempty"`    // the original due time, if Due has changed
	ID       string             `json:"id,omitempty"`       // unique, and the same for all attempts; empty for a schedule
}

// These markers separate the time in a key from the job's name.
const (
	once   = " job "
	sends  = " send "
	again  = " schedule "
	gaveUp = "failed " // before the time
)

// Key returns the job's key in the object's state.
func (j *Job) Key() string {
	key, kind := Reserved, once
	if j.GaveUp {
		key += gaveUp
	}
	switch {
	case j.Schedule != nil:
		kind = again
	case j.Sends():
		kind = sends
	}
	return key + string(text.AppendTime(nil, j.Due)) + kind + j.Name
}

// Sends reports whether the job's next step is to send a request or an email, rather than to call a function.
func (j *Job) Sends() bool { return j.Mail != nil || j.Send != nil && j.Answer == nil }

// Value returns the JSON that is stored under the job's key.
func (j *Job) Value() ([]byte, error) { return json.Marshal(j) }

// Parse decodes a stored job. ok is false if the key is not a job's, or if the row is damaged, for example because the
// key does not match the value.
func Parse(key string, value []byte) (j Job, ok bool) {
	rest, reserved := strings.CutPrefix(key, Reserved)
	rest, j.GaveUp = strings.CutPrefix(rest, gaveUp)
	at, rest, _ := strings.Cut(rest, " ")
	_, j.Name, ok = strings.Cut(rest, " ")
	due, isTime := text.ParseTime([]byte(at))
	j.Due = due
	return j, reserved && ok && isTime && json.Unmarshal(value, &j) == nil && j.Key() == key
}

// NameOf returns the name of a waiting or failed job that runs once; ok is false for any other key.
func NameOf(key string) (name string, ok bool) {
	rest := behindTime(key)
	if strings.HasPrefix(key, FailedPrefix) && len(rest) > len(gaveUp) {
		rest = rest[len(gaveUp):]
	}
	if name, ok = strings.CutPrefix(rest, sends); ok {
		return name, true
	}
	return strings.CutPrefix(rest, once)
}

// IsSend reports whether a key is that of a waiting job that sends something next.
func IsSend(key string) bool { return strings.HasPrefix(behindTime(key), sends) }

// IsSchedule reports whether a key is that of a schedule.
func IsSchedule(key string) bool { return strings.HasPrefix(behindTime(key), again) }

// behindTime returns the part of a waiting job's key after the time: its kind and name.
func behindTime(key string) string {
	if key >= End || len(key) < len(Reserved)+timeLength {
		return ""
	}
	return key[len(Reserved)+timeLength:]
}

const timeLength = len("2006-01-02T15:04:05.000000Z")

// DueOf returns the due time in a job's key, in Unix microseconds. It returns FailedOnly for a permanently failed job,
// and 0 for a key that is not a job's. Very early times are raised above storage.Held, which has a special meaning.
func DueOf(key string) uint64 {
	if strings.HasPrefix(key, FailedPrefix) {
		return FailedOnly
	}
	if len(key) < len(Reserved)+timeLength || key[:len(Reserved)] != Reserved {
		return 0
	}
	at, ok := text.ParseTime([]byte(key[len(Reserved):][:timeLength]))
	if !ok {
		return 0
	}
	return uint64(max(at.UnixMicro(), storage.Held+1))
}

const (
	// DefaultRetries lasts about three days, so that a job survives a weekend outage of the other server.
	DefaultRetries = 80
	longestWait    = time.Hour
	// firstRetry is the minimum delay before a failed schedule is retried. One that runs every minute just waits for
	// its next run.
	firstRetry = time.Minute
)

// Wait returns the backoff after a number of failures. It starts at one second and doubles up to one hour.
func Wait(failed int) time.Duration { return min(time.Second<<min(failed-1, 12), longestWait) }

// Next returns a schedule's next job, after j has run or was due to run.
func (j Job) Next(now time.Time) Job {
	next := Job{Name: j.Name, Schedule: j.Schedule, Run: j.Run}
	switch {
	case j.Back == nil:
		next.Due = j.Schedule.After(j.Due, now)
	case j.Back.After(now):
		next.Due = *j.Back
	default:
		next.Due = j.Schedule.After(*j.Back, now)
	}
	if next.Due.IsZero() { // it was planned by a station that knows more time zones
		next.Due, next.GaveUp, next.Error = now, true, fmt.Sprintf("its schedule %v", j.Schedule.Check())
	}
	return next
}

// PlannedAhead reports whether a schedule is due too late because the clock was ahead at its last run. Cron times that
// ran early are not repeated, unless the clock was more than a day ahead.
func (j Job) PlannedAhead(now time.Time) bool {
	latest := j.Schedule.Next(now)
	if j.Schedule.Cron != "" {
		latest = latest.Add(24 * time.Hour)
	}
	return j.Killed == 0 && j.Due.After(latest)
}

// Again returns the job after a failed attempt: it is due again after at least wait, or has failed permanently. A
// schedule is retried after as long as it has been failing, up to an hour, if that is before its next regular time.
func (j Job) Again(now time.Time, why string, wait time.Duration) Job {
	if j.Schedule != nil {
		next := j.Next(now)
		if next.Failed = j.Failed + 1; next.GaveUp {
			return next
		}
		next.Error = why
		first := j.Planned()
		if retry := now.Add(min(max(now.Sub(first), firstRetry), longestWait)); retry.Before(next.Due) {
			regular := next.Due
			next.Due, next.Back, next.First = retry, &regular, &first
		}
		return next
	}
	if j.Failed >= j.Retries {
		return j.GiveUp(now, why)
	}
	j.Failed, j.Killed = j.Failed+1, 0
	j.Error = why
	j.Reschedule(now.Add(max(Wait(j.Failed), wait)))
	return j
}

// Now returns the job rescheduled to run immediately, at an operator's request. A schedule keeps its regular time.
func (j Job) Now(now time.Time) Job {
	if !j.Due.After(now) && !j.GaveUp {
		return j
	}
	if j.Schedule != nil && j.Back == nil { // a pending retry already has Back
		back := j.Due
		j.Back = &back
	}
	if j.GaveUp {
		j.GaveUp, j.Failed, j.Killed = false, 0, 0
	}
	j.Reschedule(now.UTC().Truncate(time.Microsecond)) // the precision of the key
	return j
}

// GiveUp returns the job marked as permanently failed.
func (j Job) GiveUp(now time.Time, why string) Job {
	j.Failed++
	j.Error, j.GaveUp = why, true
	j.Reschedule(now)
	return j
}

// maxAnswer is the largest response body, in bytes, that a job stores for its function.
const maxAnswer = 256 << 10

// Answered returns the job after its request was sent, or nil if it is complete. A failed request is retried or fails
// permanently. If the job has a function, it becomes a regular job that calls the function with the final response.
func (j Job) Answered(now time.Time, r outgoing.Response) *Job {
	why := r.Failure()
	again, wait := r.Again()
	switch {
	case again && j.Failed < j.Retries:
		j = j.Again(now, why, wait)
	case j.Run != "":
		if len(r.Body.String()) > maxAnswer {
			r.Body, r.BodyError = nil, fmt.Sprintf("the response body is longer than %d KiB; http.fetch accepts more", maxAnswer>>10)
		}
		r.Seal()
		j.Answer, j.Lost, j.Failed, j.Error = &r, why, 0, ""
		j.Reschedule(now)
	case why == "":
		return nil
	default:
		j = j.GiveUp(now, why)
	}
	return &j
}

// Ran returns what remains of a job after its function has run, or nil. A schedule continues. A request that failed
// permanently stays listed, however the function handled the response.
func (j Job) Ran(now time.Time) *Job {
	if j.Schedule != nil {
		j = j.Next(now)
		return &j
	}
	if j.Lost == "" {
		return nil
	}
	why := j.Lost
	j.Answer, j.Lost, j.Failed = nil, "", 0
	j = j.GiveUp(now, why)
	return &j
}

// Argument returns the JSON argument of the job's function: the payload, or the response.
func (j Job) Argument() []byte {
	if j.Answer == nil {
		return j.Payload
	}
	text, err := json.Marshal(j.Answer)
	if err != nil {
		panic(err) // strings and numbers always marshal
	}
	return text
}

// maxKills is the number of consecutive kills during a job after which the job is assumed to be the cause.
const maxKills = 5

// Interrupted returns the job after the station was killed while running it. The job may not be the cause, so it runs
// again. After maxKills kills in a row it fails permanently, or if it is a schedule, skips to a later time.
func (j Job) Interrupted(now time.Time) Job {
	switch j.Killed++; {
	case j.Killed < maxKills:
	case j.Schedule != nil:
		killed := j.Killed
		j = j.Next(now.Add(Wait(killed)))
		j.Killed, j.Error = killed, killedError(killed)
	default:
		return j.GiveUp(now, killedError(j.Killed))
	}
	return j
}

func killedError(times int) string {
	return fmt.Sprintf("The station was killed %d times in a row while the job ran.", times)
}

// RunKey identifies a job, or one run of a schedule. It is unique, and the same for all attempts.
func (j Job) RunKey() string {
	if j.Schedule != nil {
		return j.Name + " " + j.Planned().UTC().Format(time.RFC3339Nano)
	}
	return j.ID
}

// Planned returns when the job was due originally. It is the same for all attempts.
func (j Job) Planned() time.Time {
	if j.First != nil {
		return *j.First
	}
	return j.Due
}

// Reschedule changes when the job is due. A job that runs once keeps its planned time. A schedule does not, because its
// planned time identifies the run.
func (j *Job) Reschedule(due time.Time) {
	if j.Schedule == nil && j.First == nil {
		planned := j.Due.UTC()
		j.First = &planned
	}
	j.Due = due
}

// Attempt returns the number of the next attempt, starting at 1.
func (j Job) Attempt() int {
	if j.Schedule != nil && j.First == nil {
		return 1
	}
	return j.Failed + 1
}

// Does returns a short description of the job's next step.
func (j Job) Does() string {
	switch {
	case j.Mail != nil:
		return "mail to " + strings.Join(j.Mail.Undelivered(), ", ")
	case j.Sends():
		return j.Send.Method + " " + j.Send.URL.String()
	}
	return j.Run
}
