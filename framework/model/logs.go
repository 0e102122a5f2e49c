package model

import (
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// LogEntry is an entry of a log.
type LogEntry struct {
	Object id.Object // that wrote it, among entries of all objects
	storage.Entry
}

// EntriesPage is a page of a log, or of those of all objects.
type EntriesPage struct {
	Entries []LogEntry
	Next    string // the Cursor of what follows; empty on the last page
	Scanned int    // entries looked at
}
