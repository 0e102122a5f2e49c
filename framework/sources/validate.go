package sources

import (
	"io"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/archive"
)

// maxNumber is the highest sequence, version, boot or other number that an archive may contain. It is half of the
// largest integer that JSON represents exactly, which leaves as many numbers for later use.
const maxNumber = 1 << 52

// maxBootAhead limits how far an archive's boot numbers for this station may exceed its current one. The station's next
// boot number must follow them and becomes part of every log entry ID, and later archives must still be valid. In a
// cluster, boot numbers are derived from the time and are about 2^47; see kernel.New.
const maxBootAhead = 1 << 48

// maxYear is the latest year allowed in an archive's timestamps. It is generous because a station with a wrong clock
// may have written any time, but a later timestamp must still be possible.
const maxYear = 9999

// validator is an archive.Sink that checks whether this station can import an archive. It discards the data.
type validator struct {
	o      *Manager
	object id.Object
	boot   uint64        // this station's current boot number
	after  archive.After // where the object continues; zero if its ID was never used

	modules   []archivedModule // modules in the archive
	linked    luahost.Modules  // modules that the script is linked with
	lacking   []archivedModule // the subset of modules that the object needs and the station lacks
	added     []archivedModule // the subset of lacking that was saved
	different []string         // paths of modules whose text differs on this station

	header archive.Header
	last   uint64 // number of the last version
	state  int    // size of the state in bytes; see kernel.StateSize
	gone   int    // size of the tombstones in bytes
	bytes  int64  // total size of the files
	count  int    // number of files
}

var _ archive.Sink = (*validator)(nil)

func badArchive(format string, args ...any) error {
	return errs.New(errs.Invalid, "bad_archive", format, args...)
}

func importTooLarge(format string, args ...any) error {
	return errs.New(errs.TooLarge, "import_too_large", format, args...)
}

// check validates the content of c as storage would.
func (e *validator) check(c storage.Commit) error {
	c.Object, c.Incarnation, c.Sequence, c.Stamp = e.object, 1, 1, hlc.Stamp{Time: 1, Station: "s"}
	return storage.CheckCommit(&c)
}

func numbers(what string, list ...uint64) error {
	for _, n := range list {
		if n > maxNumber {
			return badArchive("The archive names %s with the number %d; the highest is %d.", what, n, uint64(maxNumber))
		}
	}
	return nil
}

// checkStamp returns an error if a timestamp is too far in the future for a later change to follow it.
func checkStamp(s hlc.Stamp, what, name string) error {
	if year := s.Time.Wall().Year(); year > maxYear {
		return badArchive("The %s %q was changed in the year %d; the last one that a station takes is %d.", what, name, year, maxYear)
	}
	return nil
}

func (e *validator) Begin(h archive.Header) error {
	e.header = h
	if h.TakesPlace {
		return badArchive("The archive begins with a part that only the station itself may write.")
	}
	if h.Head == 0 {
		return badArchive("The archive of %q holds no source.", h.Object)
	}
	return numbers("its object", h.Incarnation, h.Sequence, h.Head)
}

func (e *validator) State(c storage.StateChange) error {
	if err := e.check(storage.Commit{State: []storage.StateChange{c}}); err != nil {
		return err
	}
	if limit := e.o.Limits.Value; len(c.Value) > limit {
		return importTooLarge("The value of the key %q has %d bytes; a value may have %d.", c.Key, len(c.Value), limit)
	}
	size := &e.state
	if c.Deleted { // a tombstone is not state, but loading the object reads it
		size = &e.gone
	}
	*size += kernel.StateSize(len(c.Key), len(c.Value))
	if limit := e.o.Kernel.Limits.State; *size > limit {
		return importTooLarge("The state of an object may have %d bytes, and as many of keys that are gone.", limit)
	}
	return checkStamp(c.Stamp, "key", c.Key)
}

func (e *validator) Version(v storage.Version) error {
	e.last = v.Number
	if err := e.check(storage.Commit{Version: &v}); err != nil {
		return err
	}
	for _, u := range v.Uses {
		if err := numbers("a module", u.Version); err != nil {
			return err
		}
	}
	if v.Number != e.header.Head {
		return numbers("a version", v.Number)
	}
	e.o.linking.RLock()
	script := e.o.script("", v.Text)
	e.o.linking.RUnlock()
	if err := e.link(script); err != nil {
		return err
	}
	return e.o.checkNames(script)
}

func (e *validator) File(f storage.File, content io.Reader) error {
	if err := checkStamp(f.Stamp, "file", f.Name); err != nil || f.Deleted {
		return err
	}
	e.count++
	e.bytes += f.Size
	switch l := e.o.Kernel.Limits; {
	case f.Size > l.File:
		return importTooLarge("The file %q has %d bytes; a file may have %d.", f.Name, f.Size, l.File)
	case e.bytes > l.Files:
		return importTooLarge("The files of an object may have %d bytes together.", l.Files)
	case e.count > l.FileCount:
		return importTooLarge("An object may have %d files.", l.FileCount)
	}
	_, err := io.Copy(io.Discard, content) // the content is verified only when read to the end
	return err
}

func (e *validator) Entry(entry storage.Entry) error {
	if err := numbers("a log entry", entry.ID.Boot, entry.ID.Sequence); err != nil {
		return err
	}
	if limit := e.boot + maxBootAhead; entry.ID.Station == e.o.Kernel.Station && entry.ID.Boot > limit {
		return badArchive(
			"The archive names the boot %d of this station, which is at its boot %d; the highest that it can go on from is %d.",
			entry.ID.Boot, e.boot, limit)
	}
	if limit := e.o.Kernel.Limits.Staged; len(entry.Message)+len(entry.Fields) > limit {
		return importTooLarge("The log entry %s is larger than %d bytes.", entry.ID, limit)
	}
	return e.check(storage.Commit{Entries: []storage.Entry{entry}})
}

// finish checks that the archive contained its newest version.
func (e *validator) finish() error {
	if e.last != e.header.Head {
		return badArchive("The newest version of the archive is %d, and its source ends with version %d.", e.header.Head, e.last)
	}
	return nil
}
