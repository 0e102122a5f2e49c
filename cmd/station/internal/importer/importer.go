// Package importer imports a data folder of the Python prototype into a station's storage. The folder contains:
//
//	state/{id}/state.tsv        key, value
//	logs/{id}/log.tsv           entry_id, timestamp, level, message, one column per field
//	versions/{id}/metadata.tsv  version_id, timestamp, author, message
//	versions/{id}/v1.txt …      Python sources
//	files/{id}/{name}           any bytes
package importer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Check returns an error unless dir is a data folder of the prototype.
func Check(dir string) error {
	if _, err := os.Stat(filepath.Join(dir, "station.tsv")); err == nil {
		return fmt.Errorf("%s holds station.tsv: it is a data folder of this station, not of the prototype", dir)
	}
	for _, part := range []string{"state", "logs", "versions", "files"} {
		if info, err := os.Stat(filepath.Join(dir, part)); err == nil && info.IsDir() {
			return nil
		}
	}
	return fmt.Errorf("%s has none of the folders state, logs, versions and files: name the data folder of the prototype", dir)
}

// Store is the part of storage.Storage that an import needs.
type Store interface {
	Boot(ctx context.Context) (storage.Boot, error)
	Objects(ctx context.Context, q storage.ObjectsQuery) ([]storage.ObjectInfo, error)
	Import(ctx context.Context, object id.Object, r io.Reader) (storage.ObjectInfo, error)
	Commit(ctx context.Context, commits []storage.Commit) []error
}

// Run imports each object in dir atomically. It skips objects that the store already has, so an interrupted import can
// be run again. It writes a line to out for each object and for each skipped item, and returns the number of skipped
// items.
func Run(ctx context.Context, dir string, store Store, station id.Station, out io.Writer) (left int, err error) {
	boot, err := store.Boot(ctx)
	if err != nil {
		return 0, err
	}
	im := &importer{dir: dir, store: store, station: station, boot: boot.Number, clock: hlc.NewClock(time.Now, boot.High), out: out}
	found, err := im.find()
	if err != nil {
		return im.left, err
	}
	taken := 0
	for _, name := range slices.Sorted(maps.Keys(found)) {
		if ctx.Err() != nil {
			return im.left, errors.New("the import was stopped; run it again to take the objects that are missing")
		}
		o := &object{importer: im, name: name, files: found[name]}
		if err := o.convert(context.WithoutCancel(ctx)); err != nil {
			im.left++
			fmt.Fprintf(out, "%s: not taken: %v\n", name, err)
			continue
		}
		taken++
		fmt.Fprintf(out, "%s: %d keys, %d log entries, %d versions, %d files\n", name, o.keys, o.entries, o.versions, o.contents)
	}
	fmt.Fprintf(out, "%d of %d objects taken\n", taken, len(found))
	if taken > 0 {
		fmt.Fprintln(out,
			"Next: write a Lua script at scripts/ID.lua for each object. It becomes the next version and finds what was imported.")
	}
	return im.left, nil
}

type importer struct {
	dir     string
	store   Store
	station id.Station
	boot    uint64
	clock   *hlc.Clock
	out     io.Writer
	left    int
}

// leave reports and counts a skipped line, or a skipped file if line is 0.
func (im *importer) leave(file string, line int, why, text string) {
	im.left++
	if line == 0 {
		fmt.Fprintf(im.out, "left out: %q: %s\n", file, why)
		return
	}
	fmt.Fprintf(im.out, "left out: %q, line %d: %s: %.1000q\n", file, line, why, text)
}

// sourceName matches the file name of a version's source.
var sourceName = regexp.MustCompile(`^v([1-9][0-9]{0,8})\.txt$`)

// find returns the paths of each object's files, relative to dir.
func (im *importer) find() (map[string][]string, error) {
	found := map[string][]string{}
	err := fs.WalkDir(os.DirFS(im.dir), ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		steps := strings.Split(path, "/")
		if !d.Type().IsRegular() || len(steps) != 3 || !belongs(steps[0], steps[2]) {
			im.leave(path, 0, "it is no file that belongs there", "")
			return nil
		}
		found[steps[1]] = append(found[steps[1]], path)
		return nil
	})
	return found, err
}

func belongs(part, name string) bool {
	switch part {
	case "state":
		return name == "state.tsv"
	case "logs":
		return name == "log.tsv"
	case "versions":
		return name == "metadata.tsv" || sourceName.MatchString(name)
	}
	return part == "files" && storage.CheckFileName(name) == nil
}

// object is an object that is being imported.
type object struct {
	*importer
	name  string
	files []string // paths below dir
	stamp hlc.Stamp

	keys, entries, versions, contents int // numbers of imported items
}

func (o *object) convert(ctx context.Context) error {
	object, err := id.ParseObject(o.name)
	if err != nil {
		return err
	}
	same, err := o.store.Objects(ctx, storage.ObjectsQuery{Prefix: o.name, Limit: 1})
	if err != nil {
		return err
	}
	if len(same) > 0 && same[0].Object == object {
		return errors.New("the station has an object of this id already, which was not touched")
	}
	at, _ := o.clock.Next()
	o.stamp = hlc.Stamp{Time: at, Station: o.station}
	f, err := os.CreateTemp("", "import-*.tar")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name()) //nolint:errcheck // the system cleans up temporary files
	defer f.Close()           //nolint:errcheck // as above
	if err := o.write(f); err != nil {
		return err
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return err
	}
	made, err := o.store.Import(ctx, object, f)
	if err != nil {
		return err
	}
	// An imported object normally has its jobs paused. The prototype has no jobs, so this empty commit lifts the pause.
	at, _ = o.clock.Next()
	return errors.Join(o.store.Commit(ctx, []storage.Commit{{
		Object:      object,
		Incarnation: made.Incarnation,
		Sequence:    made.Sequence + 1,
		Position:    made.Position,
		Stamp:       hlc.Stamp{Time: at, Station: o.station},
	}})...)
}
