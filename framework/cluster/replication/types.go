package replication

import (
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Aside names changes of an object that only one station had, and that could not be joined with what the object's home
// had changed meanwhile.
type Aside struct {
	ID     string // in the object's log too
	Object id.Object
	From   id.Station // that had made them
	At     id.Station // one of the stations that store the conflict, preferably the object's home
}

// AsideChange is an Aside with what was changed. The log entries are in the object's log already.
type AsideChange struct {
	Aside
	State []storage.StateChange
	Files []storage.FileChange
}

// Copying says how far a station is that copies what the others had when it joined, or was
// started again.
type Copying struct {
	Done    bool  // it has all
	Objects int   // that have changed on the others
	Copied  int   // of these
	Bytes   int64 // so far

	Waits []id.Station // have not said yet what has changed on them
}
