package sources

import (
	"time"

	"github.com/dbbasic/station/sdk/id"
)

// Metadata is what the script of an object declares, and what the station knows.
type Metadata struct {
	Object   id.Object
	Path     string   // of the script, below the scripts folder, with slashes
	Version  uint64   // of the source in service, 0 where none has ever loaded
	Hash     string   // of the source in service, or of the newest version of an object that is out of service with it: SHA-256, 64 hex digits
	Declared []byte   // a JSON object: the script's table `object`, see MaxDeclared; nil where there is none
	Methods  []string // that the object answers at "/", in the order of Allow; none of a module
	Routes   []string // patterns of other paths that its own site answers, in the order of the script

	Versions    uint64   // how many there are
	Entries     uint64   // of the log, at most MaxCounted
	MoreEntries bool     // there are more than Entries
	Keys        []string // of the state, in the order of their bytes, at most MaxCounted
	MoreKeys    bool     // there are more than Keys

	Trouble *Trouble // what is wrong with the script's file; nil where it is what runs
}

const (
	// MaxCounted is the most log entries that are counted, and keys that are named:
	// metadata costs no more for an object that has millions.
	MaxCounted = 1000
	// MaxDeclared is the most bytes of what a script declares. Fields that do not fit
	// are left out, as are those that are no JSON.
	MaxDeclared = 64 << 10
)

// Trouble is why an object does not run what the file of its script holds.
type Trouble struct {
	Kind    TroubleKind
	Time    time.Time // since when; microseconds are kept
	Hash    string    // of the file's text, empty where that is not known
	File    string    // where it is wrong, below the scripts folder: the script, or a module that it requires
	Line    int       // 0 if none
	Message string
	Serving uint64 // the version that serves meanwhile, 0 where none does
}

// TroubleKind says what has become of a file.
type TroubleKind string

// The kinds of trouble.
const (
	Refused  TroubleKind = "refused"  // the text does not compile or load, or the object has another file
	Conflict TroubleKind = "conflict" // it is a change of a version that is the newest no more
	Pending  TroubleKind = "pending"  // it could not be stored, or its object not be read; that is tried again
	Behind   TroubleKind = "behind"   // the file could not be replaced by the newest version
)
