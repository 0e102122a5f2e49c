package storagetsv

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"maps"
	"time"

	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/text"
)

const (
	stationFile   = "station.tsv"
	stationHeader = "name\tvalue\tcrc\n"
	objectsFile   = "objects.tsv"
	formatVersion = 6
	format010     = 5 // has the same layout, but version 0.1.0 would discard newer kinds of jobs as damaged
)

var objectsTable = table{name: objectsFile, header: objectsHeader, columns: objectsColumns}

// checkFormat refuses a folder in an unsupported format. It runs before the folder is locked and repairs nothing, so that a refused folder
// stays exactly as it was.
func (s *Store) checkFormat() error {
	content, err := vfs.ReadAll(s.fs, stationFile)
	if err != nil {
		return vfs.UnlessMissing(err)
	}
	cols := make([][]byte, 2)
	for line := range bytes.SplitSeq(content, []byte{'\n'}) {
		if text.Split(line, cols) == text.Damaged || string(cols[0]) != "format" {
			continue
		}
		if format, ok := text.ParseNumber(cols[1]); ok && format != format010 {
			return storage.CheckFormat("data folder "+s.dir, format, formatVersion)
		}
	}
	return nil
}

// readStation validates the folder's owner, and sets s.boot to the stored boot number plus one. If the boot
// number is lost, numbering continues from the current Unix time in seconds. That value exceeds any realistic boot
// count, so the boot number still increases and no entry ID is reused.
func (s *Store) readStation() error {
	values, found, err := s.stationValues()
	if err != nil {
		return err
	}
	if st := values["station"]; st != "" && st != string(s.station) {
		return errs.New(errs.Invalid, "", "The data folder %s belongs to station %q, not to station %q.", s.dir, st, s.station)
	}
	high, _ := text.ParseNumber([]byte(values["high"]))
	s.observe(hlc.Time(high))
	s.rows, _ = text.ParseNumber([]byte(values["objects"]))
	last, ok := text.ParseNumber([]byte(values["boot"]))
	if !ok && (found || s.holdsData()) {
		last = uint64(time.Now().Unix())
		s.log.Warn("boot number was lost; deriving a new one from the clock", "path", s.dir, "boot", last+1)
	}
	s.boot = last + 1
	if !found && !ok && last == 0 {
		// Write station.tsv before any data, so that data without a station.tsv always means that the file was lost.
		return s.writeStation()
	}
	return nil
}

// stationValues reads station.tsv. found reports whether the file exists.
func (s *Store) stationValues() (values map[string]string, found bool, err error) {
	values = map[string]string{}
	typed := map[string]string{}
	bad := s.damage.count()
	t := s.withQuarantine(table{name: stationFile, header: stationHeader, columns: 2})
	err = s.eachRow(t, false, func(r row) (bool, error) {
		name := string(r.cols[0])
		value, ok := text.Parse(r.cols[1])
		if r.how == text.ByHand {
			ok = ok && validHandEdit(name, value)
			typed[name] = string(value)
		} else {
			values[name] = string(value)
		}
		return ok, nil
	})
	// Ignore hand edits in a damaged file: a line without a checksum might be a fragment that would lower the boot number.
	if s.damage.count() == bad {
		maps.Copy(values, typed)
	}
	return values, !errors.Is(err, fs.ErrNotExist), vfs.UnlessMissing(err)
}

// withQuarantine returns t configured to quarantine unreadable lines. It is for tables that are about to be rewritten.
func (s *Store) withQuarantine(t table) table {
	t.onBadLine = func(f io.ReaderAt, at int64, line []byte) error {
		return s.quarantineBytes(t.name, f, at, line, "the line cannot be parsed")
	}
	return t
}

// validHandEdit reports whether a value without a checksum is a plausible hand edit.
func validHandEdit(name string, value []byte) bool {
	if name == "station" {
		_, err := id.ParseStation(string(value))
		return err == nil
	}
	_, ok := text.ParseNumber(value)
	return ok
}

// holdsData reports whether the folder has been used before.
func (s *Store) holdsData() bool {
	if there, err := s.exists(objectsFile); there || err != nil {
		return true
	}
	names, err := s.fs.ReadDir("journal")
	return err != nil || len(names) > 0
}

// writeStation makes the boot number durable.
func (s *Store) writeStation() error {
	b := []byte(stationHeader)
	line := func(name string, value []byte) {
		start := len(b)
		b = append(append(b, name...), '\t')
		b = text.Seal(text.Append(b, value), start)
	}
	line("format", text.AppendNumber(nil, formatVersion))
	line("station", []byte(s.station))
	line("boot", text.AppendNumber(nil, max(s.boot, s.bootFloor)))
	line("high", text.AppendNumber(nil, s.high.Load()))
	line("objects", text.AppendNumber(nil, s.rows))
	return vfs.Replace(s.fs, stationFile, b, true)
}

// raiseBoot durably ensures that future boot numbers exceed named, a boot number found in a log entry. The caller must
// hold rowsMu.
func (s *Store) raiseBoot(named uint64) error {
	if named <= max(s.boot, s.bootFloor) {
		return nil
	}
	s.bootFloor = named
	return s.writeStation()
}

// readObjects loads objects.tsv. The first startup creates that file, so a missing file on a later startup indicates data loss.
func (s *Store) readObjects() error {
	bad := s.damage.count()
	lost := false
	rows := objectsTable
	rows.onBadLine = func(f io.ReaderAt, at int64, line []byte) error {
		lost = lost || bytes.IndexByte(line, 0) < 0 // a power failure can leave zeros in the rows that were being appended
		return s.withQuarantine(objectsTable).onBadLine(f, at, line)
	}
	err := s.eachRow(rows, false, func(r row) (bool, error) {
		t, ok := parseRow(r.cols)
		if ok {
			s.flusher.rows++
			s.place(t)
		}
		return ok, nil
	})
	if errors.Is(err, fs.ErrNotExist) {
		return s.rebuildRows(true)
	}
	if err != nil {
		return err
	}
	found := uint64(s.objects.len())
	if found < s.rows {
		s.damage.lines.Add(1)
		s.log.Warn("damage: object rows have disappeared since the last startup",
			"file", objectsFile, "rows", found, "at_the_last_start", s.rows)
	}
	if s.damage.count() == bad {
		s.rows = found
		return nil
	}
	return s.rebuildRows(lost || found < s.rows)
}

// rebuildRows reconstructs lost rows and rewrites objects.tsv. lost is false if the file only shows an interrupted write.
func (s *Store) rebuildRows(lost bool) error {
	if err := s.rebuildFromFiles(); err != nil {
		return err
	}
	if lost && (s.objects.len() > 0 || s.rows > 0) { // a new folder has no objects.tsv either
		if err := s.recordLoss(owner{}, objectsFile, "objects.tsv lost rows, and was rebuilt from the objects' files"); err != nil {
			return err
		}
		for _, name := range s.objects.list() {
			s.expectTables(s.objects.get(name), allSlots)
		}
	}
	s.rows, s.rowsRebuilt = uint64(s.objects.len()), true
	return s.rewriteRows(nil)
}

// expectTables makes a rebuilt row require the object's existing tables below a slot. Their synced size is unknown, so it promises a byte.
func (s *Store) expectTables(o *object, below slot) {
	for at := range below {
		if there, _ := s.exists(o.slotTable(at).name); there { // a table that cannot be opened fails its readers
			o.sizes[at] = max(o.sizes[at], 1)
		}
	}
}

// place creates or updates the in-memory object for a row.
func (s *Store) place(t objectRow) *object {
	o := s.objects.get(t.Object)
	if o == nil {
		o = &object{id: t.Object}
	}
	t.Object = o.id // shares the string
	s.objects.setTip(o, t.tip)
	o.flushed, o.held = t.tip, t.edition()
	o.row, o.sizes = t, t.sizes
	s.observe(t.high)
	return o
}

// rebuildFromFiles reconstructs lost rows by scanning the object folders. A normal startup never performs this scan.
// The head version is derived from the object's stored versions. The other fields cannot be recovered from the files:
// the incarnation defaults to 1, the sequence number continues from the journal or a surviving row, and the due time is
// set to storage.DueNow, which makes the kernel inspect the object and resume its jobs.
func (s *Store) rebuildFromFiles() error {
	for k := range allKinds {
		names, err := s.fs.ReadDir(k.folder())
		if err != nil {
			return err
		}
		for _, n := range names {
			name, err := id.ParseObject(n)
			if err != nil {
				continue
			}
			if k == fileKind {
				if flushed, err := s.exists(k.dir(name) + "/" + indexFile); !flushed && (err == nil || isFileError(err)) {
					continue // the folder has only uncommitted uploads
				}
			}
			o := s.object(name)
			if !o.tip.exists() { // the folders of a removed object were gone before its row was written
				s.log.Warn("row is missing from objects.tsv; rebuilding it from the object's files", "object", n)
				info := storage.ObjectInfo{Object: name, Incarnation: 1, Due: storage.DueNow}
				o = s.place(objectRow{tip: tip{ObjectInfo: info, high: o.tip.high, removals: o.tip.removals}})
			}
			if err := s.rebuildHead(o); isFileError(err) {
				s.log.Error("cannot read the object's versions to rebuild its row", "object", n, "error", err)
			} else if err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *Store) rebuildHead(o *object) error {
	// The journal has not been replayed yet, so the read below would report an interrupted write as a loss.
	if _, err := s.scrub(o.table(versionKind), o.sizes[versionSlot], afterCheckpoint); err != nil {
		return err
	}
	list, err := s.versionLines(o, 0, 1)
	if err == nil && len(list) == 1 && list[0].Number > o.tip.Head {
		o.tip.Head, o.tip.Hash = list[0].Number, list[0].Hash
		o.flushed = o.tip
	}
	return err
}
