package model

import (
	"strings"

	"github.com/dbbasic/station/sdk/id"
)

// FileChange is a file that an operator puts into an object, or deletes.
type FileChange struct {
	Object    id.Object
	Name      string // see storage.CheckFileName; a file of that name is replaced
	Type      string // media type, see storage.CheckMediaType; or empty
	IfMatch   string // hash of the file that is replaced or deleted, Any for whichever that is; empty: there need be none to replace
	IfAbsent  bool   // only where there is no file of that name
	RequestID string // for the log; empty: a new one
}

// FolderChange is a folder of files that an operator puts into an object.
type FolderChange struct {
	Object    id.Object
	Folder    string // with a slash at its end: the names of its files begin so
	IfAbsent  bool   // only if there is no such file
	RequestID string // for the log; empty: a new one
}

// Any stands for the hash of any file or value.
const Any = "*"

// StateQuery selects keys of an object's state, in the order of their bytes.
type StateQuery struct {
	Object    id.Object
	Prefix    string // only keys that begin with it
	After     string // the Key of the last row of the page before; empty means from the first
	Limit     int    // rows; 0 means all
	Reverse   bool   // the last key comes first
	Delimiter string // keys that have it behind Prefix are counted in groups; empty means none are
}

// Group gives the group in which a key is counted; empty if it is in none.
func (q *StateQuery) Group(key string) string {
	rest, in := strings.CutPrefix(key, q.Prefix)
	if i := strings.Index(rest, q.Delimiter); in && i >= 0 && q.Delimiter != "" {
		return key[:len(q.Prefix)+i+len(q.Delimiter)]
	}
	return ""
}

// StateRow is a key, or a group of keys.
type StateRow struct {
	Key   string // what all keys of a group begin with: Prefix and what follows it up to the first Delimiter
	Value []byte // one JSON value; of a key alone
	Count int    // of the keys in a group; 0 for a key
}

// StateChange is a value that an operator gives a key of an object's state, or the end of a key.
type StateChange struct {
	Object    id.Object
	Key       string
	Value     []byte // one JSON value, stored as a script would store it; of no meaning for a key that is deleted
	IfMatch   string // hash of the value that is replaced or deleted, Any for whichever that is; empty: there need be none to replace
	IfAbsent  bool   // only if there is no such key
	RequestID string // for the log; empty: a new one
}

// Status says what an object does at this moment.
type Status struct {
	Running bool // a call of it, or a change, is in progress or waits for its turn
	Queued  int  // calls and changes that wait for the one in progress
	Warm    bool // its state is in memory
	Retries int  // calls since the start that ran twice, since the object had changed while they ran aside
}
