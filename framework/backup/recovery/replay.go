package recovery

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/dbbasic/station/framework/backup"
	"github.com/dbbasic/station/framework/backup/logship"
	"github.com/dbbasic/station/framework/internal/reserved"
	"github.com/dbbasic/station/framework/services/losses"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/folder"
	"github.com/dbbasic/station/sdk/storage/packed"
)

// Store is the part of storage that this package uses.
type Store interface {
	logship.Store
	packed.Store
}

// Progress is called at the start of each step. The step then reports how much of the total it has done.
type Progress func(step string, total int64) (report func(done int64))

// Result describes a finished recovery.
type Result struct {
	At       time.Time // the last change that was recovered
	Warnings []string
}

// Run fills empty storage, and its data folder. After an error, both are unusable.
func (p *Plan) Run(ctx context.Context, store Store, data string, progress Progress) (Result, error) {
	if page, err := store.Objects(ctx, storage.ObjectsQuery{Limit: 1}); err != nil || len(page) > 0 { // a plugin may ignore the folder
		return Result{}, cmp.Or(err, errors.New("the storage is not empty; change the storage block in the settings"))
	}
	r := newReplay(store, data)
	for name, content := range p.Machine.Files {
		if err := r.writeFile(name, bytes.NewReader(content)); err != nil {
			return Result{}, err
		}
	}
	image, err := p.source.reader.Open(ctx, p.Backup.ID)
	if err != nil {
		return Result{}, err
	}
	defer image.Close() //nolint:errcheck // read-only
	report := progress("Reading the backup of "+format(p.Backup.Time), p.Backup.Size)
	manifest, err := r.importImage(ctx, io.TeeReader(image, &counter{report: report}))
	if err != nil {
		return Result{}, p.source.withChoices(fmt.Errorf("%w\nif you can fix that, run the command again", err))
	}
	result := Result{At: manifest.Time}
	if result.At.Before(p.Backup.Time) { // restic may have started in the next second
		result.At = p.Backup.Time
	}
	if p.log != nil {
		report := progress("Replaying the log", int64(p.log.Len()))
		apply := func(record logship.Record) error { return r.apply(ctx, record) }
		result.At, err = p.log.Read(ctx, p.Machine.LogKey, apply, func(done int) { report(int64(done)) })
	}
	if err == nil {
		err = r.finish(ctx, p.Backup.Log.Time)
	}
	result.Warnings = p.warnings(result.At)
	if manifest.Inconsistent && p.log == nil {
		result.Warnings = append(result.Warnings, "the backup is inconsistent, so messages between objects may be lost or repeated")
	}
	if inherited, _ := r.losses.Polled(); len(inherited) > 0 {
		result.Warnings = append(result.Warnings,
			`the backup lacks data that the old server could not read, as "station health" will show; an earlier --at may have it`)
	}
	return result, p.explain(err)
}

type counter struct {
	done   int64
	report func(int64)
}

func (c *counter) Write(b []byte) (int, error) {
	c.done += int64(len(b))
	c.report(c.done)
	return len(b), nil
}

// replay repeats changes on the objects of a backup. Storage checks each sequence number, size and hash.
//
// The log starts before the backup, so an export may already include some commits. It may even be of a later object with the same ID.
// The commits then do not fit, but the log also has the removal of their object, and everything after it.
type replay struct {
	store   Store
	losses  *losses.Ledger // replaces the store for imports and commits, which may end a loss
	data    string
	station id.Station
	uploads map[[2]string]string // the new ID of an upload, by object and old ID

	imported map[id.Object]storage.ObjectInfo // the objects without a commit since their import, as they should be
	refused  map[id.Object]refusal            // the first commit of each object that did not fit

	batch []storage.Commit
	times []time.Time // of the commits in batch
	size  int64       // of batch, in bytes
}

type refusal struct {
	time time.Time
	err  error
}

func newReplay(store Store, data string) *replay {
	return &replay{
		store:    store,
		losses:   losses.Open(store, data),
		data:     data,
		uploads:  map[[2]string]string{},
		imported: map[id.Object]storage.ObjectInfo{},
		refused:  map[id.Object]refusal{},
	}
}

// Exports up to smallExport bytes are imported concurrently, because each import waits for the disk several times.
const (
	smallExport = 1 << 20
	maxImports  = 16
)

func (r *replay) importImage(ctx context.Context, image io.Reader) (backup.Manifest, error) {
	var mu sync.Mutex
	imports, ctx := errgroup.WithContext(ctx)
	imports.SetLimit(maxImports)
	store := func(object id.Object, export io.Reader) error {
		info, err := r.losses.Import(ctx, object, export)
		mu.Lock()
		defer mu.Unlock()
		if err == nil {
			r.imported[object] = info
		}
		return err
	}
	manifest, meta, err := backup.ReadImage(image, func(object id.Object, export io.Reader) error {
		head, err := io.ReadAll(io.LimitReader(export, smallExport))
		if err != nil || ctx.Err() != nil {
			return cmp.Or(err, context.Cause(ctx))
		}
		if len(head) == smallExport {
			return store(object, io.MultiReader(bytes.NewReader(head), export))
		}
		imports.Go(func() error { return store(object, bytes.NewReader(head)) })
		return nil
	})
	if err := cmp.Or(imports.Wait(), err); err != nil {
		return manifest, err
	}
	r.station = manifest.Station
	r.applyTips(&manifest, meta.Objects)
	for _, f := range manifest.Failed {
		if !f.Lost && f.Name != backup.UnfinishedRestore && manifest.Log.Stream == "" {
			meta.Losses = append(meta.Losses, storage.Loss{Since: manifest.Time, What: "the recovered backup lacked " + f.Name})
		}
	}
	for _, l := range meta.Losses {
		r.losses.Add(losses.Inherited{Loss: l, Incarnation: r.imported[l.Object].Incarnation})
	}
	return manifest, r.losses.Save()
}

func (r *replay) applyTips(manifest *backup.Manifest, tips map[id.Object]backup.Tip) {
	remnants := map[id.Object]bool{}
	for _, item := range manifest.Objects {
		remnants[item.ID] = item.Remnant
	}
	for object, info := range r.imported {
		tip := tips[object]
		if tip.Sequence != info.Sequence && !reserved.Is(object) { // it changed after its export; unless the log tells how, it is examined
			tip.Absent = remnants[object]
			if tip.Due != storage.Held {
				tip.Due = storage.DueNow
			}
		}
		info.Due, info.Absent, info.Position = tip.Due, tip.Absent, tip.Position
		r.imported[object] = info
	}
}

func (r *replay) apply(ctx context.Context, record logship.Record) error {
	switch record.Kind {
	case logship.Upload:
		u, err := r.store.WriteFile(ctx, record.Object, record.Content)
		r.uploads[[2]string{string(record.Object), record.Name}] = u.ID
		r.size += u.Size
		return err
	case logship.Import:
		err := r.remove(ctx, record.Object)
		if err == nil {
			r.imported[record.Object], err = r.losses.Import(ctx, record.Object, record.Content)
		}
		return err
	case logship.File:
		return r.writeFile(record.Name, record.Content)
	case logship.NoFile:
		return os.RemoveAll(r.path(record.Name))
	case logship.Commits:
		for _, c := range record.Commits {
			if err := r.commit(ctx, c, record.Time); err != nil {
				return err
			}
		}
	}
	return ctx.Err()
}

// path returns the path of a file in the data folder, which a name cannot escape.
func (r *replay) path(name string) string { return filepath.Join(r.data, filepath.Clean("/"+name)) }

func (r *replay) writeFile(name string, content io.Reader) error {
	if err := folder.Make(filepath.Dir(r.path(name))); err != nil {
		return err
	}
	return folder.WriteFile(r.path(name), 0o600, func(w io.Writer) error {
		_, err := io.Copy(w, content)
		return err
	})
}

const maxBatch = 1 << 20 // in bytes

func (r *replay) commit(ctx context.Context, c storage.Commit, at time.Time) error {
	for i, f := range c.Files {
		old := [2]string{string(c.Object), f.Upload}
		c.Files[i].Upload = r.uploads[old]
		delete(r.uploads, old)
	}
	if c.Remove {
		return r.remove(ctx, c.Object)
	}
	if info := r.imported[c.Object]; c.Sequence <= info.Sequence { // the export includes this commit
		info.Due, info.Absent, info.Position = c.Due, c.Absent, c.Position
		r.imported[c.Object] = info
		return r.dropUploads(ctx, &c)
	}
	delete(r.imported, c.Object)
	r.batch, r.times, r.size = append(r.batch, c), append(r.times, at), r.size+sizeOf(&c)
	if r.size < maxBatch {
		return nil
	}
	return r.flush()
}

// dropUploads discards the uploads of a commit that is not stored.
func (r *replay) dropUploads(ctx context.Context, c *storage.Commit) (err error) {
	for _, f := range c.Files {
		if f.Upload != "" {
			err = cmp.Or(err, r.store.DropUpload(ctx, c.Object, f.Upload))
		}
	}
	return err
}

// sizeOf estimates the size of a commit in bytes.
func sizeOf(c *storage.Commit) int64 {
	size := 256
	for _, s := range c.State {
		size += 64 + len(s.Key) + len(s.Value)
	}
	for _, e := range c.Entries {
		size += 64 + len(e.Message) + len(e.Fields)
	}
	if c.Version != nil {
		size += len(c.Version.Text)
	}
	return int64(size)
}

// flush stores the batch. It returns an error only if storage has failed.
func (r *replay) flush() error {
	if len(r.batch) == 0 {
		return nil
	}
	results := make(chan []error, 1)
	r.losses.Begin(r.batch, func(all []error) { results <- all })
	for i, err := range <-results {
		object := r.batch[i].Object
		switch {
		case err == nil || r.refused[object].err != nil:
		case errs.Is(err, errs.Unavailable) || errs.Is(err, errs.Unknown):
			return err
		default:
			r.refused[object] = refusal{r.times[i], err}
		}
	}
	r.batch, r.times, r.size = nil, nil, 0
	return nil
}

// after returns an empty commit that follows info and preserves it.
func (r *replay) after(info storage.ObjectInfo) storage.Commit {
	return storage.Commit{
		Object: info.Object, Incarnation: info.Incarnation, Sequence: info.Sequence + 1, Stamp: hlc.Stamp{Station: r.station},
		Position: info.Position, Due: info.Due, Absent: info.Absent,
	}
}

// remove removes whatever storage has under an ID.
func (r *replay) remove(ctx context.Context, object id.Object) error {
	if err := r.flush(); err != nil {
		return err
	}
	delete(r.imported, object)
	delete(r.refused, object)
	info, err := storage.FindObject(ctx, r.store.Objects, object)
	if err != nil || info.Sequence == 0 {
		return err
	}
	c := r.after(info)
	c.Remove = true
	r.batch, r.times = append(r.batch, c), append(r.times, time.Time{})
	return r.flush()
}

// finish sets the fields of the imported objects that only a commit can set, and reports any refused commit. earliest is the first
// time that the backup can recover.
func (r *replay) finish(ctx context.Context, earliest time.Time) error {
	for _, info := range r.imported {
		if err := r.commit(ctx, r.after(info), time.Time{}); err != nil {
			return err
		}
	}
	if err := r.flush(); err != nil || len(r.refused) == 0 {
		return err
	}
	object := slices.MinFunc(slices.Collect(maps.Keys(r.refused)), func(a, b id.Object) int {
		return r.refused[a].time.Compare(r.refused[b].time)
	})
	first := r.refused[object]
	damage := &logship.DamageError{Problem: fmt.Sprintf("cannot replay a change to %s: %s", object, errs.From(first.err).Text())}
	if first.time.After(earliest) {
		damage.Intact = first.time.Add(-time.Microsecond)
	}
	return damage
}
