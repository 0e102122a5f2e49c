// Package importer imports a data folder written by the Python prototype into a station's storage. The folder contains:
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

// Check returns an error unless dir is a data folder written by the prototype.
func Check(dir string) error {
	if _, err := os.Stat(filepath.Join(dir, "station.tsv")); err == nil {
		return fmt.Errorf("%s contains station.tsv, so it is a station's data folder, not the prototype's", dir)
	}
	for _, part := range []string{"state", "logs", "versions", "files"} {
		if info, err := os.Stat(filepath.Join(dir, part)); err == nil && info.IsDir() {
			return nil
		}
	}
	return fmt.Errorf("%s is not a prototype data folder: it has no state, logs, versions or files folder", dir)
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
		return im.skipped, err
	}
	imported := 0
	for _, name := range slices.Sorted(maps.Keys(found)) {
		if ctx.Err() != nil {
			return im.skipped, errors.New("the import was interrupted; run it again to import the remaining objects")
		}
		o := &object{importer: im, name: name, files: found[name]}
		if err := o.convert(context.WithoutCancel(ctx)); err != nil {
			im.skipped++
			fmt.Fprintf(out, "%s: not imported: %v\n", name, err)
			continue
		}
		imported++
		fmt.Fprintf(out, "%s: %d keys, %d log entries, %d versions, %d files\n", name, o.keys, o.entries, o.versions, o.contents)
	}
	fmt.Fprintf(out, "%d of %d objects imported\n", imported, len(found))
	if imported > 0 {
		fmt.Fprintln(out,
			"Next: write a Lua script at scripts/ID.lua for each object. "+
				"The script becomes the object's next version and can use the imported data.")
	}
	return im.skipped, nil
}

type importer struct {
	dir     string
	store   Store
	station id.Station
	boot    uint64
	clock   *hlc.Clock
	out     io.Writer
	skipped int
}

// skip reports and counts a skipped line, or a skipped file if line is 0.
func (im *importer) skip(file string, line int, why, text string) {
	im.skipped++
	if line == 0 {
		fmt.Fprintf(im.out, "skipped: %q: %s\n", file, why)
		return
	}
	fmt.Fprintf(im.out, "skipped: %q, line %d: %s: %.1000q\n", file, line, why, text)
}

// sourceName matches the name of a version's source file.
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
			im.skip(path, 0, "unexpected file", "")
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
	files []string // paths relative to dir
	stamp hlc.Stamp

	keys, entries, versions, contents int // numbers of imported items
}

func (o *object) convert(ctx context.Context) error {
	object, err := id.ParseObject(o.name)
	if err != nil {
		return err
	}
	if object.IsInstance() {
		return errors.New("its name contains a colon, which marks an instance")
	}
	same, err := o.store.Objects(ctx, storage.ObjectsQuery{Prefix: o.name, Limit: 1})
	if err != nil {
		return err
	}
	if len(same) > 0 && same[0].Object == object {
		return errors.New("an object with this ID already exists and was left unchanged")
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
