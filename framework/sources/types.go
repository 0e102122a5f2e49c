package sources

import (
	"github.com/dbbasic/station/sdk/id"
)

// Publication is a source that an object shall run.
type Publication struct {
	Object  id.Object // one that does not exist is made
	Path    string    // of the script of a new object, below the scripts folder; empty: ID.lua
	Text    []byte
	Files   map[string]string // texts that it embeds from its own folder, by their names there; others stay as they are
	IfMatch string            // hash of the newest version, of which Text is a change; empty: of whatever that is
	Author  string            // up to MaxAuthor bytes of UTF-8; empty where unknown
	Message string            // up to MaxMessage bytes of UTF-8: what was changed, and why
}

// The most bytes of what a version says of itself.
const (
	MaxAuthor  = 256
	MaxMessage = 4096
)

// Published is the version that an object now runs.
type Published struct {
	Version uint64
	Hash    string // SHA-256 of the text, 64 hex digits
	Minted  bool   // it is new; else the newest version had this text already
}

// Imported is what an import has made. Modules are named by their paths below the scripts folder.
type Imported struct {
	Published
	Added     []string // modules that the station lacked, and now has
	Different []string // modules of the station, which are not the same in the archive
	Jobs      int      // that wait until people resume them
	Schedules int      // the same
}
