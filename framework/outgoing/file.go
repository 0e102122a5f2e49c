package outgoing

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"

	"github.com/dbbasic/station/sdk/errs"
)

// File refers to one version of an object's stored file. Requests and emails hold this reference instead of the content, so a
// job stays small. Sending fails if the file no longer has the same hash.
type File struct {
	Name string `json:"name"`
	Hash string `json:"hash"`
	Size int64  `json:"size"`
}

// FileSource opens one of the sending object's files and returns its current hash and content. It returns errs.NotFound if the file does
// not exist.
type FileSource func(ctx context.Context, name string) (hash string, content io.ReadCloser, err error)

// open returns the content of f. If the file has been changed or deleted, the error is of type refusal.
func (f *File) open(ctx context.Context, open FileSource) (io.ReadCloser, error) {
	hash, content, err := open(ctx, f.Name)
	switch {
	case errs.Is(err, errs.NotFound):
		return nil, refusal(fmt.Sprintf("the file %q was deleted before it could be sent; keep files until they have been sent", f.Name))
	case err != nil:
		return nil, fmt.Errorf("cannot read the file %q: %w", f.Name, err)
	case hash != f.Hash:
		_ = content.Close() // nothing was read
		return nil, refusal(fmt.Sprintf("the file %q was changed before it could be sent; give each version its own name", f.Name))
	}
	return content, nil
}

// Files returns the stored files that t refers to.
func (t Text) Files() (files []*File) {
	for _, p := range t {
		if p.File != nil {
			files = append(files, p.File)
		}
	}
	return files
}

// length returns the number of bytes in t, including its files but not its secrets.
func (t Text) length() (n int64) {
	for _, p := range t {
		n += int64(len(p.Bytes))
		if p.File != nil {
			n += p.File.Size
		}
	}
	return n
}

// checkFiles returns an error unless all files in t can be opened.
func (t Text) checkFiles(ctx context.Context, open FileSource) error {
	for _, f := range t.Files() {
		content, err := f.open(ctx, open)
		if err != nil {
			return err
		}
		_ = content.Close() // nothing was read
	}
	return nil
}

// ReadAll returns t with the content of its files filled in. Secrets appear by name, as in String.
func (t Text) ReadAll(ctx context.Context, open FileSource) (string, error) {
	var b strings.Builder
	b.Grow(int(t.length()))
	r := &textReader{ctx: ctx, open: open, rest: t}
	_, err := io.Copy(&b, r)
	return b.String(), errors.Join(err, r.Close())
}

// textReader streams a Text, with one file open at a time.
type textReader struct {
	ctx  context.Context
	open FileSource

	mu      sync.Mutex    // http.Transport may call Close during Read
	current io.ReadCloser // the piece being read, or nil
	rest    Text
	closed  bool
}

func (r *textReader) Read(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return 0, io.ErrClosedPipe
	}
	for {
		if r.current == nil {
			if err := r.openNext(); err != nil {
				return 0, err
			}
		}
		n, err := r.current.Read(p)
		if !errors.Is(err, io.EOF) {
			return n, err
		}
		err = r.current.Close()
		r.current = nil
		if n > 0 || err != nil {
			return n, err
		}
	}
}

// openNext sets r.current to the next piece. It returns io.EOF if there is none.
func (r *textReader) openNext() (err error) {
	switch {
	case len(r.rest) == 0:
		return io.EOF
	case r.rest[0].File == nil:
		r.current = io.NopCloser(strings.NewReader(r.rest[:1].String()))
	default:
		r.current, err = r.rest[0].File.open(r.ctx, r.open)
	}
	if err == nil {
		r.rest = r.rest[1:]
	}
	return err
}

func (r *textReader) Close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	current := r.current
	r.current, r.closed = nil, true
	if current == nil {
		return nil
	}
	return current.Close()
}
