package recorder

import (
	"time"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/id"
)

// EndedCall describes a recent call of an object. It is not redacted; observe.Views.Calls does that.
type EndedCall struct {
	CallID    string // unique, unlike RequestID; empty unless the call failed
	RequestID string
	Method    string
	Path      string // see model.Call.Route
	Query     string // see model.Call.RawQuery
	Status    int    // that the caller got, as HTTP has it
	Code      string // of the error; empty if the script answered
	Error     string // its message, if the call failed
	Began     time.Time
	Took      time.Duration
	Version   uint64    // of the script that ran; 0 if none did
	Caller    id.Object // that called it; empty if no object did
	Visitor   bool      // who called is no operator, and no object
	Omitted   bool      // a list has no room for the query, headers, form and body: ask for this call alone
	Sent      *Sent     // what came with a call that failed; nil for others

	Redact     []string // see model.Call.Redact
	ReplayedAs string   // the request ID of its last real replay; empty if there was none
}

// Sent is what came with a call.
type Sent struct {
	Header  []model.Field
	Type    string           // of the body; empty for that of a multipart form
	Size    int              // bytes of the body
	Form    []model.Field    // the fields of a form
	Body    string           // if it is JSON
	Uploads []model.Uploaded // of which nothing else is kept
	Lost    string           // why the call cannot be repeated; empty if it can
	Warning string           // what the call already did, which a replay would do again; empty if it had no effect
}
