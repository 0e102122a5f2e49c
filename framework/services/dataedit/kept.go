package dataedit

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// fileBatch is the number of files per commit. It keeps each commit well below the size limit.
const fileBatch = 1000

// inventory is a snapshot of an object's file list, including the kept files.
type inventory struct {
	incarnation uint64
	files       map[string]storage.File
	static      model.Manifest
}

func (e Editor) inventory(ctx context.Context, object id.Object) (*inventory, error) {
	v := &inventory{files: map[string]storage.File{}, static: model.Manifest{}}
	return v, e.Kernel.View(ctx, object, func(ctx context.Context, tx kernel.Tx) error {
		tx.ShowKept()
		v.incarnation = tx.Incarnation()
		return tx.EachFile(ctx, func(f storage.File) bool {
			v.files[f.Name] = f
			if isStatic(tx, &f) {
				v.static[f.Name] = f.Hash
			}
			return true
		})
	})
}

func (v *inventory) has(name string) bool { return v.files[name].Name != "" }

// copyFile copies a file to an upload. It runs outside a transaction, so that a large file does not delay calls.
func (e Editor) copyFile(ctx context.Context, object id.Object, name string) (storage.Upload, error) {
	_, r, err := e.Kernel.Store.ReadFile(ctx, object, name, 0)
	if err != nil {
		return storage.Upload{}, err
	}
	u, err := e.Kernel.Store.WriteFile(ctx, object, r)
	return u, errors.Join(err, r.Close())
}

// fileOf returns the change that stores an upload under a name.
func fileOf(name string, u storage.Upload) storage.FileChange {
	media := cmp.Or(storage.MediaType(name), "application/octet-stream")
	return storage.FileChange{Upload: u.ID, File: storage.File{Name: name, Type: media, Size: u.Size, Hash: u.Hash}}
}

func (e Editor) putKept(ctx context.Context, object id.Object, files ...storage.FileChange) error {
	return e.edit(ctx, object, "", uploadsOf(files), func(ctx context.Context, tx kernel.Tx) error {
		tx.ShowKept()
		return putFiles(ctx, tx, files)
	})
}

// keep copies the static files among names to kept files, before the caller replaces or deletes them.
func (e Editor) keep(ctx context.Context, object id.Object, names []string) error {
	v, err := e.inventory(ctx, object)
	if err != nil {
		return err
	}
	var copies []storage.FileChange
	for _, name := range names {
		if v.static[name] == "" || v.has(model.KeptPrefix+v.static[name]) {
			continue
		}
		u, err := e.copyFile(ctx, object, name)
		if isLost(err) { // a deployment must be able to replace a damaged file
			continue
		}
		if err != nil {
			e.DiscardFiles(object, copies)
			return err
		}
		kept := fileOf(model.KeptPrefix+u.Hash, u)
		v.files[kept.Name] = kept.File
		copies = append(copies, kept)
	}
	return e.putKept(ctx, object, copies...)
}

func isLost(err error) bool { return errs.Is(err, errs.NotFound) || errs.Is(err, errs.Corrupt) }

// manifest returns a kept manifest, or nil if it is missing.
func (e Editor) manifest(ctx context.Context, object id.Object, hash string) (m model.Manifest, err error) {
	if hash == "" {
		return model.Manifest{}, nil
	}
	_, r, err := e.Kernel.Store.ReadFile(ctx, object, model.KeptPrefix+hash, 0)
	if err == nil {
		err = errors.Join(json.NewDecoder(r).Decode(&m), r.Close())
	}
	if isLost(err) {
		return nil, nil
	}
	return m, err
}

// KeepManifests stores the offered manifests whose hashes are in needed. It then deletes every kept file that is neither a needed manifest
// nor listed in one, and returns the number deleted.
func (e Editor) KeepManifests(ctx context.Context, object id.Object, offered []model.Manifest, needed []string) (deleted int, err error) {
	v, err := e.inventory(ctx, object)
	if err != nil {
		return 0, err
	}
	for _, m := range offered {
		if len(m) == 0 || !slices.Contains(needed, m.Hash()) || v.has(model.KeptPrefix+m.Hash()) {
			continue
		}
		u, err := e.Kernel.Store.WriteFile(ctx, object, bytes.NewReader(m.Encode()))
		if err == nil {
			err = e.putKept(ctx, object, fileOf(model.KeptPrefix+u.Hash, u))
		}
		if err != nil {
			return 0, err
		}
	}
	unused := v.files
	maps.DeleteFunc(unused, func(name string, _ storage.File) bool { return !model.IsKept(name) })
	for _, hash := range needed {
		m, err := e.manifest(ctx, object, hash)
		if err != nil {
			return 0, err
		}
		delete(unused, model.KeptPrefix+hash)
		for _, contents := range m {
			delete(unused, model.KeptPrefix+contents)
		}
	}
	for names := range slices.Chunk(slices.Sorted(maps.Keys(unused)), fileBatch) {
		err := e.edit(ctx, object, "", nil, func(ctx context.Context, tx kernel.Tx) error {
			tx.ShowKept()
			for _, name := range names {
				if err := tx.DeleteFile(ctx, name); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return 0, err
		}
	}
	return len(unused), nil
}

// Restoration describes how an object's files differ from a manifest. The names are sorted.
type Restoration struct {
	Restore  []string // files to bring back
	Skip     []string // files that a script or an operator has written or deleted since, which stay as they are
	Obsolete []string // static files that the manifest does not list

	manifest    model.Manifest
	incarnation uint64
}

// PlanRestore plans the way back from one manifest to another, given their hashes. It returns errs.Conflict if contents are missing.
func (e Editor) PlanRestore(ctx context.Context, object id.Object, from, to string) (*Restoration, error) {
	v, err := e.inventory(ctx, object)
	if err != nil {
		return nil, err
	}
	current, err := e.manifest(ctx, object, from) // nil if its deployment was interrupted
	if err != nil {
		return nil, err
	}
	earlier, err := e.manifest(ctx, object, to)
	if err != nil {
		return nil, err
	}
	if earlier == nil {
		return nil, notKept(object, "the static files")
	}
	r := &Restoration{manifest: earlier, incarnation: v.incarnation}
	for _, name := range slices.Sorted(maps.Keys(earlier)) {
		if err := storage.CheckFileName(name); err != nil { // a client wrote the manifest
			return nil, err
		}
		switch hash := earlier[name]; {
		case v.files[name].Hash == hash:
		case v.has(name) && v.static[name] == "":
			r.Skip = append(r.Skip, name)
		case v.has(model.KeptPrefix + hash):
			r.Restore = append(r.Restore, name)
		case current[name] == hash: // the deployment did not change the file
			r.Skip = append(r.Skip, name)
		default:
			return nil, notKept(object, name)
		}
	}
	r.Obsolete = slices.DeleteFunc(slices.Sorted(maps.Keys(v.static)), func(name string) bool { return earlier[name] != "" })
	return r, nil
}

func notKept(object id.Object, what string) error {
	return errs.New(errs.Conflict, "nothing_to_roll_back",
		"The earlier contents of %s in %q are no longer stored. Deploy the earlier release from your project instead.", what, object)
}

// Restore brings back the files in r.Restore. It deletes nothing.
func (e Editor) Restore(ctx context.Context, f model.FolderChange, r *Restoration) error {
	for names := range slices.Chunk(r.Restore, fileBatch) {
		var files []storage.FileChange
		for _, name := range names {
			u, err := e.copyFile(ctx, f.Object, model.KeptPrefix+r.manifest[name])
			if isLost(err) || err == nil && u.Hash != r.manifest[name] {
				err = notKept(f.Object, name)
			}
			if err != nil {
				e.DiscardFiles(f.Object, files)
				return err
			}
			files = append(files, fileOf(name, u))
		}
		f.IfAbsent = true // a visitor may have uploaded a file since the plan was made
		if err := e.PutStatic(ctx, f, r.incarnation, files); err != nil {
			return err
		}
	}
	return nil
}
