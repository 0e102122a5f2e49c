package logs

import (
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Entry is a log entry.
type Entry struct {
	Object id.Object // the object that wrote the entry; set only in merged logs
	storage.Entry
}

// Page is a page of one log, or of the merged logs of all objects.
type Page struct {
	Entries []Entry
	Next    string // the Cursor for the next page; empty on the last page
	Scanned int    // number of entries examined
}
