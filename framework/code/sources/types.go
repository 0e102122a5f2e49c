package sources

import (
	"github.com/dbbasic/station/sdk/id"
)

// Publication is a request to save a new source for an object.
type Publication struct {
	Object   id.Object // created if it does not exist
	Path     string    // script path of a new object, relative to the scripts folder; defaults to ID.lua
	Text     []byte
	Files    map[string]string // embedded files to replace, by name within the script's own folder
	Modules  map[string]string // for a draft only: modules to replace, by path; if Text is nil, the live script is used
	IfMatch  string            // hash that the newest version must have; empty for an unconditional save
	IfAbsent bool              // save only if the object does not exist
	Force    bool              // go back past a migration, or change `object.instances` in a way that deletes data
	Discard  bool              // migrate data even if it cannot be saved first
	Author   string            // up to MaxAuthor bytes of UTF-8; empty if unknown
	Message  string            // description of the change; up to MaxMessage bytes of UTF-8
}

// Size limits, in bytes, for the author and message of a version.
const (
	MaxAuthor  = 256
	MaxMessage = 4096
)

// Published is the version that an object now runs.
type Published struct {
	Version uint64
	Hash    string // SHA-256 of the text, 64 hex digits
	Created bool   // a version was created; false if the newest version already had this text
	// Relinked is set only for a module. It is the number of objects that were updated to use the new version.
	Relinked int
	Notes    []Note
}

// RolledBack is the result of a rollback.
type RolledBack struct {
	Published
	Older []string // paths of the modules for which the object now uses an older version
}
