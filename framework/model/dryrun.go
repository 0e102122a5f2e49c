package model

import (
	"encoding/json"
	"io"
	"time"

	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// DryRunResult is what came of a Trial.
type DryRunResult struct {
	Call           Call   // that was made
	Version        uint64 // of the script that ran; a draft has the number that it would get
	Result         Result // means nothing if there is an Err
	Err            error
	PendingRequest *OutgoingRequest // http.fetch would have sent it: the trial ended there; nil if it did not
	Took           time.Duration    // without the copies
	Log            []DryRunEntry    // of all objects that were called, in the order in which their calls ended
	State          []KeyDiff
	Files          []FileDiff
	Jobs           []JobDiff
	Omitted        int // changes beyond MaxDryRunChanges, which are not listed
	// ErrorPage renders the draft's `object.error_page`. It is nil without a draft.
	ErrorPage func(values []Field) ([]byte, error)
	// Open gives the bytes of a file that the trial has seen, from an offset on.
	Open func(object id.Object, f *storage.File, from int64) (io.ReadCloser, error)
}

// MaxDryRunChanges is how many changes a trial lists, of about MaxDryRunBytes together.
const (
	MaxDryRunChanges = 1000
	MaxDryRunBytes   = 4 << 20
)

// DryRunEntry is an entry that the log of an object would have got.
type DryRunEntry struct {
	Object id.Object
	storage.Entry
}

// KeyDiff is a key whose value would have changed. Values are JSON, nil for a key that is not there.
type KeyDiff struct {
	Object        id.Object
	Key           string
	Before, After json.RawMessage
}

// FileDiff is a file that would have changed.
type FileDiff struct {
	Object        id.Object
	Name          string
	Before, After *storage.File // nil for one that is not there
}

// JobDiff is a job that would have been scheduled, or cancelled.
type JobDiff struct {
	Object    id.Object
	Cancelled bool
	Name      string
	Action    string // the function that it calls, or what it sends
	Due       time.Time
	Payload   json.RawMessage  // may be nil
	Sends     *OutgoingRequest // nil for a job that sends no request
	Mail      json.RawMessage  // as mail.send takes it; nil for a job that sends none
}

// OutgoingRequest is a request that a script sends to another server. Secrets stand in it by their names.
type OutgoingRequest struct {
	Method string
	URL    string
	Header []Field
	Body   string
}
