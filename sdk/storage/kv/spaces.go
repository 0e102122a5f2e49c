package kv

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dbbasic/station/sdk/hlc"
)

// What has many rows, the incarnation of an object or the bytes of a file, has a space: a
// number that its keys begin with. One row says that a space is garbage, and so
// removes it at once; its own rows are taken away afterwards, piece by piece. A space
// that is being filled is garbage from its first row on, until the transaction that
// makes it something. So what a crash leaves behind is always named.

// spaces are those that somebody uses, whose rows stay even where they are garbage.
type spaces struct {
	// found is held for reading from the look that finds a space to its pin, and for
	// writing when the sweeper decides: one that is found is pinned in time.
	found  sync.RWMutex
	mu     sync.Mutex
	pins   map[uint64]int
	waited map[uint64]bool     // garbage spaces that the sweeper found pinned: uploads, most of all
	forget map[uint64]hlc.Time // those with tombstones that are forgotten up to a stamp
}

func newSpaces() spaces {
	return spaces{pins: map[uint64]int{}, waited: map[uint64]bool{}, forget: map[uint64]hlc.Time{}}
}

// pin keeps the rows of some spaces until release is called.
func (s *Store) pin(list ...uint64) (release func()) {
	s.spaces.mu.Lock()
	defer s.spaces.mu.Unlock()
	for _, space := range list {
		s.spaces.pins[space]++
	}
	return sync.OnceFunc(func() {
		s.spaces.mu.Lock()
		defer s.spaces.mu.Unlock()
		for _, space := range list {
			if s.spaces.pins[space]--; s.spaces.pins[space] > 0 {
				continue
			}
			delete(s.spaces.pins, space)
			if s.spaces.waited[space] {
				delete(s.spaces.waited, space)
				s.sweeper.wake()
			}
		}
	})
}

// free reports whether the rows of a space may go: nobody uses it, and it is garbage. Then nobody can
// find it any more, nor make it something. The order matters: an upload is pinned until the commit
// that makes it a file has been stored. That file may be replaced, and so garbage again, while it is read.
func (s *Store) free(space uint64) (free bool, err error) {
	s.spaces.found.Lock()
	defer s.spaces.found.Unlock()
	s.spaces.mu.Lock()
	used := s.spaces.pins[space] > 0
	if used {
		s.spaces.waited[space] = true
	}
	s.spaces.mu.Unlock()
	if used {
		return false, nil
	}
	err = s.view(func(r Reader) error {
		garbage, err := r.Get(garbageKey(space))
		free = garbage != nil
		return err
	})
	return free, err
}

// find is a view that pins the spaces it finds, until release is called.
func (s *Store) find(look func(r Reader) ([]uint64, error)) (release func(), err error) {
	s.spaces.found.RLock()
	defer s.spaces.found.RUnlock()
	var list []uint64
	if err = s.view(func(r Reader) (err error) {
		list, err = look(r)
		return err
	}); err != nil {
		return nil, err
	}
	return s.pin(list...), nil
}

// sweepEvery is how often the sweeper looks without being woken: for uploads that
// are too old, again at what failed, and whether a database takes changes again.
const sweepEvery = time.Minute

// sweeper runs a function each minute, and soon after it is woken.
type sweeper struct {
	running sync.Mutex // held while it runs
	timer   *time.Timer
	woken   atomic.Bool // a run is about to begin
	stopped atomic.Bool
}

func (w *sweeper) start(sweep func()) {
	w.running.Lock()
	defer w.running.Unlock()
	w.timer = time.AfterFunc(0, func() {
		w.running.Lock()
		defer w.running.Unlock()
		if w.stopped.Load() {
			return
		}
		w.timer.Reset(sweepEvery)
		w.woken.Store(false) // who wakes it from now on has it run again
		sweep()
	})
}

func (w *sweeper) wake() {
	if !w.woken.Swap(true) {
		w.timer.Reset(0)
	}
}

// stop ends it, and waits for the piece that is under way. A second stop does nothing.
func (w *sweeper) stop() {
	w.stopped.Store(true)
	w.running.Lock()
	defer w.running.Unlock()
	if w.timer != nil {
		w.timer.Stop()
	}
}

// sweep takes away what nobody needs any more. What is left is looked at again in a minute.
func (s *Store) sweep() {
	s.probe()
	s.expire()
	if err := errors.Join(s.sweepForgotten(), s.sweepGarbage()); err != nil && !s.dead.Load() {
		s.o.Log.Warn("what is not needed any more could not be taken out of the database", "error", err)
	}
}

// sweepGarbage takes away each garbage space that nobody uses.
func (s *Store) sweepGarbage() error {
	for last := uint64(0); !s.sweeper.stopped.Load(); {
		list, err := s.listGarbage(last)
		if err != nil || len(list) == 0 {
			return err
		}
		for _, last = range list {
			free, err := s.free(last)
			for done := !free; err == nil && !done && !s.sweeper.stopped.Load(); {
				done, err = s.sweepPiece(last)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// listGarbage returns the garbage spaces that follow last.
func (s *Store) listGarbage(last uint64) (list []uint64, err error) {
	err = s.view(func(r Reader) error {
		return r.Range(garbageKey(last+1), after([]byte{garbageTable}), false, func(k, _ []byte) bool {
			list = append(list, binary.BigEndian.Uint64(k[1:]))
			return len(list) < s.limits.pieceRows
		})
	})
	return list, err
}

// sweepPiece takes away rows of a space, and with the last of them that it is
// garbage. The bytes of its files are garbage with their rows.
func (s *Store) sweepPiece(space uint64) (done bool, err error) {
	var files []uint64
	err = s.update(func(w Writer) error {
		prefix := spaceKey(space)
		next, err := s.takeAway(w, prefix, after(prefix), func(k, v []byte) bool {
			if len(k) > rowPrefix && k[rowPrefix-1] == fileRow {
				if f, ok := parseFile(v); ok && f.bytes != 0 {
					files = append(files, f.bytes)
				}
			}
			return true
		})
		for _, f := range files {
			err = cmp.Or(err, w.Put(garbageKey(f), []byte("1")))
		}
		if done = next == nil; done {
			err = cmp.Or(err, w.Delete(garbageKey(space)))
		}
		return err
	})
	if len(files) > 0 {
		s.sweeper.wake() // for those that this round has passed
	}
	return done, err
}

// takeAway deletes those among some rows that are not needed, and gives where the next ones
// begin; nil behind the last.
func (s *Store) takeAway(w Writer, from, to []byte, gone func(k, v []byte) bool) (next []byte, err error) {
	var keys [][]byte
	rows, size := 0, 0
	err = w.Range(from, to, false, func(k, v []byte) bool {
		if gone(k, v) {
			keys = append(keys, bytes.Clone(k))
		}
		rows, size = rows+1, size+len(k)+len(v)
		if rows == s.limits.pieceRows || size >= 16*s.limits.piece {
			next = append(bytes.Clone(k), 0)
		}
		return next == nil
	})
	for _, k := range keys {
		err = cmp.Or(err, w.Delete(k))
	}
	return next, err
}

// forget has the sweeper take away the tombstones of an incarnation up to a stamp. Nothing gives them any
// more. Those that a process leaves behind stay until the object forgets the next ones.
func (s *Store) forget(space uint64, until hlc.Time) {
	s.spaces.mu.Lock()
	defer s.spaces.mu.Unlock()
	s.spaces.forget[space] = until
	s.sweeper.wake()
}

// sweepForgotten takes forgotten tombstones away, some rows at a time.
func (s *Store) sweepForgotten() (err error) {
	s.spaces.mu.Lock()
	list := s.spaces.forget
	s.spaces.forget = map[uint64]hlc.Time{}
	s.spaces.mu.Unlock()
	for space, until := range list {
		for _, row := range []byte{stateRow, fileRow} {
			from := rowKey(space, row, "")
			for to := after(from); from != nil && err == nil && !s.sweeper.stopped.Load(); {
				from, err = s.forgetPiece(from, to, until)
			}
		}
	}
	return err
}

func (s *Store) forgetPiece(from, to []byte, until hlc.Time) (next []byte, err error) {
	err = s.update(func(w Writer) (err error) {
		found := false
		next, err = s.takeAway(w, from, to, func(k, v []byte) bool {
			gone := isForgotten(k, v, until)
			found = found || gone
			return gone
		})
		if err == nil && !found {
			return errNothing
		}
		return err
	})
	if errors.Is(err, errNothing) {
		err = nil
	}
	return next, err
}

// isForgotten reports whether the row of a key or a file is a tombstone up to a stamp.
func isForgotten(k, v []byte, until hlc.Time) bool {
	if k[rowPrefix-1] == fileRow {
		f, ok := parseFile(v)
		return ok && f.Deleted && f.Stamp.Time <= until
	}
	c, ok := parseState(v)
	return ok && c.Deleted && c.Stamp.Time <= until
}
