// Package model defines the types shared by the kernel, the script runtime and the API, such as calls, results, jobs
// and dry runs.
package model

import (
	"net/netip"
	"time"

	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Call is one call of an object.
type Call struct {
	Object  id.Object
	Station id.Station // the station that must run the call; empty lets the kernel route it
	Method  string     // GET, POST, PUT, PATCH, DELETE, HEAD or OPTIONS
	Path    string     // as sent by the client; "/objects/{id}" over HTTP
	Route   string     // the path within the object, escaped; empty or "/" is the object itself
	Host    string     // as sent by the client
	IP      netip.Addr // the client's address; invalid for a Unix socket
	Secure  bool       // the request used HTTPS
	Query   []Field    // decoded, in request order; UTF-8
	Header  []Field    // canonical names, as in net/http; has Authorization and Cookie only if the object has its own origin
	Form    []Field    // decoded form fields, if the body was a form; UTF-8
	Type    string     // media type of Body without parameters, or empty
	Body    []byte     // exactly as received, because senders sign it; empty for a multipart form, which is streamed
	Uploads []Uploaded // the form's files, in order; the kernel discards those that the call does not use

	RawQuery  string // exactly as received, because senders sign it
	RequestID string
	Caller    id.Caller
	Visitor   bool        // restricts the call to what the script makes public; false for a nested call
	Chain     []id.Object // the objects whose calls led here, outermost first
	Redact    []string    // `object.redact` of the script that ran; set when the script gets the call
	Deadline  time.Time   // zero means the object's own limit
	Job       *Job        // the job being run, or nil; for a job, Method is JobMethod and Body is the payload
}

// JobMethod is the Method of a job.
const JobMethod = "JOB"

// Job describes a job that is due, and tracks its run.
type Job struct {
	Key         string // the job's key in the object's state
	ID          string // unique to the job, and the same for all of its attempts
	Name        string
	Run         string // name of the global function to call
	Due         time.Time
	Attempt     int  // starts at 1
	Began       bool // set once the script has started
	HasResponse bool // the body of the call is an outgoing.Response

	// Started is when the script began, or when the request whose response it handles was sent; zero before. A job
	// that has started runs to its end, even if it is replaced or canceled.
	Started time.Time
	// SideEffects is set if the script has changed another object or sent a request with side effects.
	SideEffects bool

	// Waits is called when the job begins to wait for another server, and so lets other calls run. It must not block.
	Waits func()
}

// Field is one name and value of a query, form or header.
type Field struct{ Name, Value string }

// Uploaded is one file of a form, whose content is staged in storage.
type Uploaded struct {
	Field  string // name of the form field
	Name   string // the client's file name without folders; arbitrary text
	Type   string // media type sent by the client, or empty
	Size   int64  // bytes
	Upload string // storage.Upload.ID
}

// Result is an object's response to a call.
type Result struct {
	Status int     // HTTP status, 200 to 599
	Header []Field // set by the script, sorted by name; read-only. Has Content-Type if there is a Body; it overrides File.Type
	Body   []byte
	File   *storage.File // if not nil, it is sent instead of Body
	Unsaid bool          // the script returned no value, so a "return" may be missing

	// Changed reports that the call changed data or sent a request with side effects, so a client must not simply resend it.
	Changed bool
}

// Source is the source of an object in service.
type Source struct {
	Object  id.Object
	Path    string // path of the script within the scripts folder, with slashes
	Version uint64
	Hash    string // SHA-256, 64 hex digits
	Text    []byte
}

// OutOfService is the code of an errs.Unavailable for an object that storage can neither read nor write, while other
// objects work. The object's metadata has the reason, and the hash against which a fixed source can be published.
const OutOfService = "out_of_service"
