package kv

import (
	"bytes"
	"context"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Objects implements storage.Storage.
func (s *Store) Objects(_ context.Context, q storage.ObjectsQuery) (list []storage.ObjectInfo, err error) {
	err = s.view(func(r Reader) error {
		if err := storage.CheckLimit(q.Limit); err != nil {
			return err
		}
		if len(q.Prefix) > id.MaxLength {
			return nil
		}
		from := objectKey(id.Object(q.Prefix))
		to := after(from)
		if q.After != "" && string(q.After) >= q.Prefix {
			from = append(objectKey(q.After[:min(len(q.After), id.MaxLength)]), 0)
		}
		return scan(r, "", from, to, false, parseRecord, func(k []byte, rec record) bool {
			list = append(list, rec.info(id.Object(k[1:])))
			return len(list) < q.Limit
		})
	})
	return list, err
}

// Sizes implements storage.Storage. It counts the bytes in the rows and ignores the database's own overhead.
func (s *Store) Sizes(ctx context.Context, objects []id.Object) ([]int64, error) {
	sizes := make([]int64, len(objects))
	if len(objects) > storage.MaxPage {
		return nil, storage.CheckLimit(len(objects))
	}
	for i, o := range objects {
		err := s.view(func(r Reader) error {
			if err := ctx.Err(); err != nil {
				return err
			}
			rec, err := readRecord(r, o)
			if err == nil && rec != nil {
				sizes[i], err = s.size(r, rec)
			}
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return sizes, nil
}

// size adds up the sizes of an object's rows. It takes the log's size from the object's record instead of reading the log.
func (s *Store) size(r Reader, rec *record) (size int64, err error) {
	for _, row := range []byte{stateRow, versionRow, sourceRow, fileRow} {
		from := rowKey(rec.space, row, "")
		err := r.Range(from, after(from), false, func(k, v []byte) bool {
			size += int64(len(k) + len(v))
			if f, ok := parseFile(v); ok && row == fileRow {
				size += f.Size
			}
			return true
		})
		if err != nil {
			return 0, err
		}
	}
	return size + int64(rec.logSize), nil
}

// Load implements storage.Storage.
func (s *Store) Load(_ context.Context, object id.Object) (o storage.Object, err error) {
	err = s.view(func(r Reader) error {
		o = storage.Object{ObjectInfo: storage.ObjectInfo{Object: object}, Boot: s.boot}
		rec, err := readRecord(r, object)
		if rec == nil || err != nil {
			return err
		}
		o.ObjectInfo = rec.info(object)
		if rec.ownBoot == s.boot {
			o.Entries = rec.own
		}
		o.State, err = readState(r, object, rec)
		return err
	})
	return o, err
}

// readState returns all keys of an object, including unexpired tombstones.
func readState(r Reader, object id.Object, rec *record) (list []storage.StateChange, err error) {
	from := rowKey(rec.space, stateRow, "")
	err = scan(r, object, from, after(from), false, parseState, func(_ []byte, c storage.StateChange) bool {
		if !rec.forgot(c.Deleted, c.Stamp) {
			list = append(list, c)
		}
		return true
	})
	return list, err
}

// State implements storage.Storage.
func (s *Store) State(_ context.Context, q storage.StateQuery) (page storage.StatePage, err error) {
	err = s.view(func(r Reader) error {
		if err := storage.CheckLimit(q.Limit); err != nil {
			return err
		}
		rec, err := readRecord(r, q.Object)
		if rec == nil || err != nil || len(q.Prefix) > storage.MaxKey {
			return err
		}
		from, to := nameRange(rec.space, stateRow, q.Prefix, q.After, storage.MaxKey)
		scanned, size, last := 0, 0, ""
		return scan(r, q.Object, from, to, false, parseState, func(_ []byte, c storage.StateChange) bool {
			if scanned == s.limits.rows || !c.Deleted && (len(page.Items) == q.Limit || size >= s.limits.bytes) {
				page.Next = last // set only if another row follows
				return false
			}
			if !c.Deleted {
				page.Items = append(page.Items, c)
				size += len(c.Key) + len(c.Value)
			}
			scanned, last = scanned+1, c.Key
			return true
		})
	})
	return page, err
}

// Versions implements storage.Storage.
func (s *Store) Versions(_ context.Context, q storage.VersionsQuery) (list []storage.Version, err error) {
	err = s.view(func(r Reader) error {
		if err := storage.CheckLimit(q.Limit); err != nil {
			return err
		}
		rec, err := readRecord(r, q.Object)
		if rec == nil || err != nil {
			return err
		}
		list, err = readVersions(r, q.Object, rec.space, q.Before, q.Limit)
		return err
	})
	return list, err
}

// readVersions returns up to limit versions, newest first. If the before argument is nonzero, only versions with lower
// numbers are returned.
func readVersions(r Reader, object id.Object, space, before uint64, limit int) (list []storage.Version, err error) {
	from := rowKey(space, versionRow, "")
	to := after(from)
	if before > 0 {
		to = numberKey(space, versionRow, before)
	}
	err = scan(r, object, from, to, true, parseVersion, func(_ []byte, v storage.Version) bool {
		list = append(list, v)
		return len(list) < limit
	})
	return list, err
}

// Version implements storage.Storage.
func (s *Store) Version(_ context.Context, object id.Object, number uint64) (v storage.Version, err error) {
	err = s.view(func(r Reader) error {
		rec, err := readRecord(r, object)
		var list []storage.Version
		if err == nil && rec != nil {
			list, err = readVersions(r, object, rec.space, number+1, 1)
		}
		switch {
		case err != nil:
			return err
		case len(list) == 0 || list[0].Number != number:
			return errs.New(errs.NotFound, "", "Object %q has no version %d.", object, number)
		}
		v = list[0]
		v.Text, err = readSource(r, object, rec.space, &v)
		return err
	})
	return v, err
}

// readSource returns a version's source code, after verifying its hash.
func readSource(r Reader, object id.Object, space uint64, v *storage.Version) ([]byte, error) {
	row, err := r.Get(numberKey(space, sourceRow, v.Number))
	if err != nil {
		return nil, err
	}
	if storage.Hash(row) != v.Hash {
		return nil, errs.New(errs.Corrupt, "", "The source of version %d of object %q does not match its hash.", v.Number, object)
	}
	return bytes.Clone(row), nil
}

// Losses implements storage.Storage. There are none, because a read of damaged data fails with errs.Corrupt instead of skipping it.
func (s *Store) Losses(context.Context) ([]storage.Loss, error) { return nil, nil }

// AcceptLosses implements storage.Storage. Only a shared database can have a loss, which leaves the store without a lease.
func (s *Store) AcceptLosses(ctx context.Context, object id.Object) (n int, err error) {
	if !s.unleased.Load() {
		return 0, nil
	}
	err = s.withLeaser(func(db SharedDB) error {
		n, err = db.AcceptLosses(ctx, object)
		return err
	})
	return n, err
}
