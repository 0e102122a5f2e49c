package api

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// putFolder serves PUT /api/objects/{id}/files?prefix=FOLDER/. The body is a tar archive, whose files are streamed to
// storage.
func (x fileHandler) putFolder(ctx context.Context, object id.Object, p args) (*apitypes.FolderStored, error) {
	if err := x.req.tarBody(); err != nil {
		return nil, err
	}
	if err := x.req.refuseConditions("If-Match"); err != nil {
		return nil, err
	}
	f := model.FolderChange{Object: object, Folder: p["prefix"], RequestID: x.req.id}
	var err error
	f.IfAbsent, err = x.req.ifAbsent()
	if err != nil {
		return nil, err
	}
	t, err := x.openFolderTar()
	if err != nil {
		return nil, err
	}
	stored, deleted, err := x.storeFolder(ctx, f, t.next)
	if err = cmp.Or(t.body.err, err); err != nil { // prefer the read error, which explains why the archive is malformed
		return nil, err
	}
	message := fmt.Sprintf("Uploaded the folder; files stored: %d, old files deleted: %d", stored, deleted)
	if t.skipped > 0 {
		message += fmt.Sprintf(", hidden files skipped: %d (such as %q)", t.skipped, t.firstSkipped)
	}
	return &apitypes.FolderStored{
		ObjectConfirmation: confirmObject(object, message),
		Prefix:             f.Folder,
		Stored:             stored,
		Deleted:            deleted,
		Skipped:            t.skipped,
	}, nil
}

// tarOverhead is the number of extra bytes allowed in a folder's archive for headers, padding and skipped files.
const tarOverhead = 64 << 20

// folderTar reads a folder from a tar archive. Unlike package tar, it treats a truncated archive as an error even if the archive
// is cut off between two files.
type folderTar struct {
	*tar.Reader
	body *body

	skipped      int // number of hidden files
	firstSkipped string
}

// openFolderTar acquires an upload slot and returns a reader for the request body.
func (x fileHandler) openFolderTar() (*folderTar, error) {
	if err := x.req.acquire(uploadSlots, 1); err != nil {
		return nil, err
	}
	x.req.r.Body = http.MaxBytesReader(x.req.w, x.req.r.Body, x.req.limits.Files+tarOverhead)
	t := &folderTar{body: x.req.body()}
	t.Reader = tar.NewReader(io.MultiReader(t.body, unexpectedEOF{}))
	return t, nil
}

// next advances to the next file. After the last file, it drains the body and returns io.EOF.
func (t *folderTar) next() (name string, r io.Reader, err error) {
	for {
		h, err := t.Next()
		switch {
		case err == io.EOF: //nolint:errorlint // only an unwrapped io.EOF marks the end
			if _, err := io.Copy(io.Discard, t.body); err != nil {
				return "", nil, err
			}
			return "", nil, io.EOF
		case err != nil:
			return "", nil, badTar(err)
		case h.Typeflag != tar.TypeDir && storage.IsHiddenFile(h.Name):
			t.skipped++
			t.firstSkipped = cmp.Or(t.firstSkipped, clip(strings.TrimPrefix(h.Name, "./")))
		case h.Typeflag == tar.TypeReg:
			return strings.TrimPrefix(h.Name, "./"), t, nil
		case h.Typeflag != tar.TypeDir && h.Typeflag != tar.TypeXGlobalHeader: // git writes a global header
			return "", nil, errs.New(errs.Invalid, "bad_archive",
				"The archive entry %q is not a regular file. If it is a symbolic link, run tar with -h.", clip(h.Name))
		}
	}
}

// Read implements io.Reader for the current file.
func (t *folderTar) Read(b []byte) (int, error) {
	n, err := t.Reader.Read(b)
	if err != nil && err != io.EOF { //nolint:errorlint // as above
		err = badTar(err)
	}
	return n, err
}

func badTar(err error) error {
	message := "The archive is truncated. Nothing was changed."
	if errors.Is(err, tar.ErrHeader) {
		message = `The request body is not a tar archive. Create one with "tar c -C FOLDER .".`
	}
	return &errs.Error{Kind: errs.Invalid, Code: "bad_archive", Op: "api.putFolder", Err: err, Message: message}
}
