package simtest_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/framework/cluster/replica"
	"github.com/dbbasic/station/framework/cluster/replication"
	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
)

// In these histories, an operator adds, drains and removes stations and moves a script with instances, while stations are syncing, damaged,
// full, slow or down. The replicas and the decision to remove a station are real. Homes are chosen at random, so safety cannot depend on
// the placement rules of framework/cluster.

// TestMaintenanceHistories checks that each acknowledged write is present, is in a conflict, or is covered by a loss that is reported.
func TestMaintenanceHistories(t *testing.T) {
	useOneCPU(t)
	if *onlyHistory >= 0 {
		t.Log(checkMaintenanceHistory(t, *onlyHistory))
		return
	}
	for seed := range int64(4) {
		checkMaintenanceHistory(t, seed)
	}
}

func checkMaintenanceHistory(t *testing.T, seed int64) string {
	t.Helper()
	o := simulateMaintenance(t, seed, "")
	if o.failure != "" {
		t.Errorf("%s (rerun with -run TestMaintenanceHistories -history %d)", o.failure, seed)
	}
	return o.trace
}

// maintenance is the state of one history. Its fields are guarded by world.mu.
type maintenance struct {
	*world
	acknowledged map[string]write // by key
	joined       map[*station]time.Time
	excused      map[string]bool // the writes whose only disk was given up
}

type write struct {
	name id.Object
	at   time.Time
}

const maintenanceEnd = 2 * time.Minute

func simulateMaintenance(t *testing.T, seed int64, planted string) outcome {
	r := rand.New(rand.NewSource(seed))
	within := func(d time.Duration) time.Duration { return time.Duration(1 + r.Int63n(int64(d))) }
	return runWorld(t, seed, planted, func(w *world) {
		w.silent.Store(false)
		w.withInstances(false, r.Intn(2) == 0)
		stations := 1 + r.Intn(3)
		w.beginWithSpare(stations, 4-stations)
		time.Sleep(3 * time.Second) // all stations learn of the script
		m := &maintenance{w, map[string]write{}, map[*station]time.Time{}, map[string]bool{}}
		names := 4 + r.Intn(20)
		for i := range names {
			m.write(i, i, r.Intn(4) == 0)
		}
		var all sync.WaitGroup
		at := func(offset time.Duration, do func()) {
			all.Go(func() {
				time.Sleep(offset)
				do()
			})
		}
		for i := range 30 {
			name, file := r.Intn(names+2), r.Intn(4) == 0
			at(within(maintenanceEnd), func() { m.write(100+i, name, file) })
		}
		for range 1 + r.Intn(5) {
			what, s := []string{"damage", "damage", "full", "slow", "crash"}[r.Intn(5)], w.stations[r.Intn(len(w.stations))]
			long := within(time.Minute)
			at(within(maintenanceEnd)-maintenanceEnd/8, func() { m.degrade(what, s, long) })
		}
		for time.Since(w.began) < maintenanceEnd {
			time.Sleep(within([]time.Duration{time.Second, 20 * time.Second}[r.Intn(2)]))
			m.operate(r, &all)
		}
		all.Wait()
		m.settle()
		m.check()
	})
}

func (m *maintenance) write(call, name int, file bool) {
	q := instanceRequest{Call: call, Name: id.Object(fmt.Sprint(object, ":", name)), File: file}
	if m.callInstance(q, call) {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.acknowledged[writeKey(call)] = write{q.Name, time.Now()}
	}
}

// degrade puts a station in trouble. Only damage is permanent.
func (m *maintenance) degrade(what string, s *station, long time.Duration) {
	m.tracef("%s: %s for %v", s.name, what, long)
	switch what {
	case "full":
		s.full.Store(true)
		defer s.full.Store(false)
	case "slow":
		s.slow.Store(true)
		defer s.slow.Store(false)
	default:
		s.crash()
		if what == "damage" {
			long /= 100
			s.damageKey()
		}
		defer s.start()
	}
	time.Sleep(long)
}

// operate performs one of the operator's commands.
func (m *maintenance) operate(r *rand.Rand, faults *sync.WaitGroup) {
	members := m.members()
	s, via := m.stations[r.Intn(len(m.stations))], members[r.Intn(len(members))].now()
	if via == nil {
		return
	}
	if home := via.Home(object); r.Intn(2) == 0 && home != "" { // what happens to the home matters most
		s = m.find(home)
	}
	switch command := r.Intn(8); {
	case s.outside.Load():
		if long := time.Duration(r.Intn(60)) * time.Second; command < 6 {
			faults.Go(func() { m.degrade([]string{"slow", "slow", "full"}[command%3], s, long) })
		}
		m.join(via, s)
	case command == 0:
		m.tracef("move to %s: %v", s.name, via.registry.Move(via.ctx, map[id.Object]id.Station{object: s.name}))
	case command == 1:
		m.tracef("drain %s: %v", s.name, via.registry.SetDrained(via.ctx, s.name, r.Intn(3) > 0))
	case s != via.station:
		if command == 2 {
			s.crash()
			defer s.start()
			time.Sleep(4 * time.Second)
		}
		m.tracef("remove %s: %v", s.name, m.remove(via, s, r.Intn(4) == 0))
	}
}

// members returns the stations that are in the cluster.
func (w *world) members() []*station {
	return slices.DeleteFunc(slices.Clone(w.stations), func(s *station) bool { return s.outside.Load() })
}

// join starts an empty station under a name that is free.
func (m *maintenance) join(via *run, s *station) {
	entry := registry.Station{ID: s.name, Key: fmt.Append(nil, s.name, time.Now()), Format: registry.Format}
	if via.registry.Sync(via.ctx) != nil || via.Home(object) == s.name {
		return
	}
	err := retry(func() error {
		added, err := via.registry.AddStation(via.ctx, entry, "")
		if err == nil && added.ID != s.name { // the script has just moved to that name
			return via.registry.RemoveStation(via.ctx, added.ID, false)
		}
		return err
	})
	if _, known := via.registry.Station(s.name); !known {
		m.tracef("%s does not join: %v", s.name, err)
		return
	}
	s.disk = storagetest.NewMemory()
	err = errors.Join(os.RemoveAll(s.folder), os.Mkdir(s.folder, 0o700))
	s.writeRegistry(via.registry.Snapshot())
	if err == nil && m.plant == plantAlwaysComplete {
		err = os.WriteFile(s.ledgerFile(), []byte(`{"caught_up": true}`), 0o600)
	}
	if err != nil {
		m.t.Error(err)
	}
	m.mu.Lock()
	m.joined[s], s.damage = time.Now(), nil
	m.mu.Unlock()
	m.tracef("%s joins", s.name)
	s.outside.Store(false)
	s.start()
}

// writeRegistry replaces the registry cache of a station that is down.
func (s *station) writeRegistry(content cluster.Delta) {
	if err := registry.WriteCache(s.registryFile(), content, cluster.Delta{}); err != nil {
		s.t.Error(err)
	}
}

// remove does what cluster.Node.Remove does.
func (m *maintenance) remove(via *run, s *station, force bool) error {
	ctx := via.ctx
	time.Sleep(brokenAfter - time.Since(via.began))
	if err := via.registry.Sync(ctx); err != nil {
		return err
	}
	reachable := slices.Contains(via.Active(), s.name)
	if reachable {
		if err := via.registry.SetDrained(ctx, s.name, true); err != nil {
			return err
		}
	}
	atRisk := via.atRisk(s.name, reachable)
	for end := time.Now().Add(20 * time.Second); atRisk && reachable && time.Now().Before(end); atRisk = via.atRisk(s.name, reachable) {
		time.Sleep(200 * time.Millisecond)
	}
	if m.plant == plantHastyRemoval {
		atRisk, force = false, true
	}
	if atRisk && !force {
		return errors.New("the station has data")
	}
	if reachable && !force {
		if err := via.replicator.CheckRemovable(ctx, s.name); err != nil {
			return err
		}
	}
	l, _ := via.registry.Ownership(object)
	err := retry(func() error {
		return via.registry.RemoveStation(ctx, s.name, reachable && m.plant != plantHastyRemoval)
	})
	if !m.isRemoved(s) {
		return err
	}
	s.outside.Store(true)
	s.crash()
	m.forced.CompareAndSwap(false, force)
	if force || !reachable {
		m.giveUp(s, l.LastHome() == s.name, reachable)
	}
	return nil
}

// isRemoved asks the registry's store, because the station that has removed another one may not have received the response.
func (m *maintenance) isRemoved(s *station) bool {
	now, err := m.registry.Station().Watch(m.t.Context(), 0)
	return err == nil && string(now.Items["station/"+string(s.name)].Value) == "null"
}

func (r *run) atRisk(name id.Station, reachable bool) bool {
	plan := replica.Removal{Station: name, Reachable: reachable, Others: map[id.Station]replica.Status{r.name: r.replicator.Status()}}
	for _, other := range r.Active() {
		plan.Others[other] = r.statusOf(other)
	}
	plan.Status = r.statusOf(name)
	delete(plan.Others, name)
	return len(plan.AtRisk(r.registry.Ownerships())) > 0
}

func (r *run) statusOf(name id.Station) replica.Status {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.heard[name].Replicas
}

// giveUp excuses the writes that may disappear without a report when a station is removed by force or while it is down: its conflicts and
// branches, and a dead home's unsent commits. Writes from before the other stations joined are not unsent, but belong to the first copy.
func (m *maintenance) giveUp(s *station, wasHome, reachable bool) {
	own, others := s.storedWrites(), map[string]bool{}
	firstJoin := time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, other := range m.members() {
		maps.Copy(others, other.storedWrites())
		if m.joined[other].Before(firstJoin) {
			firstJoin = m.joined[other]
		}
	}
	for key, w := range m.acknowledged {
		isOnlyCopy := own[key] && !others[key]
		if s.hasConflictWith(key) || isOnlyCopy && (!wasHome || !reachable && w.at.After(firstJoin)) {
			m.excused[key] = true
		}
	}
}

// openDisk opens a copy of a station's disk, even while the station is down.
func (s *station) openDisk() (_ storage.Storage, objects []storage.ObjectInfo, closeDisk func()) {
	ctx, disk := context.Background(), s.disk.Copy()
	from := disk.New()
	err := from.Configure(ctx, plugin.Config{Station: s.name, DataDir: "data"})
	if err == nil {
		objects, err = from.Objects(ctx, storage.ObjectsQuery{Limit: storage.MaxPage})
	}
	if err != nil {
		s.t.Error(err)
	}
	return from, objects, disk.Crash
}

// storedWrites returns the writes in a station's replicas, including the damaged ones.
func (s *station) storedWrites() map[string]bool {
	from, objects, closeDisk := s.openDisk()
	defer closeDisk()
	writes := map[string]bool{}
	for _, info := range objects {
		maps.Copy(writes, writesOf(content{state: stateOf(from, info.Object)}))
	}
	return writes
}

func (s *station) hasConflictWith(key string) bool {
	files, _ := os.ReadDir(s.conflictDir()) // the first conflict creates the folder
	return slices.ContainsFunc(files, func(f os.DirEntry) bool {
		text, err := os.ReadFile(s.conflictDir() + "/" + f.Name())
		return err == nil && strings.Contains(string(text), key+"\t")
	})
}

// damage is a key that a station's disk no longer returns.
type damage struct {
	storage.ObjectInfo // at the time of the damage
	key                string
	found              bool // a load has noticed it
}

// damageKey makes a random write on the station's disk unreadable.
func (s *station) damageKey() {
	from, objects, closeDisk := s.openDisk()
	defer closeDisk()
	if len(objects) == 0 || s.outside.Load() {
		return
	}
	info := objects[s.random(len(objects), "damaged object")]
	keys := slices.Sorted(maps.Keys(writesOf(content{state: stateOf(from, info.Object)})))
	if len(keys) == 0 {
		return
	}
	d := &damage{ObjectInfo: info, key: keys[s.random(len(keys), "damaged key")]}
	s.tracef("%s loses %q of %s", s.name, d.key, d.Object)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.damage, s.allDamage = append(s.damage, d), append(s.allDamage, d)
}

// applyDamage removes the damaged keys from a loaded object.
func (s *station) applyDamage(o *storage.Object) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, d := range s.damage {
		if d.Object == o.Object && d.Incarnation == o.Incarnation {
			d.found, o.LostState = true, true
			o.State = slices.DeleteFunc(o.State, func(c storage.StateChange) bool { return c.Key == d.key })
		}
	}
}

func (d disk) Losses(ctx context.Context) (all []storage.Loss, err error) {
	d.world.mu.Lock()
	var found []damage
	for _, one := range d.damage {
		found = append(found, *one)
	}
	d.world.mu.Unlock()
	for _, one := range found {
		info, err := storage.FindObject(ctx, d.Storage.Objects, one.Object)
		if err != nil {
			return nil, err
		}
		if one.found && info.Incarnation == one.Incarnation {
			all = append(all, storage.Loss{Object: one.Object, What: one.key + " is damaged", State: true})
		}
	}
	return all, nil
}

var errFull = errs.New(errs.Unavailable, "", "The disk is full.")

func (d disk) WriteFile(ctx context.Context, name id.Object, r io.Reader) (storage.Upload, error) {
	if d.full.Load() {
		return storage.Upload{}, errFull
	}
	return d.Storage.WriteFile(ctx, name, r)
}

// settle ends the faults, and waits until the stations have done what they can.
func (m *maintenance) settle() {
	m.heal()
	for _, s := range m.members() {
		r := s.now()
		if err := retry(func() error { return r.registry.SetDrained(r.ctx, s.name, false) }); err != nil {
			m.checker.fail("cannot undo the drain of %s: %v", s.name, err)
		}
	}
	time.Sleep(2 * settled)
}

// check compares the home with the acknowledged writes, and then accepts any loss that keeps the script from opening.
func (m *maintenance) check() {
	home := m.find(m.members()[0].now().Home(object)).now()
	if home == nil {
		m.checker.fail("the script has no home")
		return
	}
	if home.lacksReplica() {
		m.checkUnavailable(home)
		return
	}
	for _, key := range slices.Sorted(maps.Keys(m.acknowledged)) {
		name := m.acknowledged[key].name
		o, err := home.ledger.Load(home.ctx, name)
		if err != nil {
			m.t.Error(err)
		}
		present := slices.ContainsFunc(o.State, func(c storage.StateChange) bool { return c.Key == key })
		saved := slices.ContainsFunc(m.members(), func(s *station) bool { return s.hasConflictWith(key) })
		if !present && !saved && !o.LostState && !m.excused[key] && !m.wasDamagedInBranch(home, key) {
			m.checker.fail("%q of %s was acknowledged, and is lost without a report", key, name)
		}
	}
	time.Sleep(settled) // the loads above may have revealed damage
	for _, s := range m.members() {
		is := s.now().replicator.Status().Of(object)
		if is.Incomplete || is.Unwritable || !s.now().replicator.SyncProgress().Done {
			m.checker.fail("%s never catches up: %+v %+v", s.name, is, s.now().replicator.Problems())
		}
		if is.Damaged && !home.replicator.Status().Of(object).Damaged {
			m.checker.fail("%s is never repaired from the home", s.name)
		}
	}
	if !m.callInstance(instanceRequest{Call: 10_000, Name: "o:last"}, 0) {
		m.checker.fail("a call still fails without a fault: %+v", home.replicator.Problems())
	}
}

// checkUnavailable checks that a script that cannot open has lost a station to --force, and that it opens once the loss is accepted.
func (m *maintenance) checkUnavailable(home *run) {
	if !m.forced.Load() {
		m.checker.fail("the script is unavailable, although no removal was forced")
	}
	if m.callInstance(instanceRequest{Call: 10_000, Name: "o:last"}, 0) {
		m.checker.fail("the script accepts a write, although it lacks data")
	}
	home.acceptIncomplete()
	if !m.callInstance(instanceRequest{Call: 10_001, Name: "o:last"}, 0) {
		m.checker.fail("a call still fails after the loss was accepted")
	}
}

// wasDamagedInBranch reports whether a write was damaged in a replica that the history has not continued from. Its only disk has lost it.
func (m *maintenance) wasDamagedInBranch(home *run, key string) bool {
	return slices.ContainsFunc(m.allDamage, func(d *damage) bool {
		tip, err := home.dispatch.Tip(home.ctx, d.Object)
		return err == nil && d.key == key && !tip.Replica().Contains(lineage.CommitIDOf(d.ObjectInfo))
	})
}

// lacksReplica reports whether the station tells health that the object has no complete replica.
func (r *run) lacksReplica() bool {
	return slices.ContainsFunc(r.replicator.Problems(), func(p replication.Problem) bool {
		return p.Err != nil && errs.From(p.Err).Code == replication.CodeIncomplete
	})
}

// acceptIncomplete does what "station accept-loss" does for an object without a complete replica.
func (r *run) acceptIncomplete() {
	r.tracef("%s accepts %v", r.name, r.replicator.AcceptIncomplete(r.ctx, object))
}
