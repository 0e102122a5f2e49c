package storagetsv

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"syscall"
	"time"

	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/storage/text"
)

// An object's state lies in up to three files of the same lines. The flusher
// appends to state.tsv; when that has grown it is merged into middle.tsv, and
// middle.tsv in turn into base.tsv. These two are sorted by the bytes of the
// keys, hold each key once, and are only ever replaced as a whole. A key's value
// is its last line in the newest file that has one.

// level is one of the files, oldest first.
type level int

const (
	base level = iota
	middle
	recent
	allLevels
)

func (l level) file() string {
	return [...]string{base: "base.tsv", middle: "middle.tsv", recent: "state.tsv"}[l]
}

func (o *object) levelPath(l level) string { return stateKind.dir(o.id) + "/" + l.file() }

// levelSizes say when a level is merged into the next older one.
type levelSizes struct {
	recent int64 // bytes of state.tsv
	middle int64 // bytes of middle.tsv, at the least
}

// middleOver is the size above which middle.tsv is merged into a base of the
// given size. A byte that is set is written about middle/2/recent times into
// middle.tsv and base/middle times into base.tsv: the sum is least at the root.
func (z levelSizes) middleOver(base int64) int64 {
	return max(z.middle, int64(math.Sqrt(2*float64(z.recent)*float64(base))))
}

// The last line of a sorted file is its seal: the word, the offset at which the
// line itself stands, and a checksum. It has a column less than a line of state.
// Whoever edits the file moves the seal, or puts lines behind it, and so tells the
// store not to rely on the order.
const sealWord = "sorted\t"

func appendSeal(b []byte, at int64) []byte {
	start := len(b)
	return text.Seal(text.AppendNumber(append(b, sealWord...), uint64(at)), start)
}

// isSeal reports whether a line, which ends without its newline, is a seal, wherever it stands.
func isSeal(line []byte) bool {
	var cols [2][]byte
	return bytes.HasPrefix(line, []byte(sealWord)) && text.Split(bytes.TrimSuffix(line, []byte{'\r'}), cols[:]) == text.Whole
}

// maxSeal is the most bytes of a seal with the newlines around it.
const maxSeal = 1 + len(sealWord) + 20 + 1 + 8 + 1

// stateFile is one of the files, opened to be read.
type stateFile struct {
	name   string
	f      vfs.File // nil where there is none
	size   int64    // of the lines without the seal
	sorted bool
}

// openLevel opens a file of state as it is. The caller holds o.files.
func (s *Store) openLevel(o *object, l level) (t stateFile, err error) {
	t.name = o.levelPath(l)
	if t.f, t.size, err = s.openWhole(t.name, vfs.Read); err != nil {
		return t, vfs.UnlessMissing(err)
	}
	if l == recent || o.unsorted {
		return t, nil
	}
	tail := make([]byte, min(t.size, int64(maxSeal)))
	at := t.size - int64(len(tail))
	if err := vfs.ReadFull(t.f, tail, at); err != nil {
		return t, errors.Join(err, t.f.Close())
	}
	start := bytes.LastIndexByte(bytes.TrimSuffix(tail, []byte{'\n'}), '\n') + 1
	if at += int64(start); bytes.Equal(tail[start:], appendSeal(nil, at)) {
		t.size, t.sorted = at, true
	}
	return t, nil
}

// stateView is a view of an object together with its files of state.
type stateView struct {
	view
	files [allLevels]stateFile
}

func (v *stateView) close() {
	for _, t := range v.files {
		if t.f != nil {
			_ = t.f.Close() // opened to be read
		}
	}
}

// openState gives a view of an object with its files of state. The caller
// closes it.
func (s *Store) openState(o *object) (*stateView, error) {
	o.files.Lock() // a round of the flusher is either before the view or after it
	defer o.files.Unlock()
	return s.viewState(o, o.snapshot())
}

// viewState is openState for a caller that holds o.files since before the view.
func (s *Store) viewState(o *object, at view) (*stateView, error) {
	v := &stateView{view: at}
	if !v.onDisk {
		return v, nil
	}
	for l := range allLevels {
		t, err := s.openLevel(o, l)
		if err != nil {
			v.close()
			return nil, err
		}
		v.files[l] = t
	}
	return v, nil
}

// errUnsorted is of a sealed file in which a key is out of order: somebody has
// moved whole lines.
var errUnsorted = errors.New("a file of state is not sorted")

// unsealed has an object's files read whole until they are sorted again, where an error says
// that they are not sorted.
func (s *Store) unsealed(o *object, err error) bool {
	if !errors.Is(err, errUnsorted) {
		return false
	}
	o.files.Lock()
	defer o.files.Unlock()
	o.unsorted = true
	return true
}

// readState calls use with a view of an object's state, and again where it finds
// out that a file is not sorted. The flusher is told what it has to merge.
func (s *Store) readState(o *object, use func(*stateView) error) error {
	for {
		v, err := s.openState(o)
		if err != nil {
			if ofFile(err) {
				s.wantMerge(o)
			}
			return err
		}
		for _, t := range v.files[:recent] {
			if t.f != nil && !t.sorted && s.wantMerge(o) {
				s.log.Warn("a file of state has been changed from outside: it is read whole until it has been sorted again", "file", t.name)
			}
		}
		if v.files[recent].size > s.levels.recent {
			s.wantMerge(o)
		}
		err = use(v)
		v.close()
		if !s.unsealed(o, err) {
			return err
		}
	}
}

// wantMerge tells the flusher to look at an object's files of state, and reports whether that is news to it.
func (s *Store) wantMerge(o *object) bool {
	o.mu.Lock()
	first := !o.merging
	o.merging = true
	o.mu.Unlock()
	if first {
		s.dirt.merges.add(o)
		s.dirt.wake(false)
	}
	return first
}

// mergeTurn is how long a round merges while a full segment waits. It is not
// nothing, or merges would never have their turn under a load that goes on.
const mergeTurn = 100 * time.Millisecond

// mergeAll merges the files of state of the objects that want it, one step after
// the other. A merge that fails loses nothing and holds nobody up: it is tried
// again when a round does everything, that is, once a minute.
func (s *Store) mergeAll(all bool) {
	c := &s.flusher
	c.merges = append(c.merges, s.dirt.merges.drain()...)
	if all {
		c.merges, c.failing = append(c.merges, c.failing...), nil
	}
	for began := time.Now(); len(c.merges) > 0; {
		if !all && len(s.dirt.urgent) > 0 && time.Since(began) > mergeTurn {
			return // a full segment comes first; the rest after its round
		}
		o := c.merges[0]
		c.merges = c.merges[1:]
		s.setMerging(o, false) // whoever wants one from here on means the new files
		err := s.mergeObject(o)
		if fe, ok := errors.AsType[vfs.SyncError](err); ok {
			s.failStop(fe)
			return
		}
		if err != nil {
			c.failing = append(c.failing, o)
			s.setMerging(o, true) // it is known to fail
			s.log.Error("merging an object's files of state failed; they stay as they are", "object", o.id, "error", err)
			s.is(mergePart, fmt.Errorf("The storage cannot merge the files of object %q: %w", o.id, err))
		}
	}
	if len(c.failing) == 0 {
		s.is(mergePart, nil)
	}
}

// mergeObject does what an object's files of state want: state.tsv into
// middle.tsv, and that into base.tsv. What is not to be relied on is sorted again.
//
// Nobody but the flusher changes these files, so that they are read and the new
// one written without o.files; it is held where names change, for a moment.
func (s *Store) mergeObject(o *object) error {
	if err := s.dropUnusable(o); err != nil {
		return err
	}
	for to := middle; to >= base; to-- {
		err := s.mergeWhereDue(o, to)
		if s.unsealed(o, err) {
			return s.mergeObject(o)
		}
		if err != nil {
			return err
		}
	}
	o.files.Lock()
	o.unsorted = false
	o.files.Unlock()
	return nil
}

func (s *Store) setMerging(o *object, merging bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.merging = merging
}

// dropUnusable quarantines what stands under the name of a file of state and can be
// none, a directory for example. A file with a bad sector stays where it is, since
// most of it can still be saved, and nothing waits for a merge.
func (s *Store) dropUnusable(o *object) error {
	o.files.Lock()
	defer o.files.Unlock()
	for l := range allLevels {
		t, err := s.openLevel(o, l)
		if ofFile(err) && !errors.Is(err, syscall.EIO) {
			err = s.giveUp(o, t.name, &mark{}, err) // state.tsv keeps its own mark
		} else if t.f != nil {
			_ = t.f.Close() // opened to be read
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *Store) mergeWhereDue(o *object, to level) error {
	v, err := s.openState(o)
	if err != nil {
		return err
	}
	defer v.close()
	above, t := &v.files[to+1], &v.files[to]
	over := s.levels.recent
	if to == base {
		over = s.levels.middleOver(t.size)
	}
	if above.size > over || t.f != nil && !t.sorted {
		return s.mergeInto(o, v, to)
	}
	return nil
}

// mergeInto merges the level above one into it: into a new file beside it, synced,
// that takes its place; when that is durable, what was merged is dropped. A crash
// between the two leaves lines in both, and the newer file says the same.
func (s *Store) mergeInto(o *object, v *stateView, to level) error {
	above := &v.files[to+1]
	name := o.levelPath(to)
	var forgotten hlc.Time
	if to == base { // there is no older file out of which a deleted key could come back
		forgotten = o.flushed.Forgotten
	}
	if err := s.merge(name+".tmp", forgotten, above, &v.files[to]); err != nil {
		return err
	}
	if to+1 == recent && above.f != nil {
		// Lest a power cut leave a part of it above what was merged from all of it.
		if err := vfs.SyncFile(s.fs, above.name); err != nil {
			return err
		}
	}
	o.files.Lock()
	err := s.fs.Rename(name+".tmp", name)
	o.files.Unlock()
	if err != nil {
		return err
	}
	s.damage.forget(name)
	if err := s.fs.SyncDir(stateKind.dir(o.id)); err != nil {
		return err
	}
	if above.f == nil {
		return nil
	}
	var t mark
	o.files.Lock()
	err = s.drop(o, above.name, &t)
	o.files.Unlock()
	if err == nil {
		s.damage.forget(above.name)
		if to+1 == recent {
			o.touched[stateKind] = mark{names: true}
		}
	}
	return err
}

// merge writes the lines of several files, the newest first, as one sorted file, synced, or
// leaves none. Lines that cannot be read stay as they are, for whoever can. It has no tombstones up to forgotten.
func (s *Store) merge(name string, forgotten hlc.Time, files ...*stateFile) error {
	w, err := vfs.NewWriter(s.fs, name)
	if err != nil {
		return err
	}
	if err = mergeLines(w, forgotten, files); err == nil {
		err = w.Finish()
	}
	if err != nil {
		w.Close()
		err = errors.Join(err, s.fs.Remove(name))
	}
	return err
}

func mergeLines(w *vfs.Writer, forgotten hlc.Time, files []*stateFile) error {
	line := []byte(text.StateHeader)
	var runs []run
	for _, t := range files {
		if t.f == nil {
			continue
		}
		r, err := t.run(keyRange{}, func(_ *stateFile, _ int64, bad []byte, _ text.Verdict) {
			line = append(append(line, bad...), '\n')
		})
		if err != nil {
			return err
		}
		runs = append(runs, r)
	}
	for next := merged(runs...); ; {
		it, end := next()
		if end != nil && !errors.Is(end, io.EOF) {
			return end
		}
		if end == nil && (!it.Deleted || forgotten == 0 || it.Stamp.Time > forgotten) {
			line = append(append(line, it.line...), '\n')
		}
		if _, err := w.Write(line); err != nil {
			return err
		}
		if end != nil {
			_, err := w.Write(appendSeal(nil, w.Size))
			return err
		}
		line = line[:0]
	}
}
