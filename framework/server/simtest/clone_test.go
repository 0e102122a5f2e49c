package simtest_test

import (
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/dbbasic/station/sdk/id"
)

// clone is a second machine that has a copy of a station's data folder, including the station's key. While both machines run,
// every other station reaches only one of the two, because framework/cluster connects to one machine per key.
type clone struct {
	machine *station
	with    map[id.Station]bool // the stations that reach the clone
}

// machine returns the machine that station "from" reaches when connecting to station "to", or nil if no machine is reachable.
func (w *world) machine(from *station, to id.Station) *station {
	w.mu.Lock()
	defer w.mu.Unlock()
	c := w.clone
	switch {
	case c != nil && to == c.machine.name && c.with[from.name]:
		return c.machine
	case c != nil && from.name == c.machine.name && c.with[to] != (from == c.machine):
		return nil
	case !slices.ContainsFunc(w.stations, func(s *station) bool { return s.name == to }):
		return nil
	}
	return w.find(to)
}

// runClone runs a station on two machines for a while, then switches one off. That machine's unreplicated changes are lost.
func (w *world) runClone(s step, number time.Duration) {
	at := w.stations[s.a]
	if !w.cloning.CompareAndSwap(false, true) {
		return
	}
	defer w.cloning.Store(false)
	b, ok := at.backup()
	if !ok {
		return
	}
	c := &clone{with: map[id.Station]bool{}}
	c.machine = &station{
		world:     w,
		name:      at.name,
		cloned:    true,
		store:     w.registry.Station(),
		disk:      b.disk,
		folder:    filepath.Join(w.folder, "clone"),
		lifecycle: make(chan struct{}, 1),
	}
	c.machine.writeFiles(b)
	for _, other := range w.stations {
		c.with[other.name] = other != at && w.random(2, "reaches the clone %s", other.name) == 0
	}
	if w.random(2, "a clone hears of the registry") == 0 {
		c.machine.store.Disconnect()
	}
	w.mu.Lock()
	w.clone = c
	w.mu.Unlock()
	w.tracef("%s runs twice; its clone reaches %v", at.name, c.with)
	c.machine.start()
	for range w.random(4, "calls of the clone") {
		w.awaitFaultEnd(time.Duration(w.random(int(3*time.Second), "until a call of the clone")), number)
		w.client(step{change: plainChanges[s.b]}, 20_000+int(w.calls.Add(1)), 3, c.machine)
	}
	w.awaitFaultEnd(s.long/5, number)
	if s.b%3 == 0 && at.lost.CompareAndSwap(false, true) {
		w.tracef("the clone of %s replaces it", at.name)
		at.crash()
		c.machine.crash()
		b, _ := c.machine.backup()
		at.restore(b)
		w.checker.forgot(w, nil)
		w.awaitFaultEnd(time.Second, number)
		at.lost.Store(false)
		at.start()
	} else {
		c.machine.crash()
		w.checker.forgot(w, nil)
	}
	time.Sleep(4 * time.Second) // let the others connect to the remaining machine
	w.mu.Lock()
	w.clone = nil
	w.mu.Unlock()
	if err := os.RemoveAll(c.machine.folder); err != nil {
		w.t.Error(err)
	}
}
