package archives

import (
	"cmp"
	"io"
	"slices"
	"strings"

	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/code/sources/scriptpath"
	"github.com/dbbasic/station/framework/model/history"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/archive"
)

// maxNumber is the upper limit for sequence numbers, version numbers, boot numbers and other numbers in an archive. It is
// half the largest integer that JSON represents exactly, which leaves headroom for the numbers to grow after an import.
const maxNumber = 1 << 52

// maxBootAhead limits how far this station's boot numbers in an archive may exceed its current boot number. The limit is
// needed because the station's next boot number must be higher still and becomes part of every log entry ID, yet later
// archives must remain valid. In a cluster, boot numbers are derived from the time and are about 2^47; see kernel.New.
const maxBootAhead = 1 << 48

// maxYear is the latest year allowed in an archive's timestamps. The limit is generous because a station with an incorrect
// clock could have written any date, but it must still be possible to create a later timestamp.
const maxYear = 9999

// validator is an archive.Sink that checks whether this station can import an archive. It discards the data.
type validator struct {
	code   *sources.Manager
	object id.Object
	boot   uint64        // this station's current boot number
	after  archive.After // where the imported object's history starts; zero if the ID was never used

	restore Restoration                       // zero while an archive is only inspected
	hold    func([]storage.Use) []storage.Use // see sources.Imports.Holder
	modules []archivedModule                  // modules in the archive

	header archive.Header
	first  uint64 // number of the first version
	last   uint64 // number of the last version

	recorded *hlc.Stamp // when an instance's record last changed; nil if the archive has none
	markers  []string   // the keys of the migration markers
}

var _ archive.Sink = (*validator)(nil)

func badArchive(format string, args ...any) error {
	return errs.New(errs.Invalid, "bad_archive", format, args...)
}

// check validates the content of c as storage would.
func (e *validator) check(c storage.Commit) error {
	c.Object, c.Incarnation, c.Sequence, c.Stamp = e.object, 1, 1, hlc.Stamp{Time: 1, Station: "s"}
	return storage.CheckCommit(&c)
}

func numbers(what string, list ...uint64) error {
	for _, n := range list {
		if n > maxNumber {
			return badArchive("The archive contains %s with the number %d, which exceeds the limit of %d.", what, n, uint64(maxNumber))
		}
	}
	return nil
}

// checkStamp returns an error if a timestamp is too far in the future for a later change to follow it.
func checkStamp(s hlc.Stamp, what, name string) error {
	if year := s.Time.Wall().Year(); year > maxYear {
		return badArchive("The %s %q has a timestamp in the year %d. The latest year allowed is %d.", what, name, year, maxYear)
	}
	return nil
}

func (e *validator) Begin(h archive.Header) error {
	e.header = h
	if h.ReplacesDeleted {
		return badArchive("The archive starts with an internal entry that only the station itself may write.")
	}
	if e.object.IsInstance() && h.Head != e.restore.Head {
		return badArchive("The archive of %q is that of an ordinary object, so it cannot be imported as an instance.", h.Object)
	}
	if h.Head == 0 && !e.object.IsInstance() {
		return badArchive("The archive of %q contains no source.", h.Object)
	}
	return numbers("an object", h.Incarnation, h.Sequence, h.Head)
}

func (e *validator) State(c storage.StateChange) error {
	if err := e.check(storage.Commit{State: []storage.StateChange{c}}); err != nil {
		return err
	}
	if c.Key == keyspace.Instance && !c.Deleted {
		e.recorded = new(c.Stamp)
	} else if keyspace.IsMigration(c.Key) && !c.Deleted {
		e.markers = append(e.markers, c.Key)
	}
	if keyspace.IsHistory(c.Key) && history.IsForged(c.Key, c.Value) {
		return badArchive("The archive contains an invalid history entry, %q.", c.Key)
	}
	return checkStamp(c.Stamp, "key", c.Key)
}

func (e *validator) Version(v storage.Version) error {
	e.first, e.last = cmp.Or(e.first, v.Number), v.Number
	if err := e.check(storage.Commit{Version: &v}); err != nil {
		return err
	}
	for _, u := range v.Uses {
		if err := numbers("a module", u.Version, u.Skips); err != nil {
			return err
		}
	}
	return numbers("a version", v.Number)
}

// editVersion adjusts an imported version's metadata before the version is stored.
func (e *validator) editVersion(v *storage.Version) {
	e.restore.Modules.translate(v.Uses)
	isHead := v.Number == e.header.Head
	if isHead {
		v.Path = e.restore.Path
	}
	if (isHead || v.Path != "") && !scriptpath.IsPathOf(v.Path, e.object) { // the object had another ID
		v.Path = sources.UsualPath(e.object)
	}
	if !isHead {
		return
	}
	for _, m := range e.modules { // archives from before 0.1.0 have no module hashes
		if i := slices.IndexFunc(v.Uses, func(u storage.Use) bool { return u.Module == m.object }); i >= 0 {
			v.Uses[i].Hash = storage.Hash(m.text)
		}
	}
	if e.restore.WithoutHosts && !v.NoHosts {
		v.NoHosts = true
		v.Message = strings.TrimSpace(v.Message + " [no-hosts]") // only informs the operator
	}
	v.Uses = e.hold(v.Uses)
}

func (e *validator) File(f storage.File, content io.Reader) error {
	if err := checkStamp(f.Stamp, "file", f.Name); err != nil || f.Deleted {
		return err
	}
	_, err := io.Copy(io.Discard, content) // the content is verified only when read to the end
	return err
}

func (e *validator) Entry(entry storage.Entry) error {
	if err := numbers("a log entry", entry.ID.Boot, entry.ID.Sequence); err != nil {
		return err
	}
	if limit := e.boot + maxBootAhead; entry.ID.Station == e.code.Kernel.Station && entry.ID.Boot > limit {
		return badArchive(
			"The archive refers to boot %d of this station, whose current boot number is %d. The highest number allowed is %d.",
			entry.ID.Boot, e.boot, limit)
	}
	return e.check(storage.Commit{Entries: []storage.Entry{entry}})
}

// finish checks that the archive contained its newest version.
func (e *validator) finish() error {
	if e.last != e.header.Head {
		return badArchive("The archive lists %d as its newest version, but the last version that it contains is %d.", e.header.Head, e.last)
	}
	return nil
}

// removedHead returns the number that the newest version will have if the object must stay out of service, and otherwise 0.
func (e *validator) removedHead() uint64 {
	switch {
	case !e.restore.Removed:
		return 0
	case e.after == archive.After{}:
		return e.last
	}
	return e.after.Renumber(e.last, min(max(e.first, e.restore.Kept+1), e.last))
}
