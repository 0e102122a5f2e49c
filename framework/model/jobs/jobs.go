// Package jobs has the rules of what objects do later by themselves: how a job is kept among the keys of its object, when a
// schedule is due next, and how long a job waits that has failed.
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

// Reserved begins the keys of an object that are the station's own. Scripts and operators neither see nor set them. They
// stand before all others.
const Reserved = "\x00"

// End stands behind all reserved keys, and before all others.
const End = "\x01"

// Last stands behind the keys of all jobs: a storage.StateQuery after it leaves them out.
const Last = Reserved + "\U0010FFFF"

// FailedOnly is when an object is due that has no other jobs than those that failed permanently: at the end of the year 9999. So
// it never acts, and a list of objects shows that it has something to look at.
const FailedOnly = 253_402_300_799_000_000

// FailedPrefix begins the keys of jobs that failed permanently.
const FailedPrefix = Reserved + gaveUp

// Job is something that an object does later. Its key in the object's state begins with the time when it is due, so the first
// reserved key is what is due next. Those that failed permanently stand behind.
type Job struct {
	Due    time.Time `json:"-"`
	Name   string    `json:"-"` // that the script gave it, or an id; of a schedule its text
	GaveUp bool      `json:"-"` // it failed permanently at Due

	Schedule *Schedule          `json:"schedule,omitempty"` // nil for a job that runs once
	Send     *outgoing.Request  `json:"send,omitempty"`     // is sent first, and Run gets the answer
	Lost     string             `json:"lost,omitempty"`     // why Send failed permanently, if there is an Answer
	Mail     *outgoing.Mail     `json:"mail,omitempty"`     // is sent
	Answer   *outgoing.Response `json:"answer,omitempty"`   // to Send
	Run      string             `json:"run,omitempty"`      // the global function
	Payload  json.RawMessage    `json:"payload,omitempty"`  // its argument
	Retries  int                `json:"retries,omitempty"`  // after the first attempt
	Failed   int                `json:"failed,omitempty"`   // attempts so far; of a schedule, times in a row
	Killed   int                `json:"killed,omitempty"`   // how often in a row the station was killed while the job ran
	Error    string             `json:"error,omitempty"`    // of the last attempt; of a schedule, of its last time
	Back     *time.Time         `json:"back,omitempty"`     // when a schedule is due at its own time, if it runs before that
	First    *time.Time         `json:"first,omitempty"`    // when the job was due originally, if Due has changed since
	ID       string             `json:"id,omitempty"`       // the same for all attempts, and of no other job; none of a schedule
}

// What stands between the time of a key and the name of its job.
const (
	once   = " job "
	sends  = " send "
	again  = " schedule "
	gaveUp = "failed " // before the time
)

// Key gives the key under which the object keeps the job.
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

// Sends reports whether the job sends something next. Then it waits for others, and no call runs.
func (j *Job) Sends() bool { return j.Mail != nil || j.Send != nil && j.Answer == nil }

// Value gives what stands under the key.
func (j *Job) Value() ([]byte, error) { return json.Marshal(j) }

// Parse reads a row. ok is false for a reserved key that is no job, and for a damaged one, such as a key that the job would not have.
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

// behindTime gives what follows the time in the key of a waiting job: its kind and its name.
func behindTime(key string) string {
	if key >= End || len(key) < len(Reserved)+timeLength {
		return ""
	}
	return key[len(Reserved)+timeLength:]
}

const timeLength = len("2006-01-02T15:04:05.000000Z")

// DueOf gives when the job of a key is due, in microseconds since 1970: FailedOnly if it failed permanently, 0 for any other key.
// A job of 1970 is due at the first time that says no more than that, see storage.Held.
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
	// DefaultRetries are about three days, so that the other side may be down over a weekend.
	DefaultRetries = 80
	longestWait    = time.Hour
	// firstRetry is how long a schedule waits that has failed: one of each minute just has its next time.
	firstRetry = time.Minute
)

// Wait is how long a job waits that has failed so often: a second, and twice as long each time, up to an hour.
func Wait(failed int) time.Duration { return min(time.Second<<min(failed-1, 12), longestWait) }

// Next gives the job of a schedule that has run, or was to run.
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
	if next.Due.IsZero() { // another station planned it, which knows more time zones
		next.Due, next.GaveUp, next.Error = now, true, fmt.Sprintf("its schedule %v", j.Schedule.Check())
	}
	return next
}

// PlannedAhead reports whether a schedule is due too late, since the machine's clock was ahead when it ran last. Times of cron
// that have run ahead do not run again, unless the clock was ahead by more than a day.
func (j Job) PlannedAhead(now time.Time) bool {
	latest := j.Schedule.Next(now)
	if j.Schedule.Cron != "" {
		latest = latest.Add(24 * time.Hour)
	}
	return j.Killed == 0 && j.Due.After(latest)
}

// Again gives the job as it goes on after an attempt has failed: it waits for wait at least, or has failed permanently. A schedule is
// tried again after as long as it has failed, up to an hour, if that is before its next time.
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

// Now gives the job as people have it run at once. A schedule goes on as if they had not.
func (j Job) Now(now time.Time) Job {
	if !j.Due.After(now) && !j.GaveUp {
		return j
	}
	if j.Schedule != nil && j.Back == nil { // else it is to be tried again, and knows its own time
		back := j.Due
		j.Back = &back
	}
	if j.GaveUp {
		j.GaveUp, j.Failed, j.Killed = false, 0, 0
	}
	j.Reschedule(now.UTC().Truncate(time.Microsecond)) // as its key has it
	return j
}

// GiveUp gives the job as it is kept after its last attempt has failed.
func (j Job) GiveUp(now time.Time, why string) Job {
	j.Failed++
	j.Error, j.GaveUp = why, true
	j.Reschedule(now)
	return j
}

// maxAnswer is the most bytes of an answer that a job keeps for its function.
const maxAnswer = 256 << 10

// Answered gives the job as it goes on after its request was sent; nil if it is over. It sends again, or has failed permanently. If
// there is a function for the answer, the job runs that with the last one, as any job runs its function.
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

// Ran gives what is left of a job whose function has run; nil for nothing. A schedule goes on. A request that failed permanently stays
// listed, whatever the function has made of the answer.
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

// Argument gives the JSON of what the job's function gets: its payload, or the answer.
func (j Job) Argument() []byte {
	if j.Answer == nil {
		return j.Payload
	}
	text, err := json.Marshal(j.Answer)
	if err != nil {
		panic(err) // it consists of texts and numbers
	}
	return text
}

// mostKills is how often in a row the station may be killed while a job runs. Then it is the job that does it.
const mostKills = 5

// Interrupted gives the job as it goes on after the station was killed while it ran. It may have had no part in that, so it
// runs again. But a job that does it each time has failed permanently, and a schedule waits for a later time.
func (j Job) Interrupted(now time.Time) Job {
	switch j.Killed++; {
	case j.Killed < mostKills:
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

// RunKey names one piece of work: it is the same for all attempts, and of no other.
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

// Attempt counts the attempts at one piece of work, with the next one.
func (j Job) Attempt() int {
	if j.Schedule != nil && j.First == nil {
		return 1
	}
	return j.Failed + 1
}

// Does says in a few words what the job does next.
func (j Job) Does() string {
	switch {
	case j.Mail != nil:
		return "mail to " + strings.Join(j.Mail.Undelivered(), ", ")
	case j.Sends():
		return j.Send.Method + " " + j.Send.URL.String()
	}
	return j.Run
}
