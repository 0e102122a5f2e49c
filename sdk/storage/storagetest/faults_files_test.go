//go:build soak

package storagetest

import (
	"bytes"
	"context"
	"errors"
	"io"
	"path"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// fileFaults lists stores that each have one bug in their file handling.
var fileFaults = []fault{
	{"files lose their last byte", "RoundTrip", func(s storage.Storage) storage.Storage { return cutFiles{s, 1 << 10} }},
	{"large files are truncated", "Large", func(s storage.Storage) storage.Storage { return cutFiles{s, 4 << 20} }},
	{"replaced files are stale", "Tombstones", func(s storage.Storage) storage.Storage { return &firstFile{Storage: s} }},
	{"file deletions are lost", "Tombstones", func(s storage.Storage) storage.Storage { return noDeletes{s} }},
	{"pages in the wrong order", "Lists", func(s storage.Storage) storage.Storage { return wrongFiles{s} }},
	{"unrequested tombstones", "Lists", func(s storage.Storage) storage.Storage { return allTombstones{s} }},
	{"offsets are ignored", "BadQueries", func(s storage.Storage) storage.Storage { return noOffset{s} }},
	{"DropUpload does nothing", "Uploads", func(s storage.Storage) storage.Storage { return noDrop{s} }},
	{"commits lose their files", "Uploads", func(s storage.Storage) storage.Storage { return noFiles{s} }},
	{"uploads lose their last byte", "Large", func(s storage.Storage) storage.Storage { return cutUploads{s} }},
	{"upload owner is ignored", "Uploads", func(s storage.Storage) storage.Storage { return anyUpload{s} }},
	{"used uploads stay readable", "Uploads", func(s storage.Storage) storage.Storage {
		return &oldUploads{Storage: s, data: map[string][]byte{}}
	}},
	{"reader error treated as EOF", "ReaderErrors", func(s storage.Storage) storage.Storage { return errorIsEnd{s} }},
	{"reader error loses its kind", "ReaderErrors", func(s storage.Storage) storage.Storage { return plainError{s} }},
	{"readers see later writes", "OpenReaders", func(s storage.Storage) storage.Storage { return &lateReads{s} }},
	{"readers leak a goroutine", "OpenReaders", func(s storage.Storage) storage.Storage { return leaks{s} }},
	{"names lose their folders", "RoundTrip", func(s storage.Storage) storage.Storage { return noFolders{s} }},
	{"invalid names accepted", "InvalidCommits", func(s storage.Storage) storage.Storage { return cleansNames{s} }},
	{"files outlive their incarnation", "Incarnations", func(s storage.Storage) storage.Storage {
		return &oldIncarnation{Storage: s, files: map[string]storage.File{}}
	}},
	{"files are partly committed", "Sequences", func(s storage.Storage) storage.Storage { return dropsBadFiles{s} }},
}

// fault describes a store with one bug, and names the check that must detect it.
type fault struct {
	fault, caughtBy string
	wrap            func(storage.Storage) storage.Storage
}

// firstFile always returns the content of the first file that was read.
type firstFile struct {
	storage.Storage
	first []byte
}

func (f *firstFile) ReadFile(ctx context.Context, o id.Object, name string, from int64) (storage.File, io.ReadCloser, error) {
	g, r, err := f.Storage.ReadFile(ctx, o, name, from)
	if err == nil && f.first != nil {
		return g, io.NopCloser(bytes.NewReader(f.first)), nil
	}
	if err == nil {
		f.first, _ = io.ReadAll(r)
		r = io.NopCloser(bytes.NewReader(f.first))
	}
	return g, r, err
}

type noDeletes struct{ storage.Storage }

func (f noDeletes) Commit(ctx context.Context, list []storage.Commit) []error {
	for i := range list {
		var kept []storage.FileChange
		for _, c := range list[i].Files {
			if !c.Deleted {
				kept = append(kept, c)
			}
		}
		list[i].Files = kept
	}
	return f.Storage.Commit(ctx, list)
}

type wrongFiles struct{ storage.Storage }

func (f wrongFiles) Files(ctx context.Context, q storage.FilesQuery) ([]storage.File, error) {
	l, err := f.Storage.Files(ctx, q)
	if n := len(l); n > 2 {
		l[0], l[1] = l[1], l[0]
	}
	return l, err
}

type allTombstones struct{ storage.Storage }

func (f allTombstones) Files(ctx context.Context, q storage.FilesQuery) ([]storage.File, error) {
	q.Tombstones = true
	return f.Storage.Files(ctx, q)
}

type noOffset struct{ storage.Storage }

func (f noOffset) ReadFile(ctx context.Context, o id.Object, name string, _ int64) (storage.File, io.ReadCloser, error) {
	return f.Storage.ReadFile(ctx, o, name, 0)
}

type noDrop struct{ storage.Storage }

func (noDrop) DropUpload(context.Context, id.Object, string) error { return nil }

type noFiles struct{ storage.Storage }

func (f noFiles) Commit(ctx context.Context, list []storage.Commit) []error {
	for i := range list {
		list[i].Files = nil
	}
	return f.Storage.Commit(ctx, list)
}

type errorIsEnd struct{ storage.Storage }

func (f errorIsEnd) WriteFile(ctx context.Context, o id.Object, r io.Reader) (storage.Upload, error) {
	b, _ := io.ReadAll(r)
	return f.Storage.WriteFile(ctx, o, bytes.NewReader(b))
}

type plainError struct{ storage.Storage }

func (f plainError) WriteFile(ctx context.Context, o id.Object, r io.Reader) (storage.Upload, error) {
	u, err := f.Storage.WriteFile(ctx, o, r)
	if err != nil {
		err = errors.New(err.Error())
	}
	return u, err
}

// lateReads reopens the file on every Read after the first.
type lateReads struct{ storage.Storage }

func (f *lateReads) ReadFile(ctx context.Context, o id.Object, name string, from int64) (storage.File, io.ReadCloser, error) {
	g, r, err := f.Storage.ReadFile(ctx, o, name, from)
	if err != nil {
		return g, nil, err
	}
	return g, &lateReader{f: f, ctx: ctx, o: o, name: name, ReadCloser: r}, nil
}

type lateReader struct {
	io.ReadCloser
	f    *lateReads
	ctx  context.Context
	o    id.Object
	name string
	at   int64
}

func (r *lateReader) Read(b []byte) (int, error) {
	if r.at > 0 {
		_, now, err := r.f.Storage.ReadFile(r.ctx, r.o, r.name, r.at)
		if err != nil {
			return 0, err
		}
		r.ReadCloser = now
	}
	n, err := r.ReadCloser.Read(b)
	r.at += int64(n)
	return n, err
}

type leaks struct{ storage.Storage }

func (f leaks) ReadFile(ctx context.Context, o id.Object, name string, from int64) (storage.File, io.ReadCloser, error) {
	go func() { <-ctx.Done() }()
	return f.Storage.ReadFile(ctx, o, name, from)
}

// noFolders reduces a file name to its last path element.
type noFolders struct{ storage.Storage }

func (f noFolders) ReadFile(ctx context.Context, o id.Object, name string, from int64) (storage.File, io.ReadCloser, error) {
	return f.Storage.ReadFile(ctx, o, path.Base(name), from)
}

// cleansNames replaces invalid file names instead of rejecting them.
type cleansNames struct{ storage.Storage }

func (f cleansNames) Commit(ctx context.Context, list []storage.Commit) []error {
	for i := range list {
		for k := range list[i].Files {
			if storage.CheckFileName(list[i].Files[k].Name) != nil {
				list[i].Files[k].Name = "cleaned"
			}
		}
	}
	return f.Storage.Commit(ctx, list)
}

// oldIncarnation lists every file that it has ever seen.
type oldIncarnation struct {
	storage.Storage
	files map[string]storage.File
}

func (f *oldIncarnation) Commit(ctx context.Context, list []storage.Commit) []error {
	for i := range list {
		for _, c := range list[i].Files {
			f.files[c.Name] = c.File
		}
	}
	return f.Storage.Commit(ctx, list)
}

func (f *oldIncarnation) Files(ctx context.Context, q storage.FilesQuery) ([]storage.File, error) {
	var list []storage.File
	for _, g := range f.files {
		list = append(list, g)
	}
	_, err := f.Storage.Files(ctx, q)
	return list, err
}

// dropsBadFiles retries a rejected commit with only the commit's first file.
type dropsBadFiles struct{ storage.Storage }

func (f dropsBadFiles) Commit(ctx context.Context, list []storage.Commit) []error {
	r := f.Storage.Commit(ctx, list)
	for i, err := range r {
		if errs.Is(err, errs.Invalid) && len(list[i].Files) > 1 {
			list[i].Files = list[i].Files[:1]
			r[i] = f.Storage.Commit(ctx, list[i:i+1])[0]
		}
	}
	return r
}
