package model

import (
	"encoding/json"
	"io"
	"time"

	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Tried is what came of a Trial.
type Tried struct {
	Call    Call   // that was made
	Version uint64 // of the script that ran; a draft has the number that it would get
	Result  Result // means nothing if there is an Err
	Err     error
	Asks    *Sending      // http.fetch would have sent it: the trial ended there; nil if it did not
	Took    time.Duration // without the copies
	Log     []TriedEntry  // of all objects that were called, in the order in which their calls ended
	State   []TriedKey
	Files   []TriedFile
	Jobs    []TriedJob
	Omitted int // changes beyond MaxTried, which are not listed
	// ErrorPage renders the draft's `object.error_page`. It is nil without a draft.
	ErrorPage func(values []Field) ([]byte, error)
	// Open gives the bytes of a file that the trial has seen, from an offset on.
	Open func(object id.Object, f *storage.File, from int64) (io.ReadCloser, error)
}

// MaxTried is how many changes a trial lists, of about MaxTriedBytes together.
const (
	MaxTried      = 1000
	MaxTriedBytes = 4 << 20
)

// TriedEntry is an entry that the log of an object would have got.
type TriedEntry struct {
	Object id.Object
	storage.Entry
}

// TriedKey is a key whose value would have changed. Values are JSON, nil for a key that is not there.
type TriedKey struct {
	Object        id.Object
	Key           string
	Before, After json.RawMessage
}

// TriedFile is a file that would have changed.
type TriedFile struct {
	Object        id.Object
	Name          string
	Before, After *storage.File // nil for one that is not there
}

// TriedJob is a job that would have been scheduled, or cancelled.
type TriedJob struct {
	Object    id.Object
	Cancelled bool
	Name      string
	Does      string // the function that it calls, or what it sends
	Due       time.Time
	Payload   json.RawMessage // may be nil
	Sends     *Sending        // nil for a job that sends no request
	Mail      json.RawMessage // as mail.send takes it; nil for a job that sends none
}

// Sending is a request that a script sends to another server. Secrets stand in it by their names.
type Sending struct {
	Method string
	URL    string
	Header []Field
	Body   string
}
