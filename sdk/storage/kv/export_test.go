package kv

import (
	"encoding/binary"
	"fmt"
	"math"
	"time"

	"github.com/dbbasic/station/sdk/id"
)

// Small makes pages, transactions and chunks small, so that little data has many.
func (s *Store) Small() {
	s.limits = limits{rows: 20, bytes: 4 << 10, time: time.Minute, piece: 1000, pieceRows: 5, chunk: 300}
}

// Sweep takes away what is garbage and not in use, as the sweeper does.
func (s *Store) Sweep() { s.sweep() }

// Pause has only Sweep take something away, until goOn is called.
func (s *Store) Pause() (goOn func()) {
	s.sweeper.running.Lock()
	return s.sweeper.running.Unlock
}

// StateKey, EntryKey and ChunkKey give keys of rows of an object's present incarnation.
func StateKey(r Reader, o id.Object, name string) []byte {
	return rowKey(must(r, o).space, stateRow, name)
}

func EntryKey(r Reader, o id.Object, n uint64) []byte {
	return numberKey(must(r, o).space, entryRow, n)
}

func SourceKey(r Reader, o id.Object, n uint64) []byte {
	return numberKey(must(r, o).space, sourceRow, n)
}

func ChunkKey(r Reader, o id.Object, name string, n uint64) []byte {
	f, err := readFile(r, o, must(r, o).space, name)
	if err != nil || f == nil {
		panic(fmt.Sprint("no file ", name, err))
	}
	return chunkKey(f.bytes, n)
}

func must(r Reader, o id.Object) *record {
	rec, err := readRecord(r, o)
	if err != nil || rec == nil {
		panic(fmt.Sprint("no object ", o, err))
	}
	return rec
}

// Lost names the spaces that have rows and belong to nothing: neither an object's,
// nor a file's, nor garbage. Garbage counts the garbage spaces.
func Lost(db DB) (lost []uint64, garbage int, err error) {
	err = db.View(func(r Reader) error {
		known, found := map[uint64]bool{}, map[uint64]bool{}
		if err := r.Range([]byte{garbageTable}, after([]byte{garbageTable}), false, func(k, _ []byte) bool {
			known[binary.BigEndian.Uint64(k[1:])] = true
			garbage++
			return true
		}); err != nil {
			return err
		}
		var incarnations []uint64
		if err := r.Range([]byte{objectTable}, after([]byte{objectTable}), false, func(_, v []byte) bool {
			rec, _ := parseRecord(v)
			incarnations = append(incarnations, rec.space)
			return true
		}); err != nil {
			return err
		}
		incarnations = append(incarnations, keysOf(known)...) // what is garbage names its files, too
		for _, space := range incarnations {
			known[space] = true
			from := rowKey(space, fileRow, "")
			if err := r.Range(from, after(from), false, func(_, v []byte) bool {
				f, _ := parseFile(v)
				known[f.bytes] = true
				return true
			}); err != nil {
				return err
			}
		}
		if err := r.Range([]byte{spaceTable}, after([]byte{spaceTable}), false, func(k, _ []byte) bool {
			found[binary.BigEndian.Uint64(k[1:])] = true
			return true
		}); err != nil {
			return err
		}
		for space := range found {
			if !known[space] {
				lost = append(lost, space)
			}
		}
		return nil
	})
	return lost, garbage, err
}

// Tombstones is how many rows say that a key or a file of an object was deleted.
func Tombstones(db DB, o id.Object) (n int, err error) {
	err = db.View(func(r Reader) error {
		for _, row := range []byte{stateRow, fileRow} {
			from := rowKey(must(r, o).space, row, "")
			if err := r.Range(from, after(from), false, func(k, v []byte) bool {
				if isForgotten(k, v, math.MaxUint64) {
					n++
				}
				return true
			}); err != nil {
				return err
			}
		}
		return nil
	})
	return n, err
}

func keysOf(m map[uint64]bool) (list []uint64) {
	for k := range m {
		list = append(list, k)
	}
	return list
}

// Garbage gives the garbage spaces as the sweeper sees them, and Free whether it takes one away.
func (s *Store) Garbage() ([]uint64, error)      { return s.listGarbage(0) }
func (s *Store) Free(space uint64) (bool, error) { return s.free(space) }
