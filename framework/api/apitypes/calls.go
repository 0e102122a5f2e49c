package apitypes

import "github.com/dbbasic/station/sdk/id"

// CallList holds an object's recent calls, newest first.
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
	Instance       string    `json:"instance,omitzero"` // the name of the instance that was called
	Method         string    `json:"method"`
	Path           string    `json:"path"` // relative to the object
	Query          string    `json:"query,omitzero"`
	Omitted        bool      `json:"omitted,omitzero"` // the query, headers and body were too large for the list; fetch the call by ID
	Status         int       `json:"status"`           // HTTP status
	Code           string    `json:"code,omitzero"`    // the error code
	Error          string    `json:"error,omitzero"`
	DurationMS     float64   `json:"duration_ms"`
	SourceVersion  uint64    `json:"source_version,omitzero"` // omitted if no script ran
	Caller         string    `json:"caller"`                  // operator, token, visitor or object
	TokenName      string    `json:"token_name,omitzero"`
	CallerObjectID id.Object `json:"caller_object_id,omitzero"`
	Replayable     bool      `json:"replayable"`
	ReplayedAs     string    `json:"replayed_as,omitzero"` // request ID of the latest live replay
	*FailedCall              // only if the call failed
}

// FailedCall holds the parts of a request that the station records only if the call fails.
type FailedCall struct {
	CallID        string              `json:"call_id"`                 // unique, unlike the request ID
	ReplayWarning string              `json:"replay_warning,omitzero"` // how a replay could repeat an effect
	ReplayError   string              `json:"replay_error,omitzero"`   // why the call cannot be replayed
	Headers       map[string][]string `json:"headers,omitzero"`
	BodyType      string              `json:"body_type,omitzero"` // media type
	BodySize      int                 `json:"body_size,omitzero"`
	Form          map[string][]string `json:"form,omitzero"`
	Body          string              `json:"body,omitzero"`   // included only if the body is JSON
	Passed        Value               `json:"passed,omitzero"` // the fields that a site's guard stored in `call`
	Uploads       []Upload            `json:"uploads"`
}

// Upload describes a file in a multipart form. The file's contents are not recorded.
type Upload struct {
	Field string `json:"field"`
	Name  string `json:"name"`
	Type  string `json:"type,omitzero"` // media type
	Size  int64  `json:"size"`
}

// ObjectRequest describes an HTTP request to an object's site.
type ObjectRequest struct {
	Method     string            `json:"method,omitzero"` // defaults to GET in a dry run
	Path       string            `json:"path,omitzero"`   // defaults to "/"
	Query      string            `json:"query,omitzero"`  // such as "a=1&b=2"
	Headers    map[string]string `json:"headers,omitzero"`
	Body       Value             `json:"body,omitzero"`        // a string is sent as text, any other value as JSON
	BodyBase64 []byte            `json:"body_base64,omitzero"` // an alternative to Body
	Visitor    bool              `json:"visitor,omitzero"`     // call as a visitor, not as an operator
	Passed     Value             `json:"passed,omitzero"`      // an object with fields for `call`, as if from a site's guard
}

// ObjectResponse describes an object's HTTP response. Either Body or BodyBase64 is set.
type ObjectResponse struct {
	Status        int               `json:"status"`
	Headers       map[string]string `json:"headers"`                 // newlines separate the values of a repeated header
	BodyTruncated bool              `json:"body_truncated,omitzero"` // the body is longer than 4 MiB
	Body          *string           `json:"body,omitzero"`           // set if the body is valid UTF-8
	BodyBase64    []byte            `json:"body_base64,omitzero"`
	Topics        []string          `json:"topics,omitzero"` // set if the handler subscribed to events; the body is then the start value
}

// CallRequest requests a live call. If Replay is set, the station replays that failed call. Otherwise, it runs the given request.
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

// DryRunRequest requests a call whose changes are discarded. It runs a replay or a job if one is specified, and the
// given request otherwise.
type DryRunRequest struct {
	ObjectID id.Object `json:"object_id"`
	ObjectRequest
	Replay  string         `json:"replay,omitzero"`  // request ID or call ID of a failed call
	Job     string         `json:"job,omitzero"`     // a job's name, or the name of the job's function
	Draft   *SourceRequest `json:"draft,omitzero"`   // runs instead of the live script
	Replies []Reply        `json:"replies,omitzero"` // returned by successive calls to http.fetch
}

// Reply is a simulated response from another server.
type Reply struct {
	Status  int               `json:"status,omitzero"` // defaults to 200
	Headers map[string]string `json:"headers,omitzero"`
	Body    Value             `json:"body,omitzero"`  // as in ObjectRequest
	Error   string            `json:"error,omitzero"` // simulates a failed request; the other fields are then ignored
}

// DryRunResult reports what a call would have done. Either PendingRequest or Response is set.
type DryRunResult struct {
	OK
	ObjectID       id.Object        `json:"object_id"`
	Version        uint64           `json:"version,omitzero"` // the script's version; for a draft, the next version number
	DurationMS     float64          `json:"duration_ms"`
	PendingRequest *OutgoingRequest `json:"pending_request,omitzero"` // the run stopped at this http.fetch, because no reply was supplied
	Response       *ObjectResponse  `json:"response,omitzero"`
	Log            []LogEntry       `json:"log"`
	State          []KeyDiff        `json:"state"`
	Files          []FileDiff       `json:"files"`
	Jobs           []JobDiff        `json:"jobs"`
	Events         []Event          `json:"events"`
	Caching        string           `json:"caching,omitzero"`  // whether the response to a GET can be cached, and why not
	Warnings       []ScriptWarning  `json:"warnings,omitzero"` // only for a draft
	Omitted        int              `json:"omitted,omitzero"`  // changes and log entries beyond the limit of 1,000 or 4 MiB
}

// OutgoingRequest is a request that a script would send to another server. Secrets are shown by name instead of by value.
type OutgoingRequest struct {
	Method  string            `json:"method"`
	URL     string            `json:"url"`
	Headers map[string]string `json:"headers"`
	Body    string            `json:"body,omitzero"`
}

// Event is a live update that a dry run published.
type Event struct {
	ObjectID id.Object `json:"object_id"`
	Topic    string    `json:"topic"`
	Data     Value     `json:"data"`
}

// KeyDiff is a change that a dry run made to a key.
type KeyDiff struct {
	ObjectID  id.Object `json:"object_id"`
	Key       string    `json:"key"`
	Before    Value     `json:"before,omitzero"`     // omitted for a new key
	After     Value     `json:"after,omitzero"`      // omitted for a deleted key
	ExpiresAt Time      `json:"expires_at,omitzero"` // when the new value would expire
	Erased    bool      `json:"erased,omitzero"`     // the key's history would be erased
}

// FileDiff is a change that a dry run made to a file.
type FileDiff struct {
	ObjectID id.Object    `json:"object_id"`
	Name     string       `json:"name"`
	Before   *FileContent `json:"before,omitzero"` // omitted for a new file
	After    *FileContent `json:"after,omitzero"`  // omitted for a deleted file
}

// FileContent describes one side of a FileDiff.
type FileContent struct {
	Type string `json:"type,omitzero"` // media type
	Size int64  `json:"size"`
	Hash string `json:"hash"`
}

// JobDiff is a job that a dry run scheduled or canceled.
type JobDiff struct {
	ObjectID  id.Object        `json:"object_id"`
	Name      string           `json:"name"`
	Action    string           `json:"action"` // as in Job
	Due       Time             `json:"due"`
	Cancelled bool             `json:"cancelled,omitzero"`
	Payload   Value            `json:"payload,omitzero"`
	Mail      Value            `json:"mail,omitzero"`    // the argument to mail.send; a stored file appears as its name, hash and size
	Request   *OutgoingRequest `json:"request,omitzero"` // the argument to http.send
}
