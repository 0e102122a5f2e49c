package importer

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/archive"
)

// write writes the object as an archive, which a store imports atomically.
func (o *object) write(to io.Writer) error {
	state, err := o.state()
	if err != nil {
		return err
	}
	versions, err := o.sources()
	if err != nil {
		return err
	}
	files, err := o.listFiles()
	if err != nil {
		return err
	}
	header := archive.Header{Object: id.Object(o.name), Incarnation: 1, Sequence: 1}
	texts := map[uint64][]byte{}
	for _, v := range versions {
		header.Head, texts[v.Number] = v.Number, v.Text
	}
	a, err := archive.NewWriter(to, header)
	if err != nil {
		return err
	}
	if err := a.State(state); err != nil {
		return err
	}
	if err := a.Versions(versions, func(number uint64) ([]byte, error) { return texts[number], nil }); err != nil {
		return err
	}
	if err := a.Files(files, func(f *storage.File) (io.ReadCloser, error) {
		return os.Open(filepath.Join(o.dir, "files", o.name, f.Name))
	}); err != nil {
		return err
	}
	if err := o.log(a); err != nil {
		return err
	}
	o.keys, o.versions, o.contents = len(state), len(versions), len(files)
	return a.Close()
}

// state returns the keys in sorted order, each with its last value.
func (o *object) state() ([]storage.StateChange, error) {
	state := map[string]storage.StateChange{}
	more := false
	err := o.rows("state", "state.tsv", "key", func(r row) error {
		key := r.cells["key"]
		text, ok := r.cells["value"]
		if len(r.cells) > 2 && !more {
			more = true
			o.skip(r.file, r.line, "extra columns in this and later lines (only key and value are imported)", r.text)
		}
		if key == "" || len(key) > storage.MaxKey || !ok {
			o.skip(r.file, r.line, "the value is missing, or the key is empty or longer than 512 bytes", r.text)
			return nil
		}
		v, err := encode(value(text))
		state[key] = storage.StateChange{Key: key, Value: v, Stamp: o.stamp}
		return err
	})
	return slices.SortedFunc(maps.Values(state), func(a, b storage.StateChange) int { return strings.Compare(a.Key, b.Key) }), err
}

// sources returns the source versions with their original numbers.
func (o *object) sources() ([]storage.Version, error) {
	about := map[string]row{}
	err := o.rows("versions", "metadata.tsv", "version_id", func(r row) error {
		about[r.cells["version_id"]] = r
		return nil
	})
	if err != nil {
		return nil, err
	}
	var versions []storage.Version
	for _, path := range o.files {
		match := sourceName.FindStringSubmatch(filepath.Base(path))
		if match == nil || !strings.HasPrefix(path, "versions/") {
			continue
		}
		number, _ := strconv.ParseUint(match[1], 10, 64) // sourceName has validated the number
		path = filepath.Join(o.dir, path)
		text, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		cells := about[match[1]].cells
		delete(about, match[1])
		at, ok := parseTime(cells["timestamp"])
		if !ok {
			info, err := os.Stat(path)
			if err != nil {
				return nil, err
			}
			at = info.ModTime()
		}
		// Path stays empty, because a Python source must never become the current version.
		versions = append(versions, storage.Version{
			Number:  number,
			Time:    at,
			Author:  cells["author"],
			Message: cells["message"],
			Hash:    storage.Hash(text),
			Text:    text,
		})
	}
	for _, r := range about {
		o.skip(r.file, r.line, "missing source file", r.text)
	}
	slices.SortFunc(versions, func(a, b storage.Version) int { return cmp.Compare(a.Number, b.Number) })
	return versions, nil
}

// listFiles returns the metadata of the object's files.
func (o *object) listFiles() ([]storage.File, error) {
	var files []storage.File
	for _, path := range o.files {
		if !strings.HasPrefix(path, "files/") {
			continue
		}
		f, err := o.describe(path)
		if err != nil {
			return nil, err
		}
		files = append(files, f)
	}
	return files, nil
}

func (o *object) describe(path string) (storage.File, error) {
	in, err := os.Open(filepath.Join(o.dir, path))
	if err != nil {
		return storage.File{}, err
	}
	defer in.Close() //nolint:errcheck // read-only
	info, err := in.Stat()
	if err != nil {
		return storage.File{}, err
	}
	h := sha256.New()
	size, err := io.Copy(h, in)
	return storage.File{
		Name: info.Name(), Type: cmp.Or(storage.MediaType(path), "application/octet-stream"),
		Size: size, Hash: hex.EncodeToString(h.Sum(nil)), Time: info.ModTime(), Stamp: o.stamp,
	}, err
}

// log writes the log entries in file order. Columns that have no equivalent in a station's log entry become fields.
func (o *object) log(a *archive.Writer) error {
	last := time.Unix(0, 0) // an entry without a timestamp inherits the previous entry's timestamp
	return o.rows("logs", "log.tsv", "message", func(r row) (err error) {
		o.entries++
		e := storage.Entry{
			ID:    id.Entry{Station: o.station, Boot: o.boot, Sequence: uint64(o.entries)}, //nolint:gosec // the count starts at 1
			Level: storage.Level(r.cells["level"]), Message: r.cells["message"],
		}
		delete(r.cells, "message")
		if at, ok := parseTime(r.cells["timestamp"]); ok {
			last = at
			delete(r.cells, "timestamp")
		}
		e.Time = last
		if e.Level.Known() {
			delete(r.cells, "level")
		} else {
			e.Level = storage.Info
		}
		fields := map[string]any{}
		for name, cell := range r.cells {
			if name == "entry_id" || name == "timestamp" || name == "level" {
				name = "original_" + name
			}
			if cell != "" {
				fields[name] = value(cell)
			}
		}
		if len(fields) > 0 {
			e.Fields, err = encode(fields)
			if err != nil {
				return err
			}
		}
		return a.Entry(&e)
	})
}
