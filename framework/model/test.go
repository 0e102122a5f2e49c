package model

import (
	"context"
	"net/http"
	"time"

	"github.com/dbbasic/station/framework/model/events"
	"github.com/dbbasic/station/framework/outgoing"
)

// Test holds the data shared by a script's test function and the calls that it triggers. Only one of them runs at a time.
type Test struct {
	Station  TestStation
	Script   TestScript // set by the script runtime when the test function starts
	Counters any        // the script runtime's attempt counters, which a test must not share with real calls
}

// TestStation is the station on which one test runs. Commit, Serve, Call and Advance commit the test function's changes first.
type TestStation interface {
	// Commit makes the test function's changes take effect, unless another call is running.
	Commit(ctx context.Context) error
	// Serve returns the response to an HTTP request for the site of the object under test. An error fails the test.
	Serve(r *http.Request, visitor bool) (TestResponse, error)
	// Call runs a call.
	Call(ctx context.Context, c Call) (Result, error)
	// Advance moves the clock forward and runs the jobs that become due. It stops at the first one that fails.
	Advance(d time.Duration) error
	// Fetch passes a call's outgoing request to TestScript.Answer. An error fails the test.
	Fetch(r *outgoing.Request) (outgoing.Response, error)
	// Events returns the committed events of the object under test, oldest first.
	Events() []events.Event
	// Now returns the time on the test's clock.
	Now() time.Time
}

// TestScript runs code in the VM of a test function while that function waits for its TestStation.
type TestScript interface {
	// Answer passes a request to the test's mock function.
	Answer(r *outgoing.Request) (outgoing.Response, error)
	// Mail passes an email to the test's mock function.
	Mail(m *outgoing.Mail) error
	// RunJob calls the function for a job or a message of the object under test.
	RunJob(c Call) error
	// AfterJob charges the test for a job, and calls the close functions of the sockets that have ended. overhead is the time that the
	// station spent outside scripts, which does not count toward the test's time limit.
	AfterJob(overhead time.Duration) error
}

// TestResponse is the response to a test's HTTP request.
type TestResponse struct {
	Status int
	Header http.Header
	Body   []byte
	Opened *Call            // the call that accepted a WebSocket, or nil; its Listener is subscribed, and Body is the start value
	Guard  *events.Listener // the WebSocket ends when this listener is no longer present; nil if no guard ran

	// Refresh, if not nil, reruns the WebSocket's live query and returns a changed result as JSON. An error ends the WebSocket.
	Refresh func(context.Context) ([]byte, error)
}
