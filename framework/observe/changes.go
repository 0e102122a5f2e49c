package observe

import (
	"time"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/observe/logs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// ChangesQuery asks for what has changed behind a place.
type ChangesQuery struct {
	Cursor  string             // Next of an earlier answer; empty to begin now
	Objects []id.Object        // whose data counts; of all others only versions, homes, and whether they are there
	Logs    *storage.LogsQuery // which log entries count, of Objects or, if there are none, of all; nil for none. Levels, Text and Fields matter
	Wait    time.Duration      // for a change; 0 does not wait
}

// Changes are what has changed.
type Changes struct {
	Next    string    // the Cursor of what follows
	Missed  bool      // more has changed, and nobody knows what: look at everything again
	Since   time.Time // with Missed: no log entry from before is missing
	Objects []ChangedObject
	State   []ChangedKey
	Files   []ChangedFile
	Jobs    []id.Object  // other jobs wait, or have failed
	Entries []logs.Entry // of logs
}

// ChangedObject is how an object is now.
type ChangedObject struct {
	model.Source            // without its Text
	Home         id.Station // that runs it
	Gone         bool       // it was deleted, or taken out of service
}

// ChangedKey is a change of a key. One without a Value that is not Deleted has a long one.
type ChangedKey struct {
	Object id.Object
	storage.StateChange
}

// ChangedFile is how a file is now.
type ChangedFile struct {
	Object id.Object
	storage.File
}
