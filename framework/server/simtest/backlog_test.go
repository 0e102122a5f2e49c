package simtest_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/cluster/replica"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage/archive"
)

// In these histories, replicas have a backlog while something relies on them: a handover, a restore or a message.

const backlogKinds = 3

// TestBacklogHistories runs one history of each kind.
func TestBacklogHistories(t *testing.T) {
	useOneCPU(t)
	if *onlyHistory >= 0 {
		t.Log(checkBacklogHistory(t, *onlyHistory))
		return
	}
	for seed := range int64(backlogKinds) {
		checkBacklogHistory(t, seed)
	}
}

func checkBacklogHistory(t *testing.T, seed int64) string {
	t.Helper()
	o := simulateBacklog(t, seed, "")
	if o.failure != "" {
		t.Errorf("%s (rerun with -run TestBacklogHistories -history %d)", o.failure, seed)
	}
	return o.trace
}

// backlog is the state of one history. The first station starts as the home.
type backlog struct {
	*maintenance
	rand  *rand.Rand
	names []id.Object
}

func simulateBacklog(t *testing.T, seed int64, planted string) outcome {
	play := []func(*backlog){(*backlog).handOver, (*backlog).restore, (*backlog).join}[seed%backlogKinds]
	return runWorld(t, seed, planted, func(w *world) {
		w.silent.Store(false)
		w.loss = 0
		w.withInstances(false, seed%2 == 0)
		play(&backlog{maintenance: &maintenance{world: w, joined: map[*station]time.Time{}}, rand: rand.New(rand.NewSource(seed))})
	})
}

// begin starts a cluster whose stations all have some instances.
func (b *backlog) begin(stations, spare int) {
	b.beginWithSpare(stations, spare)
	b.moveTo(0)
	for i := range 4 + b.rand.Intn(20) {
		b.names = append(b.names, id.Object(fmt.Sprint(object, ":", i)))
		b.write(b.names[i], true)
	}
	time.Sleep(settled)
}

// write makes a call that must succeed, and returns the key that it has stored. Only a catch-up replicates a file.
func (b *backlog) write(name id.Object, file bool) string {
	q := instanceRequest{Call: int(b.calls.Add(1)), Name: name, File: file}
	if !b.callInstance(q, 0) {
		b.checker.fail("%s fails", text(q))
	}
	return writeKey(q.Call)
}

func (b *backlog) within(d time.Duration) time.Duration {
	return time.Duration(1 + b.rand.Int63n(int64(d)))
}

func (b *backlog) anyName() id.Object { return b.names[b.rand.Intn(len(b.names))] }

// handOver moves the script to a complete replica that lags, while a client writes.
func (b *backlog) handOver() {
	b.begin(2+b.rand.Intn(2), 0)
	home, next := b.stations[0], b.stations[1]
	via := b.members()[b.rand.Intn(len(b.members()))].now()
	next.slow.Store(true)
	for _, name := range b.names[1:] {
		b.write(name, true)
	}
	ctx, stop := context.WithCancel(b.t.Context())
	var client sync.WaitGroup
	client.Go(func() {
		for ; ctx.Err() == nil; pause(ctx, 300*time.Millisecond) {
			began := time.Now()
			b.write(b.names[0], false)
			if gap := time.Since(began); gap > 12*time.Second {
				b.checker.fail("the script was unavailable for %v", gap)
			}
		}
	})
	defer client.Wait()
	defer stop()

	if b.plant != plantNoRound {
		h := replica.Handover{From: home.name, To: next.name, Scripts: []id.Object{object}, Progress: func(int) {}}
		if _, err := via.replicator.AwaitCaughtUp(via.ctx, h); err != nil {
			b.checker.fail("the backlog shrinks, but the wait fails: %v", err)
		}
	}
	for _, name := range b.names[1:] {
		if d := differ(contentOf(next.now().storage, name), contentOf(home.now().storage, name)); d != "" {
			b.checker.fail("the handover starts with a backlog in %s: %q", name, d)
		}
	}
	next.slow.Store(false) // any copy would take up to 30 seconds, even that of the last few writes
	b.moveTo(1)
	time.Sleep(settled)
}

// moveTo makes the station with the given index the home. A change of the registry may fail, so it tries again.
func (b *backlog) moveTo(index int) {
	for done := false; !done; done = b.stations[0].now().Home(object) == b.stations[index].name {
		b.fault(step{what: "move", b: index}, 0)
		time.Sleep(3 * time.Second)
	}
}

// restore brings back deleted instances while the replicas are in trouble, and then loses the home.
func (b *backlog) restore() {
	b.begin(3, 0)
	home := b.stations[0].now()
	exports := map[id.Object][]byte{}
	for _, name := range b.names {
		exports[name] = home.export(name)
		b.do(0, name, "d")
	}
	time.Sleep(b.within(purged))

	var faults sync.WaitGroup
	defer faults.Wait()
	for _, s := range b.stations[1:] {
		what, long := []string{"slow", "slow", "full"}[b.rand.Intn(3)], b.within(time.Minute)
		faults.Go(func() { b.degrade(what, s, long) })
	}
	time.Sleep(time.Millisecond)
	for _, name := range b.names {
		home.restore(name, exports[name])
	}
	if via := b.stations[b.rand.Intn(3)].now(); b.plant != plantEarlyRestore {
		began := time.Now()
		err := via.replicator.AwaitReplicas(via.ctx, b.names, func(int) {})
		if err != nil && (errs.From(err).Code != replica.CodeLagging || time.Since(began) < 30*time.Second) {
			b.checker.fail("the restore fails after %v without a stall: %v", time.Since(began), err)
		}
		if err != nil { // it stays unfinished, and promises nothing
			return
		}
	}
	home.crash()
	faults.Wait()
	next := b.awaitHome(b.stations[1])
	for _, name := range b.names {
		if next == nil || !next.opened.Load() || !next.hasWrites(name) {
			b.checker.fail("the restore had finished, but the failover has lost %s", name)
		}
	}
}

func (r *run) export(name id.Object) []byte {
	from, err := r.storage.Export(r.ctx, name)
	if err != nil {
		r.t.Fatal(err)
	}
	defer from.Close() //nolint:errcheck // read-only
	export, err := io.ReadAll(from)
	if err != nil {
		r.t.Fatal(err)
	}
	return export
}

// restore imports an instance, as package backup does.
func (r *run) restore(name id.Object, export []byte) {
	err := r.dispatch.ReplaceInstance(r.ctx, name, true, func(after archive.After) error {
		var start bytes.Buffer
		if err := archive.WriteAfter(&start, after); err != nil {
			return err
		}
		_, err := r.ledger.Import(r.ctx, name, io.MultiReader(&start, bytes.NewReader(export)))
		return err
	})
	if err == nil {
		err = r.instances.Imported(r.ctx, name)
	}
	if err != nil {
		r.t.Fatal(err)
	}
}

// join adds a slow station to a cluster of one, and meanwhile makes the commits and waits of messages. The station
// could take over as soon as it is complete, so it must have every commit whose wait has ended by then.
func (b *backlog) join() {
	b.begin(1, 1)
	home, late := b.stations[0].now(), b.stations[1]
	late.slow.Store(true)
	for late.now() == nil { // a change of the registry may fail
		b.maintenance.join(home, late)
	}
	time.Sleep(4 * time.Second)
	restarts := time.Now().Add(b.within(2 * time.Minute))
	awaited := map[string]id.Object{}
	isComplete := func() bool { return !late.now().replicator.Status().Of(object).Incomplete }
	check := func() {
		for key, name := range awaited {
			if stateOf(late.now().storage, name)[key] == "" {
				b.checker.fail("%s is complete without %q of %s, on which a message may rely", late.name, key, name)
			}
		}
	}
	skipped := false
	for end := time.Now().Add(time.Hour); !isComplete(); time.Sleep(b.within(3 * time.Second)) {
		if time.Now().After(end) {
			b.checker.fail("the messages keep %s from becoming complete", late.name)
			return
		}
		if !restarts.IsZero() && time.Now().After(restarts) {
			restarts = time.Time{}
			late.crash()
			late.start()
		}
		name := b.anyName()
		key := b.write(name, b.rand.Intn(2) == 0)
		if home.replicator.AwaitReplicaUnlessJoining(home.ctx, name) == nil {
			awaited[key] = name
			skipped = skipped || stateOf(late.now().storage, name)[key] == ""
		}
	}
	check()
	if !skipped {
		b.checker.fail("every message has waited for the joining station")
	}
}

// TestSilentPeerCountsAsComplete checks that a message waits if any peer might take over without its commit.
func TestSilentPeerCountsAsComplete(t *testing.T) {
	playCondition(t, func(m *maintenance) {
		home, late := m.stations[0].now(), m.stations[3]
		late.slow.Store(true)
		m.join(home, late)
		m.stations[1].crash()
		m.stations[2].crash()
		time.Sleep(3 * time.Second)
		m.callInstance(instanceRequest{Call: 1, Name: "o:a", File: true}, 0)
		err := home.replicator.AwaitReplicaUnlessJoining(home.ctx, "o:a")
		if err == nil && stateOf(late.now().storage, "o:a")[writeKey(1)] == "" {
			t.Error("the wait has ended, although no other station has the commit")
		}
	})
}

// TestBacklogThatDoesNotShrink checks that a handover fails if changes arrive as fast as they are copied.
func TestBacklogThatDoesNotShrink(t *testing.T) {
	playCondition(t, func(m *maintenance) {
		home, next := m.stations[0].now(), m.stations[1]
		next.slow.Store(true)
		ctx, stop := context.WithCancel(m.t.Context())
		var client sync.WaitGroup
		client.Go(func() {
			for call := 1; ctx.Err() == nil; call++ {
				m.callInstance(instanceRequest{Call: call, Name: id.Object(fmt.Sprint("o:", call%4)), File: true}, 0)
				time.Sleep(time.Second)
			}
		})
		time.Sleep(5 * time.Second)
		h := replica.Handover{From: home.name, To: next.name, Scripts: []id.Object{object}, Progress: func(int) {}}
		lagging, err := home.replicator.AwaitCaughtUp(ctx, h)
		if err == nil || errs.From(err).Code != replica.CodeLagging || len(lagging) != 1 {
			t.Errorf("got %v and the lagging scripts %v, want %s", err, lagging, replica.CodeLagging)
		}
		stop()
		client.Wait()
	})
}

// TestHandoverAfterInterruptedPurge moves a script whose tombstone only the next home has purged.
func TestHandoverAfterInterruptedPurge(t *testing.T) {
	playCondition(t, func(m *maintenance) {
		home, next := m.stations[0].now(), m.stations[1].now()
		m.do(0, "o:a", "d")
		time.Sleep(time.Until(home.began.Add(45 * time.Second))) // between the two rounds
		m.stations[2].crash()
		time.Sleep(settled)
		if heads := home.replicator.Positions(home.ctx, "o:a"); heads[home.name].Position == 0 || heads[next.name].Position > 0 {
			t.Errorf("got the heads %v, want a tombstone only at the home", heads)
		}
		h := replica.Handover{From: home.name, To: next.name, Scripts: []id.Object{object}, Progress: func(int) {}}
		if _, err := home.replicator.AwaitCaughtUp(home.ctx, h); err != nil {
			t.Error(err)
		}
	})
}

// TestStopAfterMove checks that a peer that began to catch up with the previous home does not count as up to date.
func TestStopAfterMove(t *testing.T) {
	playCondition(t, func(m *maintenance) {
		m.stations[2].slow.Store(true)
		for call := range 20 {
			m.callInstance(instanceRequest{Call: call, Name: id.Object(fmt.Sprint("o:", call)), File: true}, 0)
		}
		m.fault(step{what: "move", b: 1}, 0)
		time.Sleep(5 * time.Second)
		m.stations[0].crash()
		m.callInstance(instanceRequest{Call: 100, Name: "o:19"}, 1)
		ctx, cancel := context.WithTimeout(m.t.Context(), time.Hour)
		defer cancel()
		m.stations[1].now().replicator.Stop(ctx)
		if stateOf(m.stations[2].now().storage, "o:19")[writeKey(100)] == "" {
			t.Error("the station has stopped before its only peer had the last write")
		}
	})
}

// TestStopWaitsForOnePeer checks that a clean stop ignores slow peers if another one has everything, and only then.
func TestStopWaitsForOnePeer(t *testing.T) {
	for _, hasFastPeer := range []bool{true, false} {
		playCondition(t, func(m *maintenance) {
			home := m.stations[0].now()
			m.stations[1].slow.Store(!hasFastPeer)
			m.stations[2].slow.Store(true)
			for call := range 20 {
				m.callInstance(instanceRequest{Call: call, Name: id.Object(fmt.Sprint("o:", call)), File: true}, 0)
			}
			ctx, cancel := context.WithTimeout(m.t.Context(), 25*time.Second)
			defer cancel()
			home.replicator.Stop(ctx)
			if waited := ctx.Err() != nil; waited == hasFastPeer || hasFastPeer && !m.stations[1].now().hasWrites("o:19") {
				t.Errorf("with a fast peer: %t; the stop ran out of time: %t", hasFastPeer, waited)
			}
		})
	}
}
