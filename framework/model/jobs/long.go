package jobs

import (
	"strings"
	"time"

	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/sdk/id"
)

// IsLong reports whether the job belongs to a long request. Canceling such a job takes effect even if the job has started.
func (j *Job) IsLong() bool { return j.Send != nil && j.Send.Long }

// IsOpen reports whether a key belongs to a stand-in.
func IsOpen(key string) bool { return strings.HasPrefix(behindTime(key), open) }

// StandIn returns the job to store while a long request is open. It is already the outcome "interrupted", so the request needs no
// recovery after a crash or a failover. The station that holds the connection keeps postponing it.
func (j Job) StandIn(due time.Time) Job {
	j = j.Ended(due, j.ErrorResponse("the request was interrupted because the station or its storage stopped, or the object moved"))
	j.Open = true
	return j
}

// ErrorResponse returns the response to a request that has failed for the given reason.
func (j *Job) ErrorResponse(why string) outgoing.Response {
	return outgoing.Response{URL: j.Send.URL.String(), Error: why}
}

// Ended returns the job that passes the final response of a long request to its done function. It holds nothing that could be sent again.
func (j Job) Ended(due time.Time, r outgoing.Response) Job {
	r.Seal()
	j.Send = &outgoing.Request{Method: j.Send.Method, URL: j.Send.URL, Long: true}
	j.Response, j.Failed, j.Error = &r, 0, ""
	j.Retries = DefaultRetries // the option limits only the request
	j.Open, j.Batches, j.Restored = false, 0, false
	j.Reschedule(due)
	return j
}

// AfterRestore returns the value to restore for a key in a backup, or nil if the value stays as it is. A waiting or open long request
// becomes an error for its done function, because it may have been sent since.
func AfterRestore(key string, value []byte) []byte {
	if SendKind(key) != long && !IsOpen(key) {
		return nil
	}
	j, ok := Parse(key, value)
	if !ok { // the scheduler removes a damaged job
		return nil
	}
	restored := j.Ended(j.Due, j.ErrorResponse("the request was interrupted because the object was restored from a backup"))
	restored.Open, restored.Restored = j.Open, true // keeps the key
	restored.ID = id.NewRequest()                   // the original connection may still be open
	value, _ = restored.Value()                     // it has just been decoded
	return value
}
