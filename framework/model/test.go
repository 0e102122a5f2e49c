package model

import (
	"context"
	"net/http"
	"time"

	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/framework/outgoing"
)

// Test holds the data shared by a script's test function and the calls that it triggers. The function and its calls all run on one
// goroutine.
type Test struct {
	Station TestStation
	Ahead   time.Duration // how far test.advance has moved the clock
	JobTime time.Time     // while test.advance runs a job, the time at which the clock is stopped; otherwise zero

	Counters any // the script runtime's attempt counters, which a test must not share with real calls

	// Answer passes an object's outgoing request to the test's mock function. The script runtime sets Answer when the test function starts.
	// An error means that the test has already failed, and it aborts the call.
	Answer func(from Object, r *outgoing.Request) (outgoing.Response, error)
}

// TestStation holds the in-memory objects of one test.
type TestStation interface {
	// Serve returns the response to an HTTP request for the site of the object under test. An error fails the test.
	Serve(r *http.Request, visitor bool) (TestResponse, error)

	// Call runs a call in its own VM and transaction.
	Call(ctx context.Context, c Call) (Result, error)

	// NextJob removes and returns the earliest job, across all objects, that is due at or before the given time.
	NextJob(until time.Time) (TestJob, bool)

	// Now returns the test's simulated time, which determines which keys have expired. It changes only when SetNow is called.
	Now() time.Time
	SetNow(t time.Time)
}

// TestResponse is the response to a test's HTTP request.
type TestResponse struct {
	Status int
	Header http.Header
	Body   []byte
	Opened *Call // the call that accepted a WebSocket, or nil; its Listener is subscribed, and Body is the start value
}

// TestJob is a job that is due in a test.
type TestJob struct {
	jobs.Job
	Call  Call   // the call that runs the job's function, or that applies the next message of a delivery job
	Owner Object // the object that scheduled the job
}
