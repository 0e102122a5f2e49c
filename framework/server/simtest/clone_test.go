package simtest_test

import (
	"os"
	"path/filepath"
	"time"

	"github.com/dbbasic/station/sdk/id"
)

// clone is a second machine with the folder, and so the key, of a station. As long as both run, each of the other stations reaches one
// of them alone, since framework/cluster lets a member talk to one machine with a key.
type clone struct {
	machine *station
	with    map[id.Station]bool // those that reach the clone
}

// machine gives the machine that a station reaches as another one; nil if it reaches none.
func (w *world) machine(from *station, to id.Station) *station {
	w.mu.Lock()
	defer w.mu.Unlock()
	c := w.clone
	switch {
	case c != nil && to == c.machine.name && c.with[from.name]:
		return c.machine
	case c != nil && from.name == c.machine.name && c.with[to] != (from == c.machine):
		return nil
	}
	return w.find(to)
}

// double has a station run twice for a while. Then one of the machines is switched off: its last changes are on its disk alone, unless
// others have them.
func (w *world) double(s step, number time.Duration) {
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
	c.machine = &station{world: w, name: at.name, cloned: true, store: w.registry.Station(), disk: b.disk, folder: filepath.Join(w.folder, "clone"), life: make(chan struct{}, 1)}
	c.machine.put(b)
	for _, other := range w.stations {
		c.with[other.name] = other != at && w.chance(2, "reaches the clone %s", other.name) == 0
	}
	if w.chance(2, "a clone hears of the registry") == 0 {
		c.machine.store.Disconnect()
	}
	w.mu.Lock()
	w.clone = c
	w.mu.Unlock()
	w.say("%s runs twice; its clone reaches %v", at.name, c.with)
	c.machine.start()
	for range w.chance(4, "calls of the clone") {
		w.last(time.Duration(w.chance(int(3*time.Second), "until a call of the clone")), number)
		w.client(step{b: s.b}, 20_000+int(w.calls.Add(1)), 3, c.machine)
	}
	w.last(s.long/5, number)
	if s.b%3 == 0 && at.lost.CompareAndSwap(false, true) {
		w.say("the clone of %s goes on in its place", at.name)
		at.crash()
		c.machine.crash()
		b, _ := c.machine.backup()
		at.back(b)
		w.judge.forgot(w, nil)
		w.last(time.Second, number)
		at.lost.Store(false)
		at.start()
	} else {
		c.machine.crash()
		w.judge.forgot(w, nil)
	}
	time.Sleep(4 * time.Second) // until others talk to the machine that is left
	w.mu.Lock()
	w.clone = nil
	w.mu.Unlock()
	if err := os.RemoveAll(c.machine.folder); err != nil {
		w.t.Error(err)
	}
}
