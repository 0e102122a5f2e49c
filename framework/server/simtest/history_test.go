package simtest_test

import (
	"errors"
	"fmt"
	"math/rand"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/cluster/clustertest"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
)

// A history has faults until faultsEnd. After settled all copies must be equal, and calls work.
const (
	faultsEnd = 70 * time.Second
	settled   = 30 * time.Second
)

// step is something that happens in a history.
type step struct {
	at   time.Duration
	what string // call, move, crash, cut, link, clock or wipe
	a, b int
	long time.Duration
}

// kind says which faults a history has.
type kind int

const (
	calm       kind = iota // moves only
	crashes                // and one crash at a time
	partitions             // and stations that do not reach each other
	disks                  // and disks that are lost
	everything
	forgetful // and stations that forget their last commits
	restored  // and folders that are older copies
	powerless // and power cuts everywhere
	cloned    // and machines that run twice
	chaos
	conflicts // that operators resolve, or after which the home loses its disk
	kinds
)

func (k kind) String() string {
	return []string{
		"calm", "crashes", "partitions", "disks", "everything", "forgetful", "restored", "powerless", "cloned", "chaos", "conflicts",
	}[k]
}

var faults = [kinds][]string{
	calm: {"move"}, crashes: {"crash", "crash", "move"}, partitions: {"cut", "cut", "link", "move"},
	disks:      {"wipe", "crash", "move"},
	everything: {"cut", "link", "move", "crash", "clock", "wipe"},
	forgetful:  {"forget", "forget", "forget", "crash", "move"}, restored: {"old", "old", "forget", "crash", "move"}, powerless: {"power", "power", "forget", "move"},
	cloned: {"clone", "clone", "crash", "move"},
	chaos:  {"cut", "link", "move", "crash", "clock", "wipe", "forget", "old", "power", "clone"},

	conflicts: {"isolate", "isolate", "old", "power", "crash"},
}

// plan gives what happens in a history.
func plan(seed int64) (stations int, k kind, steps []step) {
	r := rand.New(rand.NewSource(seed))
	stations, k = []int{3, 3, 2, 5, 3}[r.Intn(5)], kind(seed%int64(kinds))
	within := func(d time.Duration) time.Duration { return time.Duration(r.Int63n(int64(d))) }
	free := 2 * time.Second
	var first time.Duration // no call comes before that
	if r.Intn(3) == 0 {
		first = 5*time.Second + within(15*time.Second)
	}
	for range 1 + r.Intn(6) {
		s := step{at: 2*time.Second + within(faultsEnd-3*time.Second), what: faults[k][r.Intn(len(faults[k]))], a: r.Intn(stations), b: r.Intn(stations), long: 100*time.Millisecond + within(30*time.Second)}
		if r.Intn(3) == 0 {
			s.long /= 10
		}
		if k == crashes && s.what == "crash" { // the copies become equal before the next one
			if s.at = free + within(10*time.Second); s.at+s.long > faultsEnd {
				continue
			}
			free = s.at + s.long + 15*time.Second
		}
		if len(steps) > 0 && r.Intn(3) == 0 && k != crashes {
			s.at = max(time.Second, steps[len(steps)-1].at+within(2*time.Second)-time.Second)
		}
		steps = append(steps, s)
		if k >= forgetful {
			for range r.Intn(12) { // and after them, since what was forgotten is missing then
				steps = append(steps, step{at: min(s.at+s.long+within(8*time.Second), faultsEnd-time.Second), what: "call", a: r.Intn(stations), b: r.Intn(len(changes))})
			}
		}
		for range r.Intn(12) { // calls gather around faults
			steps = append(steps, step{at: max(time.Second, s.at-time.Second+within(2*time.Second)), what: "call", a: r.Intn(stations), b: r.Intn(len(changes))})
		}
	}
	for range 10 + r.Intn(50) {
		steps = append(steps, step{at: time.Second + within(faultsEnd), what: "call", a: r.Intn(stations), b: r.Intn(len(changes))})
	}
	if k == conflicts || k == chaos {
		at := time.Second + within(faultsEnd/2)
		steps = append(steps, step{at: at, what: "wipe after conflict", b: r.Intn(2), long: within(faultsEnd / 4)})
		for range r.Intn(6) {
			steps = append(steps, step{at: faultsEnd - within(faultsEnd/2), what: "resolve", a: r.Intn(stations), b: r.Intn(2)})
		}
	}
	for i := range steps {
		if steps[i].what == "call" {
			steps[i].at = max(first, steps[i].at)
		}
	}
	slices.SortStableFunc(steps, func(a, b step) int { return int(a.at - b.at) })
	return stations, k, steps
}

// changes are what calls do. Whoever changes b or c gives both the same value.
var changes = []change{
	{Set: []string{"a"}}, {Set: []string{"b", "c"}}, {Set: []string{"d"}}, {Set: []string{"e"}},
	{Delete: []string{"e"}, Set: []string{"b", "c"}}, {Set: []string{"a", "e"}}, {Files: []string{"f"}, Set: []string{"d"}}, {},
}

// outcome is what became of a history.
type outcome struct{ failure, story string }

// simulate runs a history.
func simulate(t *testing.T, seed int64, planted string) outcome {
	stations, k, steps := plan(seed)
	return runHistory(t, seed, planted, stations, k <= crashes, func(w *world) { w.play(steps) })
}

// runHistory starts a cluster, lets play cause faults, and judges the result. See judge.end for gentle.
func runHistory(t *testing.T, seed int64, planted string, stations int, gentle bool, play func(*world)) (o outcome) {
	folder, err := os.MkdirTemp(shared(), "simulation")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = os.RemoveAll(folder) }() // a temporary folder
	synctest.Test(t, func(t *testing.T) {
		k := kind(seed % int64(kinds))
		w := &world{t: t, seed: seed, folder: folder, plant: planted, registry: clustertest.NewMemory(), began: time.Now(), cut: map[way]bool{}, chosen: map[string]int{}}
		w.judge = judge{
			commits:    map[lineage.CommitID]*commit{},
			gone:       map[int]bool{},
			ids:        map[id.Entry]string{},
			tried:      map[int]bool{},
			held:       map[*station]map[string]bool{},
			discarded:  map[string]bool{},
			resolved:   map[string]bool{},
			conflicted: make(chan *station),
		}
		w.loss = []int{0, 0, 10, 50}[seed/int64(kinds)%4]
		w.silent = k >= forgetful && seed/int64(kinds)%2 == 0
		w.say("%d stations, %v", stations, k)
		w.begin(stations)
		play(w)
		w.mend()
		time.Sleep(settled)
		w.judge.end(w, gentle)
		for i := range stations {
			if !w.client(step{a: i}, 10_000+i, 3, w.stations...) {
				w.judge.fail("a call of %s is not answered after %v without a fault", w.stations[i].name, settled)
			}
		}
		o = outcome{w.judge.failure, w.story.String()}
		for _, s := range w.stations {
			s.crash()
		}
	})
	return o
}

// shared is a folder in memory, if there is one: stations sync their files.
func shared() string {
	if _, err := os.Stat("/dev/shm"); err == nil {
		return "/dev/shm"
	}
	return ""
}

// begin starts the stations and gives them the object.
func (w *world) begin(stations int) {
	for i := range stations {
		name := id.Station("s" + string(rune('1'+i)))
		s := &station{world: w, name: name, store: w.registry.Station(), disk: storagetest.NewMemory(), folder: filepath.Join(w.folder, string(name)), life: make(chan struct{}, 1)}
		if err := os.Mkdir(s.folder, 0o700); err != nil {
			w.t.Fatal(err)
		}
		w.stations = append(w.stations, s)
	}
	for _, s := range w.stations {
		s.start()
		time.Sleep(1234567) // so that what they do every second does not happen at one moment
	}
	ctx := w.t.Context()
	r := w.stations[0].now().registry
	must := func(err error) {
		if err != nil {
			w.t.Fatal(err)
		}
	}
	for _, s := range w.stations {
		must(again(func() error {
			return r.Bootstrap(ctx, registry.Station{ID: s.name, VoterID: string(s.name), Key: []byte(s.name)}, "token")
		}))
		must(again(func() error {
			_, err := r.AddStation(ctx, registry.Station{ID: s.name, Key: []byte(s.name)}, "")
			return err
		}))
	}
	source := []byte("x")
	must(again(func() error {
		_, err := r.Publish(ctx, registry.Edit{Object: object, Path: "o.lua", Version: storage.Version{Hash: storage.Hash(source), Text: source}})
		return err
	}))
}

// again tries something until there is a leader.
func again(do func() error) (err error) {
	for range 100 {
		if err = do(); !errs.Is(err, errs.Unavailable) {
			return err
		}
		time.Sleep(100 * time.Millisecond)
	}
	return err
}

// play has the steps happen, each at its time.
func (w *world) play(steps []step) {
	var all sync.WaitGroup
	for i, s := range steps {
		time.Sleep(time.Until(w.began.Add(s.at + time.Duration(i))))
		if i%4 == 0 {
			for _, at := range w.stations {
				at.keep()
			}
		}
		all.Go(func() {
			if s.what == "call" {
				w.client(s, i, 20, w.stations...)
				return
			}
			w.fault(s, time.Duration(i))
		})
	}
	time.Sleep(time.Until(w.began.Add(faultsEnd)))
	all.Wait()
}

// fault has one happen. Number is its own, so that no two end at the same moment.
func (w *world) fault(s step, number time.Duration) {
	at := w.stations[s.a]
	switch s.what {
	case "move":
		to := w.stations[s.b].name
		if r := at.now(); r != nil && r.registry.Home(object) != to {
			err := r.registry.Move(r.ctx, map[id.Object]id.Station{object: to})
			w.say("%s moves the object to %s: %v", at.name, to, err)
		}
	case "crash":
		at.crash()
		w.last(s.long, number)
		at.start()
	case "forget", "old", "power":
		w.forget(s, number)
	case "clone":
		w.double(s, number)
	case "wipe":
		at.wipe(s.long, number)
	case "wipe after conflict":
		w.wipeAfterConflict(s, number)
	case "resolve":
		w.resolveConflict(s)
	case "isolate": // the home, for long enough that another station takes over
		r := at.now()
		if r != nil && r.registry.Home(object) != "" {
			s.a = slices.Index(w.stations, w.find(r.registry.Home(object)))
		}
		s.what, s.long = "cut", 15*time.Second+s.long/3
		w.fault(s, number)
	case "clock":
		w.say("the clock of %s steps by %v", at.name, s.long*1000)
		at.clock.Add(int64(s.long) * 1000 * int64(1-s.b%2*2))
	case "cut", "link":
		ways := w.ways(s)
		w.say("cut: %v", ways)
		w.set(true, ways...)
		w.last(s.long, number)
		w.say("mended: %v", ways)
		w.set(false, ways...)
	}
}

// wipe takes a station's disk away, and starts it again as "station serve --join --replace" does.
func (s *station) wipe(long, number time.Duration) {
	if len(s.stations) == 2 || !s.wiping.CompareAndSwap(false, true) { // most voters must stay
		return
	}
	defer s.wiping.Store(false)
	if !s.lost.CompareAndSwap(false, true) {
		return
	}
	s.kept = nil
	s.crash()
	s.say("%s has lost its disk", s.name)
	s.judge.lose(s)
	s.disk = storagetest.NewMemory()
	s.last(long, number)
	err := errors.Join(os.RemoveAll(s.folder), os.Mkdir(s.folder, 0o700), registry.WriteCache(s.copyFile(), s.join(number), cluster.News{}))
	if err != nil {
		s.t.Error(err)
	}
	s.lost.Store(false)
	s.start()
}

// join has another station let this one in, once others have taken over its objects.
func (s *station) join(number time.Duration) cluster.News {
	key := fmt.Append(nil, s.name, " ", number)
	for {
		time.Sleep(100*time.Millisecond + number)
		for _, member := range s.stations {
			r := member.now()
			if r == nil || r.registry.Sync(r.ctx) != nil || r.registry.Home(object) == s.name {
				continue
			}
			if _, err := r.registry.AddStation(r.ctx, registry.Station{Key: key}, s.name); err == nil {
				return r.registry.Snapshot()
			}
		}
	}
}

// last waits until a fault is over.
func (w *world) last(long, number time.Duration) {
	time.Sleep(min(long, time.Until(w.began.Add(faultsEnd))-number))
}

// ways gives those that a fault cuts: all between some stations and the others, maybe in one
// direction; or the two between a pair.
func (w *world) ways(s step) (ways []way) {
	if s.what == "link" {
		other := w.stations[(s.a+1+s.b%(len(w.stations)-1))%len(w.stations)].name
		return []way{{w.stations[s.a].name, other}, {other, w.stations[s.a].name}}
	}
	inside := func(i int) bool { return i == s.a || len(w.stations) > 3 && i == s.b }
	for i, a := range w.stations {
		for j, b := range w.stations {
			if inside(i) && !inside(j) {
				if s.long%3 != 0 {
					ways = append(ways, way{a.name, b.name})
				}
				if s.long%3 != 1 {
					ways = append(ways, way{b.name, a.name})
				}
			}
		}
	}
	return ways
}

// mend ends all faults.
func (w *world) mend() {
	w.say("the last fault is over")
	w.mu.Lock()
	w.loss, w.silent = 0, false
	clear(w.cut)
	w.mu.Unlock()
	w.connect()
	for _, s := range w.stations {
		s.start()
	}
}

// client calls the object through one of some stations after the other, as long as the call has not begun, and
// reports whether it was answered.
func (w *world) client(s step, number, tries int, through ...*station) bool {
	c := changes[s.b]
	c.Call = number
	w.judge.mu.Lock()
	w.judge.tried[number] = true
	w.judge.mu.Unlock()
	for i := range tries {
		at := through[(s.a+i)%len(through)]
		err := at.take(c)
		time.Sleep(time.Duration(number)) // who is answered at the same moment as others goes on at another one
		switch {
		case err == nil:
			w.say("%s answers call %d: %v", at.name, number, c)
			w.judge.mu.Lock()
			w.judge.answered = append(w.judge.answered, number)
			w.judge.mu.Unlock()
			return true
		case !errs.Is(err, errs.Unavailable):
			w.say("%s: call %d: %v", at.name, number, err)
			return false
		}
		time.Sleep(300 * time.Millisecond)
	}
	return false
}
