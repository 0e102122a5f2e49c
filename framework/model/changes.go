package model

import (
	"strings"
	"time"

	"github.com/dbbasic/station/sdk/id"
)

// FileChange describes an operator's request to write or delete one of an object's files.
type FileChange struct {
	Object    id.Object
	Name      string // see storage.CheckFileName; an existing file is replaced
	Type      string // media type (see storage.CheckMediaType), or empty
	IfMatch   string // hash that the existing file must have; Any matches any existing file; empty means no condition
	IfAbsent  bool   // fail if the file exists
	RequestID string // recorded in the log; generated if empty
}

// FolderChange describes a folder of files that an operator writes to an object.
type FolderChange struct {
	Object    id.Object
	Folder    string // prefix of the file names, ending in a slash
	IfAbsent  bool   // fail if the folder contains any files
	RequestID string // recorded in the log; generated if empty
}

// Any is the IfMatch value that matches any existing file or value.
const Any = "*"

// StateQuery selects keys from an object's state, sorted in byte order.
type StateQuery struct {
	Object    id.Object
	Prefix    string // selects only keys with this prefix
	After     string // Key of the previous page's last row, or empty for the first page
	Limit     int    // maximum number of rows; 0 means all
	Reverse   bool   // lists the keys in descending order
	Delimiter string // if set, keys that contain the delimiter after Prefix are grouped and counted instead of listed
}

// Group returns the group that a key belongs to, or "" if the key is not in a group.
func (q *StateQuery) Group(key string) string {
	rest, in := strings.CutPrefix(key, q.Prefix)
	if i := strings.Index(rest, q.Delimiter); in && i >= 0 && q.Delimiter != "" {
		return key[:len(q.Prefix)+i+len(q.Delimiter)]
	}
	return ""
}

// StateRow is a key, or a group of keys.
type StateRow struct {
	Key   string // the key; for a group, the common prefix up to and including the first Delimiter after Prefix
	Value []byte // one JSON value; nil for a group
	Count int    // number of keys in a group; 0 for a single key

	Expires time.Time // zero for a permanent key and for a group
}

// StateChange describes a key that an operator sets or deletes.
type StateChange struct {
	Object    id.Object
	Key       string
	Value     []byte // one JSON value, stored as a script would store it; ignored for a deletion
	IfMatch   string // hash that the existing value must have; Any matches any existing value; empty means no condition
	IfAbsent  bool   // fail if the key exists
	RequestID string // recorded in the log; generated if empty
	Operator  string // the author of the change, recorded in the history

	TTL *time.Duration // the key's new time to live; 0 makes the key permanent, and nil keeps its expiration time
}

// Status describes an object's current activity.
type Status struct {
	Running bool // a call or change is in progress or waiting
	Queued  int  // number of calls and changes in the mailbox queue
	Warm    bool // the state is in memory
	Retries int  // number of calls rerun after a conflict since the station started
	Usage   Usage

	Condition Condition // the reasons that are known without loading the object
	// MemoryIsIntact is set if storage has lost state that is still in memory. An eviction or a restart drops it.
	MemoryIsIntact bool
}

// Usage is the amount of an object's data that counts toward its limits.
type Usage struct {
	HasState  bool  `json:"has_state"` // State is known
	State     int64 `json:"state"`     // bytes
	HasFiles  bool  `json:"has_files"` // FileCount and FileBytes are known
	FileCount int64 `json:"file_count"`
	FileBytes int64 `json:"file_bytes"`

	HistoryEvicted time.Time `json:"history_evicted,omitzero"` // time of the newest change that the history size limit pushed out
	HistoryLargest []string  `json:"history_largest,omitzero"` // see history.Trim.Largest; set by each trim
}
