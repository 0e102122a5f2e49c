package kv

import (
	"cmp"
	"context"
	"encoding/binary"
	"maps"
	"slices"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/text"
)

// This file maintains the rows that are derived from the object records. See "Indexes" in DESIGN.md.

// duePrefix is the number of bytes before the object ID in a dueKey.
const duePrefix = 1 + 8

func dueKey(due uint64, o id.Object) []byte {
	return append(binary.BigEndian.AppendUint64([]byte{dueTable}, due), o...)
}

// counter identifies a row that counts instances. A shared database has one for each shard, so that no two stations write the same row.
type counter struct {
	script id.Object
	shard  uint16
}

func (c counter) key() []byte {
	return binary.BigEndian.AppendUint16(key(countTable, string(c.script)+":"), c.shard)
}

// putRecord stores an object's record, or deletes it if the object has no commits. It also moves the object in the due index.
func putRecord(w Writer, o id.Object, storedDue uint64, rec *record) (err error) {
	if storedDue != rec.Due && storedDue != 0 {
		err = w.Delete(dueKey(storedDue, o))
	}
	if storedDue != rec.Due && rec.Due != 0 {
		err = cmp.Or(err, w.Put(dueKey(rec.Due, o), []byte("1")))
	}
	if rec.Sequence == 0 {
		return cmp.Or(err, w.Delete(objectKey(o)))
	}
	return cmp.Or(err, w.Put(objectKey(o), rec.encode()))
}

// Due implements storage.Storage.
func (s *Store) Due(_ context.Context, q storage.DueQuery) (list []storage.ObjectInfo, err error) {
	err = s.view(func(r Reader) error {
		if err := storage.CheckLimit(q.Limit); err != nil {
			return err
		}
		var names []id.Object
		from := append(dueKey(q.AfterDue, q.After[:min(len(q.After), id.MaxLength)]), 0)
		err := r.Range(from, after(dueKey(q.Until, "")), false, func(k, _ []byte) bool {
			names = append(names, id.Object(k[duePrefix:]))
			return len(names) < q.Limit
		})
		if err != nil {
			return err
		}
		list, err = readInfos(r, names)
		return err
	})
	return list, err
}

// readInfos returns the summaries of objects that must exist.
func readInfos(r Reader, names []id.Object) (list []storage.ObjectInfo, err error) {
	if err := prefetch(r, len(names), func(i int) []byte { return objectKey(names[i]) }); err != nil {
		return nil, err
	}
	for _, name := range names {
		rec, err := readRecord(r, name)
		if err != nil {
			return nil, err
		}
		if rec == nil {
			return nil, corrupt(name, "its record is missing")
		}
		list = append(list, rec.info(name))
	}
	return list, nil
}

// Instances implements storage.Storage.
func (s *Store) Instances(_ context.Context, script id.Object) (n int64, err error) {
	err = s.view(func(r Reader) error {
		if len(script) > id.MaxLength {
			return nil
		}
		var damage error
		err := r.Range(counter{script, 0}.key(), counter{script, storage.ShardCount}.key(), false, func(_, row []byte) bool {
			var some int64
			some, damage = parseCount(script, row)
			n += some
			return damage == nil
		})
		return cmp.Or(err, damage)
	})
	if errs.Is(err, errs.Corrupt) {
		s.o.Log.Warn("a script's instance count is damaged; counting its instances again", "object", script)
		return s.recount(script)
	}
	return n, err
}

// recount counts the records of a script's instances, and rebuilds the rows that this store owns. Commits wait in the meantime.
func (s *Store) recount(script id.Object) (n int64, err error) {
	err = s.update(func(w Writer) error {
		found, from := counts{}, objectKey(script+":")
		err := scan(w, script, from, after(from), false, parseRecord, func(k []byte, rec record) bool {
			s.count(found, id.Object(k[1:]), &storage.ObjectInfo{}, &rec.ObjectInfo)
			return true
		})
		for shard := 0; shard < storage.ShardCount && err == nil; shard++ {
			at := counter{script, uint16(shard)}
			n += found[at]
			if !s.o.Info.Shared || s.shards.Load().Has(shard) {
				err = putCount(w, at, found[at])
			}
		}
		return err
	})
	return n, err
}

func readCount(r Reader, at counter) (int64, error) {
	row, err := r.Get(at.key())
	if err != nil || row == nil {
		return 0, err
	}
	return parseCount(at.script, row)
}

func parseCount(script id.Object, row []byte) (int64, error) {
	n, ok := parse(row, 1, func(cols [][]byte) (uint64, bool) { return text.ParseNumber(cols[0]) })
	if !ok {
		return 0, corrupt(script, "its instance count is unreadable")
	}
	return int64(n), nil
}

// counts holds a transaction's changes to each script's number of instances. It has no zero values.
type counts map[counter]int64

// count adds a change of an object's record to c.
func (s *Store) count(c counts, o id.Object, from, to *storage.ObjectInfo) {
	exists := to.Sequence > 0 && !to.Absent
	existed := from.Sequence > 0 && !from.Absent
	if exists == existed || !o.IsInstance() {
		return
	}
	at := counter{script: o.Script()}
	if s.o.Info.Shared {
		at.shard = uint16(storage.ShardOf(o))
	}
	if exists {
		c[at]++
	} else {
		c[at]--
	}
	if c[at] == 0 {
		delete(c, at)
	}
}

// save adds the changes to the stored counts.
func (c counts) save(w Writer) error {
	counters := slices.Collect(maps.Keys(c))
	if err := prefetch(w, len(counters), func(i int) []byte { return counters[i].key() }); err != nil {
		return err
	}
	for _, at := range counters {
		n, err := readCount(w, at)
		if errs.Is(err, errs.Corrupt) {
			continue // Instances repairs the row; failing here would reject the commits of other objects
		}
		if err == nil {
			err = putCount(w, at, n+c[at])
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func putCount(w Writer, at counter, n int64) error {
	if n <= 0 {
		return w.Delete(at.key())
	}
	return w.Put(at.key(), sealed(text.AppendNumber(nil, uint64(n))))
}
