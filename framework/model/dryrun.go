package model

import (
	"encoding/json"
	"io"
	"time"

	"github.com/dbbasic/station/framework/model/events"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// DryRunResult is the outcome of a dry run.
type DryRunResult struct {
	Call           Call   // the call that ran
	Version        uint64 // version of the script that ran; for a draft, the version number that publishing would assign
	Result         Result // valid only if Err is nil
	Err            error
	PendingRequest *OutgoingRequest // the http.fetch request at which the dry run ended, or nil
	Took           time.Duration    // excludes the time spent taking snapshots
	Log            []DryRunEntry    // log entries from all called objects, in the order in which the calls ended
	State          []KeyDiff
	Files          []FileDiff
	Jobs           []JobDiff
	Events         []events.Published
	Warnings       []Warning // likely mistakes in the draft
	Omitted        int       // number of changes not listed because of the limits below
	// ErrorPage renders the draft's `object.error_page`. ErrorPage is nil if the dry run did not use a draft.
	ErrorPage func(values []Field) ([]byte, error)
	// Open returns a reader for a file that the dry run accessed, starting at the given byte offset.
	Open func(object id.Object, f *storage.File, from int64) (io.ReadCloser, error)
}

// MaxDryRunChanges and MaxDryRunBytes limit the number and approximate total size of the changes that a dry run lists.
const (
	MaxDryRunChanges = 1000
	MaxDryRunBytes   = 4 << 20
)

// DryRunEntry is a log entry that an object would have written.
type DryRunEntry struct {
	Object id.Object
	storage.Entry
}

// KeyDiff describes a key that would have been changed or erased. Values are JSON, or nil if the key does not exist.
type KeyDiff struct {
	Object        id.Object
	Key           string
	Before, After json.RawMessage
	Expires       time.Time // when the new value would expire; zero if it is permanent
	Erased        bool      // the key's history would have been erased
}

// FileDiff describes a file that would have changed.
type FileDiff struct {
	Object        id.Object
	Name          string
	Before, After *storage.File // nil if the file does not exist
}

// JobDiff describes a job that would have been scheduled or canceled, or a message that would have been sent.
type JobDiff struct {
	Object    id.Object
	Cancelled bool
	Name      string
	Action    string // the function that the job calls, or a description of what the job sends
	Due       time.Time
	Payload   json.RawMessage  // may be nil
	Sends     *OutgoingRequest // nil if the job sends no request
	Mail      json.RawMessage  // the argument of mail.send; nil if the job sends no email
}

// OutgoingRequest is a request that a script sends to another server. Secrets appear by name, not by value.
type OutgoingRequest struct {
	Method string
	URL    string
	Header []Field
	Body   string
}
