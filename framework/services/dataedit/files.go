package dataedit

import (
	"context"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// CheckFile returns the error that PutFile would return even for an empty file, so that the caller can reject an upload
// before receiving it. It also returns the object's incarnation, to be passed to PutFile.
func (e Editor) CheckFile(ctx context.Context, f model.FileChange) (incarnation uint64, err error) {
	err = e.Kernel.View(ctx, f.Object, func(ctx context.Context, tx kernel.Tx) error {
		incarnation = tx.Incarnation()
		_, _, err := putFile(ctx, tx, f, storage.Upload{})
		return err
	})
	return incarnation, err
}

// PutFile turns an upload into a file, or discards the upload on failure. It returns errs.Conflict if the object is
// no longer the incarnation that CheckFile returned.
func (e Editor) PutFile(
	ctx context.Context, f model.FileChange, incarnation uint64, u storage.Upload,
) (stored storage.File, isNew bool, err error) {
	err = e.edit(ctx, f.Object, f.RequestID, []string{u.ID}, func(ctx context.Context, tx kernel.Tx) (err error) {
		if err := checkIncarnation(tx, f.Object, incarnation); err != nil {
			return err
		}
		if stored, isNew, err = putFile(ctx, tx, f, u); err != nil {
			return err
		}
		return tx.AnnounceEdit("file uploaded", map[string]any{"name": f.Name, "type": f.Type, "size": u.Size, "hash": u.Hash})
	})
	return stored, isNew, err
}

// putFile stages a file if the change's preconditions hold.
func putFile(ctx context.Context, tx kernel.Tx, f model.FileChange, u storage.Upload) (stored storage.File, isNew bool, err error) {
	old, exists, err := tx.File(ctx, f.Name)
	if err != nil {
		return stored, false, err
	}
	if exists && f.IfAbsent {
		return stored, false, errs.New(errs.Precondition, "", "The file %q already exists.", f.Name)
	}
	if err := checkMatch("file", f.Name, f.IfMatch, old.Hash, exists); err != nil {
		return stored, false, err
	}
	stored, err = tx.PutFile(ctx, f.Name, f.Type, u)
	return stored, !exists, err
}

func checkIncarnation(tx kernel.Tx, object id.Object, incarnation uint64) error {
	if tx.Incarnation() != incarnation {
		return errs.New(errs.Conflict, "",
			"The object %q was deleted and re-created during the upload, so nothing was changed. Upload the file again.", object)
	}
	return nil
}

// DeleteFile deletes a file. It returns errs.NotFound if the file does not exist.
func (e Editor) DeleteFile(ctx context.Context, f model.FileChange) error {
	return e.edit(ctx, f.Object, f.RequestID, nil, func(ctx context.Context, tx kernel.Tx) error {
		old, exists, err := tx.File(ctx, f.Name)
		if err != nil {
			return err
		}
		if !exists {
			return kernel.NoSuchFile(f.Name)
		}
		if err := checkMatch("file", f.Name, f.IfMatch, old.Hash, true); err != nil {
			return err
		}
		if err := tx.DeleteFile(ctx, f.Name); err != nil {
			return err
		}
		return tx.AnnounceEdit("file deleted", map[string]any{"name": f.Name, "size": old.Size, "hash": old.Hash})
	})
}
