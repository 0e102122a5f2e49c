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

// maxNumber is the highest number that an archive may name: of a sequence, a version,
// a boot and so on. JSON holds numbers up to twice of it, so that as many may follow.
const maxNumber = 1 << 52

// maxBootAhead is how far the boots of this station that an archive names may be ahead
// of its present one: the next boot, which every entry of every object has in its id,
// follows them, and all archives that are made later have to be good ones. Boots of a cluster's stations are
// the time, see dispatch.New: about 2^47.
const maxBootAhead = 1 << 48

// maxYear is the last year that the stamps of an archive may be of. A station whose clock was wrong writes any stamp
// that a clock can have, and all of them are taken. A change must be able to follow each of them, though.
const maxYear = 9999

// validator is the archive.Sink that finds out whether a station can have the object
// of an archive. It keeps nothing of it.
type validator struct {
	o      *Manager
	object id.Object
	boot   uint64        // the present one of this station
	after  archive.After // from where the object goes on; the zero value if there was none of its id

	modules   []archivedModule // of the archive
	linked    luahost.Modules  // with which the script loads
	lacking   []archivedModule // of modules, those that the object needs and this station does not have
	added     []archivedModule // of lacking, those that were saved
	different []string         // paths of modules that this station has with another text

	header archive.Header
	last   uint64 // number of the last version
	state  int    // bytes, see dispatch.StateSize
	gone   int    // bytes of keys that were deleted
	bytes  int64  // of files
	count  int    // of files
}

var _ archive.Sink = (*validator)(nil)

func badArchive(format string, args ...any) error {
	return errs.New(errs.Invalid, "bad_archive", format, args...)
}

func importTooLarge(format string, args ...any) error {
	return errs.New(errs.TooLarge, "import_too_large", format, args...)
}

// check is what storage would say of a commit with that in it.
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

// checkStamp says why no change could follow one.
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
	if c.Deleted { // it is no state, but whoever loads the object reads it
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
	_, err := io.Copy(io.Discard, content) // all of it, which is when it is known to be whole
	return err
}

func (e *validator) Entry(entry storage.Entry) error {
	if err := numbers("a log entry", entry.ID.Boot, entry.ID.Sequence); err != nil {
		return err
	}
	if limit := e.boot + maxBootAhead; entry.ID.Station == e.o.Kernel.Station && entry.ID.Boot > limit {
		return badArchive("The archive names the boot %d of this station, which is at its boot %d; the highest that it can go on from is %d.", entry.ID.Boot, e.boot, limit)
	}
	if limit := e.o.Kernel.Limits.Staged; len(entry.Message)+len(entry.Fields) > limit {
		return importTooLarge("The log entry %s is larger than %d bytes.", entry.ID, limit)
	}
	return e.check(storage.Commit{Entries: []storage.Entry{entry}})
}

// finish says whether what has come is an object.
func (e *validator) finish() error {
	if e.last != e.header.Head {
		return badArchive("The newest version of the archive is %d, and its source ends with version %d.", e.header.Head, e.last)
	}
	return nil
}
