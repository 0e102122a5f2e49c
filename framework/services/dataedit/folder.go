package dataedit

import (
	"context"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

const (
	// pageLifetime is how long an open page is expected to keep requesting files from the build that the page belongs to.
	pageLifetime = time.Hour
	// uploadSpread is an upper bound on how far apart the timestamps of files from a single upload can be.
	uploadSpread = time.Minute
)

// CheckFolder is like CheckFile, but for a folder.
func (e Editor) CheckFolder(ctx context.Context, f model.FolderChange) (incarnation uint64, err error) {
	err = e.Kernel.View(ctx, f.Object, func(ctx context.Context, tx kernel.Tx) error {
		incarnation = tx.Incarnation()
		_, err := currentFiles(ctx, tx, f)
		return err
	})
	return incarnation, err
}

// currentFiles returns the files that are in the folder now, provided that the change's precondition holds.
func currentFiles(ctx context.Context, tx kernel.Tx, f model.FolderChange) (current []storage.File, err error) {
	err = tx.EachFile(ctx, func(file storage.File) bool {
		if strings.HasPrefix(file.Name, f.Folder) {
			current = append(current, file)
		}
		return true
	})
	if f.IfAbsent && len(current) > 0 {
		return nil, errs.New(errs.Precondition, "", "The folder %q already contains files.", f.Folder)
	}
	return current, err
}

// PutFolder is like PutFile, but stores a whole folder. It also deletes outdated files and returns the number deleted.
func (e Editor) PutFolder(
	ctx context.Context, f model.FolderChange, incarnation uint64, files []storage.FileChange,
) (deleted int, err error) {
	err = e.edit(ctx, f.Object, f.RequestID, uploadsOf(files), func(ctx context.Context, tx kernel.Tx) error {
		if err := checkIncarnation(tx, f.Object, incarnation); err != nil {
			return err
		}
		current, err := currentFiles(ctx, tx, f)
		if err != nil {
			return err
		}
		for _, name := range outdated(f.Folder, current, files) {
			if err := tx.DeleteFile(ctx, name); err != nil {
				return err
			}
			deleted++
		}
		if err := putFiles(ctx, tx, files); err != nil {
			return err
		}
		return tx.AnnounceEdit("folder uploaded", map[string]any{"name": f.Folder, "files": len(files), "deleted": deleted})
	})
	return deleted, err
}

func putFiles(ctx context.Context, tx kernel.Tx, files []storage.FileChange) error {
	for _, file := range files {
		upload := storage.Upload{ID: file.Upload, Size: file.Size, Hash: file.Hash}
		if _, err := tx.PutFile(ctx, file.Name, file.Type, upload); err != nil {
			return err
		}
	}
	return nil
}

// DiscardFiles removes uploaded files that will not be passed to PutFolder or PutStatic.
func (e Editor) DiscardFiles(object id.Object, files []storage.FileChange) {
	e.Kernel.DiscardUploads(object, uploadsOf(files))
}

func uploadsOf(files []storage.FileChange) []string {
	uploads := make([]string, len(files))
	for i := range files {
		uploads[i] = files[i].Upload
	}
	return uploads
}

// outdated returns the names of the current files that no page needs anymore. A recently opened page still requests files from the
// build that was current when the page was opened, however old that build is. A file is therefore outdated once pageLifetime has
// passed since its build was replaced. Hidden files are never part of a build and may hold secrets, so they are outdated immediately.
func outdated(folder string, current []storage.File, files []storage.FileChange) (names []string) {
	uploaded := make(map[string]bool, len(files))
	for i := range files {
		uploaded[files[i].Name] = true
	}
	cutoff := time.Now().Add(-pageLifetime)
	var oldestNeeded time.Time // upload time of the build that was current at cutoff
	for _, f := range current {
		if f.Time.After(oldestNeeded) && f.Time.Before(cutoff) {
			oldestNeeded = f.Time
		}
	}
	for _, f := range current {
		hidden := storage.IsHiddenFile(strings.TrimPrefix(f.Name, folder))
		if !uploaded[f.Name] && (hidden || f.Time.Before(oldestNeeded.Add(-uploadSpread))) {
			names = append(names, f.Name)
		}
	}
	return names
}
