package model

import (
	"context"
	"net/http"
	"time"

	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/framework/outgoing"
)

// Test holds what a script's test function shares with the calls that it causes. They all run on one goroutine.
type Test struct {
	Station TestStation
	Ahead   time.Duration // how far test.advance has moved the clock
	JobTime time.Time     // while test.advance runs a job, the time at which the clock is stopped; otherwise zero

	// Answer passes a request that an object sends to the test's mock function. The script runtime sets Answer when the test
	// function starts. An error aborts the call, and the test has already failed.
	Answer func(from Object, r *outgoing.Request) (outgoing.Response, error)
}

// TestStation holds the in-memory objects of one test.
type TestStation interface {
	// Serve returns the response to an HTTP request for the tested object's site. An error fails the test.
	Serve(r *http.Request, visitor bool) (TestResponse, error)

	// Call runs a call in its own VM and transaction.
	Call(ctx context.Context, c Call) (Result, error)

	// NextJob removes and returns the earliest job of any object that is due no later than the given time.
	NextJob(until time.Time) (TestJob, bool)

	// Now returns the time that decides which keys have expired. It stands still unless SetNow is called.
	Now() time.Time
	SetNow(t time.Time)
}

// TestResponse is the response to a test's HTTP request.
type TestResponse struct {
	Status int
	Header http.Header
	Body   []byte
}

// TestJob is a job that is due in a test.
type TestJob struct {
	jobs.Job
	Call  Call   // the call that runs the job's function
	Owner Object // the object that scheduled the job
}
