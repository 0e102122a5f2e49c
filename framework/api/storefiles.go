package api

import (
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"net/http"
	"strings"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// This file implements the operator's access to files, as a layer between the handlers and the kernel or storage.

// listFiles returns an object's files as of its last commit, and reports whether there are more. A limit of 0 means no limit.
func (x fileTransfer) listFiles(ctx context.Context, q storage.FilesQuery) (list []storage.File, more bool, err error) {
	if err := x.Sources.CheckInService(q.Object); err != nil {
		return nil, false, err
	}
	for limit := cmp.Or(q.Limit, math.MaxInt-1); ; {
		q.Limit = min(storage.MaxPage, limit+1-len(list)) // the extra file shows whether more follow
		page, err := x.files.Files(ctx, q)
		if err != nil {
			return nil, false, err
		}
		for _, f := range page {
			q.After = f.Name
			if model.IsKept(f.Name) {
				q.After = max(f.Name, model.KeptPrefix+"g") // skips all hashes
			} else {
				list = append(list, f)
			}
		}
		if len(list) > limit {
			return list[:limit], true, nil
		}
		if len(page) < q.Limit {
			return list, false, nil
		}
	}
}

// statFile returns a file's metadata.
func (x fileTransfer) statFile(ctx context.Context, object id.Object, name string) (storage.File, error) {
	err := x.Sources.CheckInService(object)
	if err == nil {
		err = storage.CheckFileName(name)
	}
	if err != nil {
		return storage.File{}, err
	}
	// An exact match sorts before all other names with the same prefix.
	list, err := x.files.Files(ctx, storage.FilesQuery{Object: object, Prefix: name, Limit: 1})
	switch {
	case err != nil:
		return storage.File{}, err
	case len(list) == 0 || list[0].Name != name || model.IsKept(name):
		return storage.File{}, kernel.NoSuchFile(name)
	}
	return list[0], nil
}

// openFile returns a file's contents, starting at an offset. It fails if the file no longer has the given hash. ctx does not need a
// deadline.
func (x fileTransfer) openFile(ctx context.Context, object id.Object, name, hash string, from int64) (io.ReadCloser, error) {
	if err := x.Sources.CheckInService(object); err != nil {
		return nil, err
	}
	f, r, err := x.files.ReadFile(ctx, object, name, from)
	if err == nil && f.Hash != hash {
		_ = r.Close() // nothing was read
		err = errs.New(errs.NotFound, "", "The contents of the file %q have changed.", name)
	}
	if errs.Is(err, errs.NotFound) {
		e := errs.New(errs.Unavailable, "file_changed", "The file %q was replaced or deleted during the request. Try again.", name)
		e.Op, e.Err = "api.ReadFile", err
		err = e
	}
	if err != nil {
		return nil, err
	}
	return r, nil
}

// storeFile stores the content of r as a file, in its own commit. It does not read r if the object would refuse the file.
// An error from r is returned unchanged. ctx does not need a deadline. If the error is errs.Unknown, the file might
// have been stored anyway.
func (x fileHandler) storeFile(ctx context.Context, f model.FileChange, r io.Reader) (stored storage.File, isNew bool, err error) {
	if err := storage.CheckFileName(f.Name); err != nil {
		return storage.File{}, false, err
	}
	if err := storage.CheckMediaType(f.Type); err != nil {
		return storage.File{}, false, err
	}
	incarnation, err := x.editor.CheckFile(ctx, f)
	if err != nil {
		return storage.File{}, false, err
	}
	u, err := x.stageFile(ctx, f.Object, r)
	if err != nil {
		return storage.File{}, false, err
	}
	return x.editor.PutFile(ctx, f, incarnation, u)
}

// removeFile deletes a file in its own commit.
func (x fileHandler) removeFile(ctx context.Context, d model.FileChange) error {
	if err := storage.CheckFileName(d.Name); err != nil {
		return err
	}
	return x.editor.DeleteFile(ctx, d)
}

// stageFile stores an upload for a later commit. The object does not have to exist yet. Errors include errs.TooLarge.
func (x fileTransfer) stageFile(ctx context.Context, object id.Object, r io.Reader) (storage.Upload, error) {
	u, err := x.files.WriteFile(ctx, object, http.MaxBytesReader(nil, io.NopCloser(r), x.req.limits.File))
	if _, large := errors.AsType[*http.MaxBytesError](err); large {
		err = errs.New(errs.TooLarge, "file_too_large",
			"The file exceeds the size limit of %s. Send a smaller file, or raise limits.file_size.", textutil.Size(x.req.limits.File))
	}
	return u, err
}

// storeFolder stores a folder's files in one commit. next returns each file with its name relative to the folder, then io.EOF.
// Any other error from next is returned unchanged. Old files are kept until a later upload, for clients that still have a page open.
func (x fileHandler) storeFolder(ctx context.Context, f model.FolderChange, next nextFile) (stored, deleted int, err error) {
	if folder, ok := strings.CutSuffix(f.Folder, "/"); !ok || storage.CheckFileName(folder) != nil {
		return 0, 0, errs.New(errs.Invalid, "bad_file_name", "%q is not a valid folder name. It must end with a slash, as in app/.",
			textutil.Clip(f.Folder, storage.MaxFileName))
	}
	incarnation, err := x.editor.CheckFolder(ctx, f)
	if err != nil {
		return 0, 0, err
	}
	files, err := x.stageFolder(ctx, f, next)
	if err == nil && len(files) == 0 {
		err = errs.New(errs.Invalid, "bad_archive", "The archive contains no files for the folder %q. Nothing was changed.", f.Folder)
	}
	if err != nil {
		x.editor.DiscardFiles(f.Object, files)
		return 0, 0, err
	}
	deleted, err = x.editor.PutFolder(ctx, f, incarnation, files)
	return len(files), deleted, err
}

// stageFolder stages a folder's files. On error, it also returns the files staged so far, which the caller must discard.
func (x fileHandler) stageFolder(ctx context.Context, f model.FolderChange, next nextFile) (files []storage.FileChange, err error) {
	limits, size, names := x.req.limits, int64(0), map[string]bool{}
	for {
		name, r, err := next()
		if err == io.EOF { //nolint:errorlint // only an unwrapped io.EOF marks the end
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
			return files, errs.New(errs.Invalid, "bad_archive", "The archive contains the file %q twice.", name)
		}
		names[name] = true
		if len(names) > limits.FileCount {
			return files, errs.New(errs.TooLarge, "file_count_limit",
				"The object %q would exceed its limit of %d files. Upload fewer files, or raise limits.file_count.",
				f.Object, limits.FileCount)
		}
		u, err := x.stageFile(ctx, f.Object, r)
		if err != nil {
			return files, err
		}
		media := cmp.Or(storage.MediaType(name), "application/octet-stream")
		files = append(files, storage.FileChange{Upload: u.ID, File: storage.File{Name: name, Type: media, Size: u.Size, Hash: u.Hash}})
		size += u.Size
		if size > limits.Files {
			return files, errs.New(errs.TooLarge, "files_limit",
				"The files of %q would exceed their limit of %s. Upload fewer files, or raise limits.total_file_size.",
				f.Object, textutil.Size(limits.Files))
		}
	}
}

// nextFile iterates over the files of an uploaded folder.
type nextFile func() (name string, r io.Reader, err error)
