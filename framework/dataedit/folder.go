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
	// pageLifetime is how long an open page is expected to keep requesting files of the build that it came from.
	pageLifetime = time.Hour
	// uploadSpread exceeds the difference between the times of files that were stored by one upload.
	uploadSpread = time.Minute
)

// CheckFolder is CheckFile for a folder.
func (e Editor) CheckFolder(ctx context.Context, f model.FolderChange) (incarnation uint64, err error) {
	err = e.Kernel.View(ctx, f.Object, func(ctx context.Context, tx kernel.Tx) error {
		incarnation = tx.Incarnation()
		_, err := currentFiles(ctx, tx, f)
		return err
	})
	return incarnation, err
}

// currentFiles returns the files that are in the folder now, if the condition of the change holds.
func currentFiles(ctx context.Context, tx kernel.Tx, f model.FolderChange) (current []storage.File, err error) {
	err = tx.EachFile(ctx, func(file storage.File) bool {
		if strings.HasPrefix(file.Name, f.Folder) {
			current = append(current, file)
		}
		return true
	})
	if f.IfAbsent && len(current) > 0 {
		return nil, errs.New(errs.Precondition, "", "There are files in %q already.", f.Folder)
	}
	return current, err
}

// PutFolder is PutFile for the files of a folder. It also deletes outdated files, and returns their number.
func (e Editor) PutFolder(
	ctx context.Context, f model.FolderChange, incarnation uint64, files []storage.FileChange,
) (deleted int, err error) {
	err = e.Kernel.UpdateWithUploads(ctx, f.Object, f.RequestID, uploadsOf(files), func(ctx context.Context, tx kernel.Tx) error {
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
		for _, file := range files {
			upload := storage.Upload{ID: file.Upload, Size: file.Size, Hash: file.Hash}
			if _, err := tx.PutFile(ctx, file.Name, file.Type, upload); err != nil {
				return err
			}
		}
		return tx.Audit("folder put", map[string]any{"name": f.Folder, "files": len(files), "deleted": deleted})
	})
	return deleted, err
}

// DiscardFiles removes the uploads of files that will not be passed to PutFolder.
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

// outdated returns the names of the current files that no page needs anymore. A page that was opened a moment ago still
// requests files of the build that was current then, however old that build is. So a file is outdated once its build has
// been replaced for pageLifetime. Hidden files are never part of a build and may hold secrets, so they are outdated at once.
func outdated(folder string, current []storage.File, files []storage.FileChange) (names []string) {
	uploaded := make(map[string]bool, len(files))
	for i := range files {
		uploaded[files[i].Name] = true
	}
	cutoff := time.Now().Add(-pageLifetime)
	var oldestNeeded time.Time // when the build that was current at cutoff was uploaded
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
