package simtest_test

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/id"
)

// TestDiskLostAfterConflict checks that a conflict survives the loss of the home's disk. A write reaches three disks. The
// home is restored from an older backup and writes the same key, so the first write becomes a conflict. Then the home loses
// its disk, at various points during the replicas' recovery.
func TestDiskLostAfterConflict(t *testing.T) {
	useOneCPU(t)
	for _, delay := range []time.Duration{0, 10 * time.Millisecond, 25 * time.Millisecond, 3 * time.Second} {
		const replicated = 2 // the call whose write must survive
		setA := step{change: change{Set: []string{"a"}}}
		o := runHistory(t, 0, "", 3, false, func(w *world) {
			home := w.stations[0]
			w.client(setA, 1, 20, w.stations...)
			w.fault(step{what: "move"}, 0)
			time.Sleep(3 * time.Second)
			older, _ := home.backup()
			w.client(setA, replicated, 20, home)
			time.Sleep(time.Second)
			for _, s := range w.stations {
				s.crash()
			}
			home.restore(older)
			w.checker.forgot(w, nil)
			home.start()
			w.client(setA, 3, 20, home)
			w.stations[1].start()
			time.Sleep(time.Millisecond)
			w.stations[2].start()
			if w.awaitConflict() != home {
				w.checker.fail("%s recorded no conflict", home.name)
			}
			time.Sleep(delay)
			home.wipe(time.Second, 0)
			for _, s := range w.stations[1:] {
				if !w.checker.held[s][writeKey(replicated)] {
					w.checker.fail("the write never reached %s", s.name)
				}
			}
		})
		if o.failure != "" {
			t.Errorf("disk lost after %v: %s\n%s", delay, o.failure, o.trace)
		}
	}
}

// writeKey returns a state key that only the given call sets. The checker uses this key to trace the call's write.
func writeKey(call int) string { return fmt.Sprint(writePrefix, call) }

const writePrefix = "write "

// writesOf returns the write keys in a replica.
func writesOf(c content) map[string]bool {
	writes := map[string]bool{}
	for key := range c.state {
		if strings.HasPrefix(key, writePrefix) {
			writes[key] = true
		}
	}
	return writes
}

// hold records the writes that a station has stored. The caller holds j.mu.
func (j *checker) hold(s *station, c content) {
	if j.held[s] == nil {
		j.held[s] = map[string]bool{}
	}
	maps.Copy(j.held[s], writesOf(c))
}

// rewind records that a fault has left a station with only the given content. Tombstones may be gone too.
func (j *checker) rewind(s *station, left content) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.held[s] = writesOf(left)
	clear(j.resolved)
	for _, t := range j.tokens {
		if t.revokedOn == s {
			t.revokedOn = nil
		}
	}
}

// awaitConflict waits until a home records the next conflict, and returns that station. It returns nil when the faults end.
func (w *world) awaitConflict() *station {
	select {
	case s := <-w.checker.conflicted:
		return s
	case <-time.After(time.Until(w.began.Add(faultsEnd))):
		return nil
	}
}

// wipeAfterConflict erases the disk of the next home that records a conflict.
func (w *world) wipeAfterConflict(s step, number time.Duration) {
	home := w.awaitConflict()
	if home == nil {
		return
	}
	longest := []time.Duration{30 * time.Millisecond, 3 * time.Second}[s.b%2]
	time.Sleep(time.Duration(1 + w.random(int(longest), "until the disk is lost")))
	home.wipe(s.long, number)
}

// resolveConflict applies or discards the first conflict that a station lists.
func (w *world) resolveConflict(s step) {
	r := w.stations[s.a].now()
	if r == nil {
		return
	}
	all := r.replicator.Conflicts(r.ctx)
	if len(all) == 0 {
		return
	}
	name, resolve, discard := all[0].ID, r.replicator.ApplyConflict, s.b%2 == 0
	if discard {
		conflict, err := r.replicator.Conflict(r.ctx, name)
		if err != nil {
			return
		}
		w.checker.mu.Lock()
		for _, change := range conflict.State {
			w.checker.discarded[change.Key] = true
		}
		w.checker.mu.Unlock()
		resolve = r.replicator.DiscardConflict
	}
	_, err := resolve(r.ctx, name)
	w.tracef("%s resolves %s (discard: %t): %v", r.name, name, discard, err)
	if err == nil && r.ctx.Err() == nil {
		w.checker.mu.Lock()
		w.checker.resolved[name] = true
		w.checker.mu.Unlock()
	}
}

// checkConflicts checks that all stations store the same conflicts, and that no write disappeared from a disk that kept
// working. Each such write must be in the object or in a conflict, unless an operator discarded the write.
func (j *checker) checkConflicts(w *world, final content) {
	stored := map[id.Station][]string{}
	for _, s := range w.stations {
		r, found := s.now(), writesOf(final)
		for _, listed := range r.replicator.LocalConflicts() {
			stored[s.name] = append(stored[s.name], listed.ID)
			conflict, err := r.replicator.Conflict(r.ctx, listed.ID)
			if err != nil || j.resolved[listed.ID] {
				j.fail("%s stores the conflict %s, which is unreadable or was resolved: %v", s.name, listed.ID, err)
			}
			for _, change := range conflict.State {
				found[change.Key] = true
			}
		}
		for _, holder := range w.stations {
			for _, write := range slices.Sorted(maps.Keys(j.held[holder])) {
				if !found[write] && !j.discarded[write] {
					j.fail("%s had stored %q, which is neither in the object nor in a conflict on %s", holder.name, write, s.name)
				}
			}
		}
		if !slices.Equal(stored[s.name], stored[w.stations[0].name]) {
			j.fail("the stations store different conflicts: %v", stored)
		}
		pending, _ := filepath.Glob(filepath.Join(s.conflictDir(), "*.open")) // the pattern is valid
		if len(pending) > 0 {
			j.fail("%s never settles %s", s.name, filepath.Base(pending[0]))
		}
	}
}

// TestErasureMeetsUndo erases a deleted key on one side of a partition and undoes the deletion on the other. The two sides must not be
// merged, even though the erasure removed only the key's history.
func TestErasureMeetsUndo(t *testing.T) {
	useOneCPU(t)
	const deletion = 2
	requests := []revertRequest{{What: "erase"}, {What: "undo", Target: deletion}}
	for first := range requests {
		o := runHistory(t, 0, "", 3, false, func(w *world) {
			w.client(step{change: change{Set: []string{secretKey}}}, 1, 20, w.stations...)
			w.client(step{change: change{Delete: []string{secretKey}}}, deletion, 20, w.stations...)
			w.fault(step{what: "move"}, 0)
			time.Sleep(3 * time.Second)
			w.set(true, w.linksToCut(step{long: 2})...)
			time.Sleep(15 * time.Second)
			for i, s := range w.stations[:2] {
				if err := s.sendToHome("revert", requests[(first+i)%2]); err != nil {
					w.checker.fail("%s: %v", s.name, err)
				}
			}
			w.heal()
			if w.awaitConflict() == nil {
				w.checker.fail("the sides were merged")
			}
			time.Sleep(time.Second)
			w.resolveConflict(step{b: 1})
		})
		if o.failure != "" {
			t.Errorf("%s on the isolated station: %s\n%s", requests[first].What, o.failure, o.trace)
		}
	}
}
