package apitypes

import "github.com/dbbasic/station/sdk/id"

// CallList holds the recent calls of an object, newest first.
type CallList struct {
	OK
	ObjectID id.Object `json:"object_id"`
	Calls    []Call    `json:"calls"`
	Count    int       `json:"count"`
}

// Call is a recorded call. Credentials in it are masked.
type Call struct {
	RequestID      string    `json:"request_id"`
	StartedAt      Time      `json:"started_at"`
	Method         string    `json:"method"`
	Path           string    `json:"path"` // within the object
	Query          string    `json:"query,omitzero"`
	Omitted        bool      `json:"omitted,omitzero"` // the list had no room for the query, headers and body; request this call alone
	Status         int       `json:"status"`           // HTTP status
	Code           string    `json:"code,omitzero"`    // the error code
	Error          string    `json:"error,omitzero"`
	DurationMS     float64   `json:"duration_ms"`
	SourceVersion  uint64    `json:"source_version,omitzero"` // missing if no script ran
	Caller         string    `json:"caller"`                  // operator, visitor or object
	CallerObjectID id.Object `json:"caller_object_id,omitzero"`
	Replayable     bool      `json:"replayable"`
	ReplayedAs     string    `json:"replayed_as,omitzero"` // request ID of the latest live replay
	*FailedCall              // only if the call failed
}

// FailedCall holds the parts of a request that the station records only if the call fails.
type FailedCall struct {
	CallID        string              `json:"call_id"`                 // unique, unlike the request ID
	ReplayWarning string              `json:"replay_warning,omitzero"` // side effects that a replay would repeat
	ReplayError   string              `json:"replay_error,omitzero"`   // why the call cannot be replayed
	Headers       map[string][]string `json:"headers,omitzero"`
	BodyType      string              `json:"body_type,omitzero"` // media type
	BodySize      int                 `json:"body_size,omitzero"`
	Form          map[string][]string `json:"form,omitzero"`
	Body          string              `json:"body,omitzero"` // only if it is JSON
	Uploads       []Upload            `json:"uploads"`
}

// Upload describes a file of a multipart form. Its contents are not recorded.
type Upload struct {
	Field string `json:"field"`
	Name  string `json:"name"`
	Type  string `json:"type,omitzero"` // media type
	Size  int64  `json:"size"`
}

// ObjectRequest describes an HTTP request to an object's site.
type ObjectRequest struct {
	Method     string            `json:"method,omitzero"` // the default of a dry run is GET
	Path       string            `json:"path,omitzero"`   // the default is "/"
	Query      string            `json:"query,omitzero"`  // such as "a=1&b=2"
	Headers    map[string]string `json:"headers,omitzero"`
	Body       Value             `json:"body,omitzero"`        // a string is sent as text, any other value as JSON
	BodyBase64 []byte            `json:"body_base64,omitzero"` // instead of Body
	Visitor    bool              `json:"visitor,omitzero"`     // call as a visitor, not as an operator
}

// ObjectResponse describes the HTTP response of an object. It has either Body or BodyBase64.
type ObjectResponse struct {
	Status        int               `json:"status"`
	Headers       map[string]string `json:"headers"`                 // newlines separate the values of a repeated header
	BodyTruncated bool              `json:"body_truncated,omitzero"` // the body is longer than 4 MiB
	Body          *string           `json:"body,omitzero"`           // if the body is UTF-8
	BodyBase64    []byte            `json:"body_base64,omitzero"`
}

// CallRequest asks for a live call: the replay of a failed call or, without Replay, the described request.
type CallRequest struct {
	ObjectRequest
	Replay string `json:"replay,omitzero"` // request ID or call ID
	Force  bool   `json:"force,omitzero"`  // replay even if the call was replayed before or had side effects
}

// CallResult is the result of a CallRequest.
type CallResult struct {
	OK
	ObjectID  id.Object      `json:"object_id"`
	RequestID string         `json:"request_id"` // the ID of the new call
	Response  ObjectResponse `json:"response"`
}

// DryRunRequest asks for a call whose changes are discarded: a replay, a job or else the described request.
type DryRunRequest struct {
	ObjectID id.Object `json:"object_id"`
	ObjectRequest
	Replay  string         `json:"replay,omitzero"`  // request ID or call ID of a failed call
	Job     string         `json:"job,omitzero"`     // name of a job, or of its function
	Draft   *SourceRequest `json:"draft,omitzero"`   // runs instead of the live script
	Replies []Reply        `json:"replies,omitzero"` // returned by successive calls of http.fetch
}

// Reply is a simulated response from another server.
type Reply struct {
	Status  int               `json:"status,omitzero"` // the default is 200
	Headers map[string]string `json:"headers,omitzero"`
	Body    Value             `json:"body,omitzero"`  // as in ObjectRequest
	Error   string            `json:"error,omitzero"` // simulates a failed request; the other fields are then ignored
}

// DryRunResult reports what a call would have done. It has either PendingRequest or Response.
type DryRunResult struct {
	OK
	ObjectID       id.Object        `json:"object_id"`
	Version        uint64           `json:"version,omitzero"` // the script's version; a draft has the number that it would get
	DurationMS     float64          `json:"duration_ms"`
	PendingRequest *OutgoingRequest `json:"pending_request,omitzero"` // the run stopped at this http.fetch, which had no reply
	Response       *ObjectResponse  `json:"response,omitzero"`
	Log            []LogEntry       `json:"log"`
	State          []KeyDiff        `json:"state"`
	Files          []FileDiff       `json:"files"`
	Jobs           []JobDiff        `json:"jobs"`
	Omitted        int              `json:"omitted,omitzero"` // changes and log entries beyond the limit of 1,000 or 4 MiB
}

// OutgoingRequest is a request that a script would send to another server. Secrets appear in it by name.
type OutgoingRequest struct {
	Method  string            `json:"method"`
	URL     string            `json:"url"`
	Headers map[string]string `json:"headers"`
	Body    string            `json:"body,omitzero"`
}

// KeyDiff is a change that a dry run made to a key.
type KeyDiff struct {
	ObjectID id.Object `json:"object_id"`
	Key      string    `json:"key"`
	Before   Value     `json:"before,omitzero"` // missing for a new key
	After    Value     `json:"after,omitzero"`  // missing for a deleted key
}

// FileDiff is a change that a dry run made to a file.
type FileDiff struct {
	ObjectID id.Object    `json:"object_id"`
	Name     string       `json:"name"`
	Before   *FileContent `json:"before,omitzero"` // missing for a new file
	After    *FileContent `json:"after,omitzero"`  // missing for a deleted file
}

// FileContent describes one side of a FileDiff.
type FileContent struct {
	Type string `json:"type,omitzero"` // media type
	Size int64  `json:"size"`
	Hash string `json:"hash"`
}

// JobDiff is a job that a dry run scheduled or cancelled.
type JobDiff struct {
	ObjectID  id.Object        `json:"object_id"`
	Name      string           `json:"name"`
	Action    string           `json:"action"` // as in Job
	Due       Time             `json:"due"`
	Cancelled bool             `json:"cancelled,omitzero"`
	Payload   Value            `json:"payload,omitzero"`
	Mail      Value            `json:"mail,omitzero"`    // the argument of mail.send
	Request   *OutgoingRequest `json:"request,omitzero"` // the argument of http.send
}
