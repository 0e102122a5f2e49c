package model

import (
	"github.com/dbbasic/station/framework/model/events"
	"github.com/dbbasic/station/sdk/errs"
)

// The methods of calls to a listener's functions.
const (
	SocketMethod = "SOCKET" // the message function; Body is the message
	CloseMethod  = "CLOSE"  // the close function
)

// ErrListenerClosed refuses a message from a listener that is no longer present.
var ErrListenerClosed = errs.New(errs.NotFound, "listener_closed", "The connection has ended, so the message was not accepted.")

// ListenerCall returns a call to one of a listener's functions, with the caller, URL and headers of c.
func ListenerCall(c Call, method string, from *events.Listener, message []byte) Call {
	c.Method, c.From, c.Listener, c.Passed = method, from, nil, from.Passed
	c.Type, c.Body, c.Form, c.Uploads, c.Watch = "application/json", message, nil, nil, nil
	return c
}
