package kv

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"hash"
	"io"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Files implements storage.Storage.
func (s *Store) Files(_ context.Context, q storage.FilesQuery) (list []storage.File, err error) {
	err = s.view(func(r Reader) error {
		if err := storage.CheckLimit(q.Limit); err != nil {
			return err
		}
		rec, err := readRecord(r, q.Object)
		if rec == nil || err != nil || len(q.Prefix) > storage.MaxFileName {
			return err
		}
		from, to := nameRange(rec.space, fileRow, q.Prefix, q.After, storage.MaxFileName)
		return scan(r, q.Object, from, to, false, parseFile, func(_ []byte, f file) bool {
			if !f.Deleted || q.Tombstones && !rec.forgot(f.Deleted, f.Stamp) {
				list = append(list, f.File)
			}
			return len(list) < q.Limit
		})
	})
	return list, err
}

// nameRange returns the key range of the rows whose names start with prefix and are greater than last. No stored name is
// longer than maxLength.
func nameRange(space uint64, row byte, prefix, last string, maxLength int) (from, to []byte) {
	from = rowKey(space, row, prefix)
	to = after(from)
	if last == "" || last < prefix {
		return from, to
	}
	if len(last) > maxLength { // no valid name sorts between last and its truncation
		last = last[:maxLength]
	}
	return append(rowKey(space, row, last), 0), to
}

// ReadFile implements storage.Storage.
func (s *Store) ReadFile(ctx context.Context, object id.Object, name string, from int64) (storage.File, io.ReadCloser, error) {
	if err := storage.CheckFileName(name); err != nil {
		return storage.File{}, nil, err
	}
	var f *file
	release, err := s.find(func(r Reader) ([]uint64, error) {
		rec, err := readRecord(r, object)
		if err == nil && rec != nil {
			f, err = readFile(r, object, rec.space, name)
		}
		switch {
		case err != nil:
			return nil, err
		case f == nil || f.Deleted:
			return nil, errs.New(errs.NotFound, "", "Object %q has no file %q.", object, name)
		case from < 0 || from > f.Size:
			return nil, errs.New(errs.Invalid, "bad_offset", "Offset %d is outside the file %q.", from, name)
		}
		return []uint64{f.bytes}, nil
	})
	if err != nil {
		return storage.File{}, nil, err
	}
	return f.File, s.read(ctx, content{object: object, space: f.bytes, size: f.Size, want: f.Hash, at: from, release: release}), nil
}

// read returns a reader for c, whose space must already be pinned.
func (s *Store) read(ctx context.Context, c content) io.ReadCloser {
	c.s, c.ctx = s, ctx
	if c.at == 0 {
		c.hash = sha256.New()
	}
	c.stop = context.AfterFunc(ctx, c.release)
	return &c
}

// content reads file content from a space, using one transaction per row.
type content struct {
	s       *Store
	ctx     context.Context
	object  id.Object
	space   uint64
	size    int64
	at      int64 // offset of the first byte that follows c.rest
	rest    []byte
	want    string
	hash    hash.Hash // hash of the bytes read so far; nil unless reading started at offset 0
	release func()
	stop    func() bool
}

// Read implements io.Reader.
func (c *content) Read(b []byte) (int, error) {
	if len(c.rest) == 0 && len(b) > 0 {
		if err := c.next(); err != nil {
			return 0, err
		}
	}
	n := copy(b, c.rest)
	c.rest = c.rest[n:]
	return n, nil
}

// next loads the chunk that contains offset c.at. If the hash does not match, next returns an error instead of the last
// chunk.
func (c *content) next() error {
	if c.at == c.size {
		return io.EOF
	}
	var row []byte
	chunk := int64(c.s.limits.chunk)
	n := c.at / chunk
	err := c.s.view(func(r Reader) error {
		all, err := r.Get(chunkKey(c.space, uint64(n)))
		if err == nil && int64(len(all)) == min(chunk, c.size-n*chunk) {
			row = bytes.Clone(all[c.at-n*chunk:])
		}
		return err
	})
	if canceled := c.ctx.Err(); canceled != nil { // cancellation unpins the space, so the row may have been removed
		return errs.Wrap(errs.Unavailable, "storage.ReadFile", canceled, "A file read for object %q was canceled.", c.object)
	}
	if err != nil {
		return err
	}
	end := c.at + int64(len(row))
	if c.hash != nil {
		_, _ = c.hash.Write(row) // never fails
	}
	if row == nil || end == c.size && c.hash != nil && hex.EncodeToString(c.hash.Sum(nil)) != c.want {
		return errs.New(errs.Corrupt, "", "A file in object %q is corrupt: its content differs from what was stored.", c.object)
	}
	c.at, c.rest = end, row
	return nil
}

// Close implements io.Closer.
func (c *content) Close() error {
	c.stop()
	c.release()
	return nil
}
