package kv

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"strconv"
	"time"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// upload is bytes that WriteFile has staged. Their space is pinned, and garbage: what no commit has
// named is gone when the store ends. None is taken out of Store.uploads but with Store.write held, so
// that a Commit can rely on them.
type upload struct {
	storage.Upload
	object  id.Object
	space   uint64
	release func()
	since   time.Time
}

func (u *upload) expired(now time.Time) bool { return now.Sub(u.since) >= storage.UploadTTL }

// upload gives an upload that is there.
func (s *Store) upload(name string) (upload, bool) {
	v, ok := s.uploads.Load(name)
	one, _ := v.(upload)
	return one, ok
}

// checkUploads says why the uploads that a commit names cannot be used. Errors: errs.Invalid.
func (s *Store) checkUploads(c *storage.Commit, used map[string]bool, now time.Time) error {
	for i := range c.Files {
		f := &c.Files[i]
		if f.Deleted {
			continue
		}
		one, ok := s.upload(f.Upload)
		for _, other := range c.Files[:i] {
			ok = ok && other.Upload != f.Upload
		}
		if !ok || used[f.Upload] || one.object != c.Object || one.expired(now) || one.Size != f.Size || one.Hash != f.Hash {
			return errs.New(errs.Invalid, "no_upload", "There is no upload %q of object %q with the size and the hash of file %q.", f.Upload, c.Object, f.Name)
		}
	}
	return nil
}

// forgetUpload takes an upload out that a commit has used, or that nobody will use.
func (s *Store) forgetUpload(name string) {
	if one, ok := s.upload(name); ok {
		s.uploads.Delete(name)
		one.release()
	}
}

// expire takes out the uploads that are too old.
func (s *Store) expire() {
	s.write.Lock()
	defer s.write.Unlock()
	s.uploads.Range(func(_, v any) bool {
		if one, ok := v.(upload); ok && one.expired(time.Now()) {
			s.forgetUpload(one.ID)
		}
		return true
	})
}

// WriteFile implements storage.Storage.
func (s *Store) WriteFile(ctx context.Context, object id.Object, r io.Reader) (storage.Upload, error) {
	if _, err := id.ParseObject(string(object)); err != nil {
		return storage.Upload{}, err
	}
	if err := s.serves(); err != nil { // before a byte is read
		return storage.Upload{}, err
	}
	t := &pieces{s: s, ctx: ctx, op: "storage.WriteFile"}
	t.create()
	size, hash, err := t.bytes(t.space, r)
	if err == nil {
		err = t.flush()
	}
	if err != nil {
		t.giveUp()
		return storage.Upload{}, err
	}
	u := storage.Upload{ID: strconv.FormatUint(s.boot, 10) + "-" + strconv.FormatUint(t.space, 10), Size: size, Hash: hash}
	s.uploads.Store(u.ID, upload{Upload: u, object: object, space: t.space, release: t.release, since: time.Now()})
	return u, nil
}

// DropUpload implements storage.Storage.
func (s *Store) DropUpload(_ context.Context, object id.Object, name string) error {
	if err := s.enter(); err != nil {
		return err
	}
	defer s.leave()
	s.write.Lock()
	defer s.write.Unlock()
	if one, ok := s.upload(name); ok && one.object == object {
		s.forgetUpload(name)
		s.sweeper.wake()
	}
	return nil
}

// ReadUpload implements storage.Storage.
func (s *Store) ReadUpload(ctx context.Context, object id.Object, name string) (storage.Upload, io.ReadCloser, error) {
	var one upload
	release, err := s.find(func(Reader) ([]uint64, error) { // its space is there as long as it is
		var ok bool
		if one, ok = s.upload(name); !ok || one.object != object || one.expired(time.Now()) {
			return nil, errs.New(errs.NotFound, "no_upload", "There is no upload %q of object %q.", name, object)
		}
		return []uint64{one.space}, nil
	})
	if err != nil {
		return storage.Upload{}, nil, err
	}
	return one.Upload, s.read(ctx, content{object: object, space: one.space, size: one.Size, want: one.Hash, release: release}), nil
}

// pieces writes what is too large for one transaction into spaces that nobody
// finds yet, a few rows in each.
type pieces struct {
	s   *Store
	ctx context.Context
	op  string

	space   uint64 // of all of it: pinned, and garbage until a transaction says otherwise
	release func()
	rows    []row
	size    int
}

type row struct{ key, value []byte }

// create makes the space.
func (p *pieces) create() {
	p.space = p.s.reserve()
	p.release = p.s.pin(p.space)
	p.rows = []row{{garbageKey(p.space), []byte("1")}}
}

// reserve gives the number of a new space. It is durable with the first row of it.
func (s *Store) reserve() uint64 {
	s.write.Lock()
	defer s.write.Unlock()
	s.meta[metaNext]++
	return s.meta[metaNext]
}

// put adds a row.
func (p *pieces) put(key, value []byte) error {
	p.rows = append(p.rows, row{key, value})
	p.size += len(key) + len(value)
	if p.size < p.s.limits.piece && len(p.rows) < p.s.limits.pieceRows {
		return nil
	}
	return p.flush()
}

// flush writes the rows that there are, durably.
func (p *pieces) flush() error {
	if err := p.ctx.Err(); err != nil {
		return errs.Wrap(errs.Unavailable, p.op, err, "The data was given up before its end.")
	}
	err := p.s.update(func(w Writer) error {
		for _, r := range p.rows {
			if err := w.Put(r.key, r.value); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	clear(p.rows)
	p.rows, p.size = p.rows[:0], 0
	return nil
}

// giveUp leaves what was written to the sweeper.
func (p *pieces) giveUp() {
	p.release()
	p.s.sweeper.wake()
}

// bytes writes the bytes that r gives into a space, and says how many there were.
func (p *pieces) bytes(space uint64, r io.Reader) (size int64, hash string, err error) {
	sum := sha256.New()
	for n := uint64(0); ; n++ {
		b := make([]byte, p.s.limits.chunk)
		got, end, err := storage.ReadChunk(r, b)
		if err != nil {
			return 0, "", err
		}
		if got > 0 {
			_, _ = sum.Write(b[:got]) // a hash takes every byte
			size += int64(got)
			if err := p.put(chunkKey(space, n), b[:got]); err != nil {
				return 0, "", err
			}
		}
		if end {
			return size, hex.EncodeToString(sum.Sum(nil)), nil
		}
	}
}
