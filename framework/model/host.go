// Package model has the types of what the API asks of the kernel, and of what it gets: calls of
// objects, files, logs, sources and how the station is.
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
	Station id.Station // where it must run; empty means wherever the kernel routes it
	Method  string     // GET, POST, PUT, PATCH, DELETE, HEAD or OPTIONS
	Path    string     // as the client wrote it; "/objects/{id}" over HTTP
	Route   string     // the path within the object, escaped; empty or "/" is the object itself
	Host    string     // as the client wrote it
	IP      netip.Addr // of the client; not valid if it came through a unix socket
	Secure  bool       // it came by HTTPS
	Query   []Field    // decoded, in the order of the request; UTF-8
	Header  []Field    // names in canonical form, as net/http has them; Authorization and Cookie only where the object has an origin of its own
	Form    []Field    // decoded form fields, where the body was a form; UTF-8
	Type    string     // media type of Body without parameters; empty where there is none
	Body    []byte     // as received, byte for byte, since senders sign it; empty where it was a multipart form, which is never whole in memory
	Uploads []Uploaded // the files of a form, in its order; the call uses them up or the kernel drops them

	RawQuery  string // as the client wrote it, since senders sign it
	RequestID string
	Caller    id.Caller
	Visitor   bool        // he may use what the script makes public, and nothing else; false if another object calls
	Chain     []id.Object // the objects whose calls led here, outermost first
	Redact    []string    // `object.redact` of the script that ran; set when the script gets the call
	Deadline  time.Time   // zero means the object's own limit
	Job       *Job        // that runs; nil for a call that somebody makes. Method is JobMethod then, and Body the payload
}

// JobMethod is the Method of a job.
const JobMethod = "JOB"

// Job is a job of an object whose time has come.
type Job struct {
	Key         string // under which the object keeps it
	ID          string // the same for all attempts, and of no other
	Name        string
	Run         string // the global function
	Due         time.Time
	Attempt     int  // from 1
	Began       bool // is set once the script has begun
	HasResponse bool // the body of the call is an outgoing.Response

	// Started is when the script began, or when the request whose response it handles was sent; zero before. A job
	// that has started runs to its end, even if it is replaced or cancelled.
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
	Field  string // of the form
	Name   string // as the client calls it, without folders; any text
	Type   string // media type as the client gave it, or empty
	Size   int64  // bytes
	Upload string // storage.Upload.ID
}

// Result is what an object answered.
type Result struct {
	Status int     // HTTP status, 200 to 599
	Header []Field // as the script set them, sorted by name, Content-Type among them where there is a Body; where it is, it goes before that of File; not to be changed
	Body   []byte
	File   *storage.File // if not nil, it is sent instead of Body
	Unsaid bool          // the script returned nothing at all: a "return" may be missing

	// Changed reports that the call changed data or sent a request with side effects, so a client must not simply resend it.
	Changed bool
}

// Source is the source of an object in service.
type Source struct {
	Object  id.Object
	Path    string // of the script, below the scripts folder, with slashes
	Version uint64
	Hash    string // SHA-256, 64 hex digits
	Text    []byte
}

// OutOfService is the code of errs.Unavailable for an object of which storage gives or
// takes nothing, while it does of others. Metadata says why, and gives the hash on
// which a mended source can be published.
const OutOfService = "out_of_service"
