package server

import (
	"cmp"
	"context"
	"io"
	"strings"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

// PutFolder makes files those of a folder of the object, all in one commit, as PutFile makes one. next gives each
// of them, with a name below the folder, then io.EOF; other errors of it are given back as they are. What else is in the
// folder stays for those who have a page of it open, and is deleted by a later PutFolder.
func (h *Host) PutFolder(ctx context.Context, f model.FolderChange, next func() (name string, r io.Reader, err error)) (stored, deleted int, err error) {
	if folder, ok := strings.CutSuffix(f.Folder, "/"); !ok || storage.CheckFileName(folder) != nil {
		return 0, 0, errs.New(errs.Invalid, "bad_file_name", "%q is no folder for files; write it like app/, with a slash at its end.", textutil.Clip(f.Folder, storage.MaxFileName))
	}
	life, err := h.dispatch.TakesFolder(ctx, f)
	if err != nil {
		return 0, 0, err
	}
	files, err := h.receiveFolder(ctx, f, next)
	if err == nil && len(files) == 0 {
		err = errs.New(errs.Invalid, "bad_archive", "No file came for the folder %q; nothing was changed.", f.Folder)
	}
	if err != nil {
		h.dispatch.DropFiles(f.Object, files)
		return 0, 0, err
	}
	deleted, err = h.dispatch.PutFolder(ctx, f, life, files)
	return len(files), deleted, err
}

// receiveFolder puts the bytes of files aside. It gives those that it has also beside an error.
func (h *Host) receiveFolder(ctx context.Context, f model.FolderChange, next func() (string, io.Reader, error)) (files []storage.FileChange, err error) {
	limits, size, names := &h.dispatch.Limits, int64(0), map[string]bool{}
	for {
		name, r, err := next()
		if err == io.EOF { //nolint:errorlint // one that is wrapped is no end
			return files, nil
		}
		if err != nil {
			return files, err
		}
		name = f.Folder + name
		if err := storage.CheckFileName(name); err != nil {
			return files, err
		}
		if names[name] {
			return files, errs.New(errs.Invalid, "bad_archive", "The file %q comes twice.", name)
		}
		if names[name] = true; len(names) > limits.FileCount {
			return files, errs.New(errs.TooLarge, "file_count_limit", "An object may have %d files.", limits.FileCount)
		}
		u, err := h.Receive(ctx, f.Object, r)
		if err != nil {
			return files, err
		}
		media := cmp.Or(storage.MediaType(name), "application/octet-stream")
		files = append(files, storage.FileChange{Upload: u.ID, File: storage.File{Name: name, Type: media, Size: u.Size, Hash: u.Hash}})
		if size += u.Size; size > limits.Files {
			return files, errs.New(errs.TooLarge, "files_limit", "The files of an object may have %d bytes together.", limits.Files)
		}
	}
}
