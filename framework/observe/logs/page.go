package logs

import (
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Entry is an entry of a log.
type Entry struct {
	Object id.Object // that wrote it, among entries of all objects
	storage.Entry
}

// Page is a page of a log, or of those of all objects.
type Page struct {
	Entries []Entry
	Next    string // the Cursor of what follows; empty on the last page
	Scanned int    // entries looked at
}
