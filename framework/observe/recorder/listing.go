package recorder

import (
	"time"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/id"
)

// EndedCall describes a recent call to an object. Its fields are not redacted; observe.Views.Calls redacts them.
type EndedCall struct {
	CallID    string // unique, unlike RequestID; empty unless the call failed
	RequestID string
	Instance  string // the name of the instance that was called, if any
	Method    string
	Path      string // see model.Call.Route
	Query     string // see model.Call.RawQuery
	Status    int    // HTTP status that the caller received
	Code      string // error code; empty if the script responded
	Error     string // error message, if the call failed
	Began     time.Time
	Took      time.Duration
	Version   uint64    // version of the script that ran; 0 if none did
	Caller    id.Object // the calling object, if any
	Visitor   bool      // the caller was neither an operator nor an object, and had no token
	User      string    // the name of the caller's token, if any
	Omitted   bool      // query, headers, form and body did not fit in the listing; request this call by ID to see them
	Sent      *Sent     // a failed call's request; nil for other calls

	Redact     []string // see model.Call.Redact
	ReplayedAs string   // the request ID of the call's last real replay; empty if there was none
}

// Sent is the recorded request of a failed call.
type Sent struct {
	Header  []model.Field
	Type    string           // content type of the body; empty for a multipart form
	Size    int              // body size in bytes
	Form    []model.Field    // form fields
	Body    string           // set only for a JSON body
	Passed  []byte           // see model.Call
	Uploads []model.Uploaded // metadata only; the content is not kept
	Lost    string           // why the call cannot be replayed; empty if it can
	Warning string           // how a replay could cause an effect to happen twice; empty if a replay is safe
}
