package dataedit

import (
	"context"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// A static file is a file uploaded by "station deploy". Its hash is stored under a keyspace.Static key in the same commit as the file. If a
// script or an operator replaces the file, the hash no longer matches and the file becomes an ordinary file.

// staticMark returns the value of the key that marks a file with the given hash as static.
func staticMark(hash string) string { return `"` + hash + `"` }

func isStatic(tx kernel.Tx, f *storage.File) bool {
	mark, _ := tx.Get(keyspace.Static + f.Name)
	return string(mark) == staticMark(f.Hash)
}

// StaticFiles returns an object's static files in name order.
func (e Editor) StaticFiles(ctx context.Context, object id.Object) (files []storage.File, err error) {
	err = e.Kernel.View(ctx, object, func(ctx context.Context, tx kernel.Tx) error {
		return tx.EachFile(ctx, func(f storage.File) bool {
			if isStatic(tx, &f) {
				files = append(files, f)
			}
			return true
		})
	})
	return files, err
}

// PutStatic is like PutFolder, but marks the files as static and deletes nothing. It keeps the contents of the static files that it
// replaces. If f.IfAbsent is set, it returns errs.Conflict rather than change the content of any other file.
func (e Editor) PutStatic(ctx context.Context, f model.FolderChange, incarnation uint64, files []storage.FileChange) error {
	names := make([]string, len(files))
	for i := range files {
		names[i] = files[i].Name
	}
	if err := e.keep(ctx, f.Object, names); err != nil {
		e.DiscardFiles(f.Object, files)
		return err
	}
	return e.edit(ctx, f.Object, f.RequestID, uploadsOf(files), func(ctx context.Context, tx kernel.Tx) error {
		if err := checkIncarnation(tx, f.Object, incarnation); err != nil {
			return err
		}
		for i, name := range names {
			old, exists, err := tx.File(ctx, name)
			if err != nil {
				return err
			}
			if f.IfAbsent && exists && !isStatic(tx, &old) && old.Hash != files[i].Hash {
				return errs.New(errs.Conflict, "", "The file %q was written by a script or an operator, and would be lost. "+
					"Remove the file from your project, or force the deployment to overwrite it.", name)
			}
		}
		if err := putFiles(ctx, tx, files); err != nil {
			return err
		}
		for i := range files {
			if err := tx.Set(keyspace.Static+files[i].Name, []byte(staticMark(files[i].Hash))); err != nil {
				return err
			}
		}
		return tx.AnnounceEdit("static files uploaded", map[string]any{"files": len(files)})
	})
}

// DeleteStatic deletes the named files, skipping any that are not static, and keeps their contents. It returns the number deleted.
func (e Editor) DeleteStatic(ctx context.Context, object id.Object, requestID string, names []string) (deleted int, err error) {
	if err := e.keep(ctx, object, names); err != nil {
		return 0, err
	}
	err = e.edit(ctx, object, requestID, nil, func(ctx context.Context, tx kernel.Tx) error {
		for _, name := range names {
			f, exists, err := tx.File(ctx, name)
			if err != nil {
				return err
			}
			if !exists || !isStatic(tx, &f) {
				continue
			}
			if err := tx.DeleteFile(ctx, name); err != nil {
				return err
			}
			if err := tx.Delete(keyspace.Static + name); err != nil {
				return err
			}
			deleted++
		}
		if deleted == 0 {
			return nil
		}
		return tx.AnnounceEdit("static files deleted", map[string]any{"files": deleted})
	})
	return deleted, err
}
