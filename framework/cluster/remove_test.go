package cluster

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/cluster/replica"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/testenv"
)

// reportReplicas makes a station report a condition for the given objects, or for all if there are none. It waits until peer has heard it.
func (m *member) reportReplicas(peer *member, is replica.Condition, objects ...id.Object) {
	m.t.Helper()
	status := replica.Status{Default: is}
	if len(objects) > 0 {
		status = replica.Status{Exceptions: map[id.Object]replica.Condition{}}
	}
	for _, object := range objects {
		status.Exceptions[object] = is
	}
	m.replicas.Store(&status)
	testenv.Until(m.t, "the peer has the report", func() bool {
		return peer.reaches(m.me.Station)() && peer.reportOf(m.me.Station).Replicas.Of(append(objects, "any")[0]) == is
	})
}

// pair returns two stations. The first one runs two objects, which is too few for rebalancing.
func pair(t *testing.T) (a, b *member) {
	a = bootstrap(t)
	a.adopt(2)
	b = a.join()
	testenv.Until(t, "the stations are connected", func() bool { return a.reaches("station2")() && b.reaches("station1")() })
	return a, b
}

// scrubFunc is a RemovalChecks that finds no conflicts.
type scrubFunc func(context.Context) error

func (f scrubFunc) Scrub(ctx context.Context, _ id.Station) error  { return f(ctx) }
func (scrubFunc) CheckRemovable(context.Context, id.Station) error { return nil }

var noConflicts = scrubFunc(func(context.Context) error { return nil })

// TestRemoveNeedsScrub checks that a station stays unless the other one has verified its replicas, or the operator uses force.
func TestRemoveNeedsScrub(t *testing.T) {
	t.Parallel()
	a, _ := pair(t)
	a.opts.stallTimeout = peerTimeout
	fails := scrubFunc(func(context.Context) error { return errs.New(errs.Unavailable, "", "Storage is down.") })
	hangs := scrubFunc(func(ctx context.Context) error {
		<-ctx.Done()
		return nil
	})
	testenv.Until(t, "the objects are open", func() bool { return a.allOpen([]id.Object{"o00", "o01"}) })
	for want, scrub := range map[string]scrubFunc{"Storage is down": fails, "It has read nothing": hangs} {
		_, err := a.Remove(t.Context(), "station2", false, scrub)
		if !errs.Is(err, errs.Conflict) || !strings.Contains(err.Error(), "station1 cannot verify its data. "+want) {
			t.Errorf("got %v, want a refusal with %q", err, want)
		}
		if s, known := a.Registry.Station("station2"); !known || s.Drained {
			t.Fatalf("after the refusal, station2 is %+v", s)
		}
	}
	if _, err := a.Remove(t.Context(), "station2", true, fails); err != nil {
		t.Errorf("with force: %v", err)
	}
}

// TestRemoveNeedsCompleteReplicas checks that a removal hands over what it can, and goes on without the rest only by force.
func TestRemoveNeedsCompleteReplicas(t *testing.T) {
	t.Parallel()
	a, b := pair(t)
	b.reportReplicas(a, replica.Condition{Incomplete: true}, "o01")
	b.opts.stallTimeout = peerTimeout
	if err := b.remove("station1"); !errs.Is(err, errs.Conflict) || !strings.Contains(err.Error(), "o01") {
		t.Fatalf("got %v, want a refusal that names o01", err)
	}
	if s, known := b.Registry.Station("station1"); !known || s.Drained || b.Home("o01") != "station1" {
		t.Errorf("after the refusal, station1 is %+v, and o01 runs on %s", s, b.Home("o01"))
	}
	if err := b.Drain(t.Context(), "station1", false); err != nil {
		t.Fatal(err)
	}
	testenv.Until(t, "only the complete object has moved", b.hasCounts(1, 1))
	lost, err := b.Remove(t.Context(), "station1", true, noConflicts)
	if l, _ := b.Registry.Ownership("o00"); err != nil || !slices.Equal(lost, []id.Object{"o01"}) || l.Abandoned != "" {
		t.Errorf("with force: got %q, %v and %+v; want to lose only o01", lost, err, l)
	}
}

// TestRemoveWaitsWhileCopying checks that a drain may take longer than the timeout, as long as data arrives.
func TestRemoveWaitsWhileCopying(t *testing.T) {
	t.Parallel()
	a, b := pair(t)
	b.reportReplicas(a, replica.Condition{Incomplete: true})
	b.opts.stallTimeout = peerTimeout
	b.copying.Store(true)
	copied := time.AfterFunc(2*peerTimeout, func() { b.replicas.Store(&replica.Status{}) })
	if err := b.remove("station1"); err != nil || copied.Stop() || !b.hasCounts(0, 2)() {
		t.Errorf("got %v and the homes %v, want a removal after the copy", err, b.Registry.HomeCounts())
	}
}

func TestRemoveDeadStation(t *testing.T) {
	t.Parallel()
	a, b := pair(t)
	if err := a.Move(t.Context(), "o00", "station2"); err != nil {
		t.Fatal(err)
	}
	a.reportReplicas(b, replica.Condition{Incomplete: true}, "o00")
	b.stop()
	if err := a.remove("station2"); !errs.Is(err, errs.Conflict) || !strings.Contains(err.Error(), "complete replica of o00") {
		t.Errorf("got %v, want a refusal that names o00", err)
	}
}

// TestRemoveKeepsMajority checks that a running voter stays while the cluster needs its vote.
func TestRemoveKeepsMajority(t *testing.T) {
	t.Parallel()
	a := bootstrap(t)
	_, c := a.join(), a.join()
	testenv.Until(t, "there are three voters", func() bool {
		return len(slices.DeleteFunc(a.Members().Members, func(m Member) bool { return !m.Voter })) == 3
	})
	c.stop()
	testenv.Until(t, "no station reaches station3", func() bool { return a.reachable()["station2"] && !a.reachable()["station3"] })
	if err := a.remove("station2"); err == nil || errs.From(err).Code != "no_majority" {
		t.Errorf("got %v, want a refusal", err)
	}
	for _, station := range []id.Station{"station3", "station2"} {
		if err := a.remove(station); err != nil {
			t.Errorf("removing %s: %v", station, err)
		}
	}
}

// TestFullStationHandsOver checks that a station that cannot write keeps its objects only while no other can.
func TestFullStationHandsOver(t *testing.T) {
	t.Parallel()
	a, b := pair(t)
	full := replica.Condition{Unwritable: true}
	b.reportReplicas(a, full)
	a.reportReplicas(b, full)
	if err := a.Move(t.Context(), "o00", "station2"); err == nil || errs.From(err).Code != "replica_unwritable" {
		t.Errorf("moving to a full station: got %v, want a refusal", err)
	}
	time.Sleep(takeoverDelay + 2*heartbeatInterval) // there is no event to wait for: nothing should move
	if !a.hasCounts(2, 0)() {
		t.Errorf("objects moved to a full station: %v", a.Registry.HomeCounts())
	}
	b.reportReplicas(a, replica.Condition{})
	testenv.Until(t, "the objects run on station2", a.hasCounts(0, 2))
}

func TestDamagedObjectMoves(t *testing.T) {
	t.Parallel()
	a, b := pair(t)
	a.replicas.Store(&replica.Status{Default: replica.Condition{Damaged: true}, UnknownLoss: true})
	time.Sleep(3 * heartbeatInterval) // there is no event to wait for: nothing should move
	if !a.hasCounts(2, 0)() {
		t.Errorf("objects moved although the peer may lack the lost commits: %v", a.Registry.HomeCounts())
	}
	a.reportReplicas(b, replica.Condition{Damaged: true}, "o01")
	testenv.Until(t, "o01 runs on the intact station", func() bool { return a.hasCounts(1, 1)() && a.Home("o01") == "station2" })
}

// TestRemoveKeepsIntactReplica checks that a drained station runs an object again if the home's replica is damaged, until that is repaired.
func TestRemoveKeepsIntactReplica(t *testing.T) {
	t.Parallel()
	a, b := pair(t)
	if err := a.Drain(t.Context(), "station2", false); err != nil {
		t.Fatal(err)
	}
	a.reportReplicas(b, replica.Condition{Damaged: true}, "o01")
	a.opts.stallTimeout = peerTimeout
	if err := a.remove("station2"); !errs.Is(err, errs.Conflict) {
		t.Fatalf("got %v, want a refusal", err)
	}
	testenv.Until(t, "o01 runs on the intact station", a.hasCounts(1, 1))
	a.reportReplicas(b, replica.Condition{})
	testenv.Until(t, "o01 is back after the repair", a.hasCounts(2, 0))
}

// TestTakeoverPrefersCompleteReplica checks the order of the grades: a full or drained station with the data beats one without.
func TestTakeoverPrefersCompleteReplica(t *testing.T) {
	t.Parallel()
	all := []stationLoad{
		{id: "dead", best: down},
		{id: "incomplete", best: intact, replicas: replica.Status{Default: replica.Condition{Incomplete: true}}},
		{id: "full", best: complete},
		{id: "drained", best: writable},
		{id: "syncing", best: willing},
		{id: "damaged", best: intact, replicas: replica.Status{Default: replica.Condition{Damaged: true}}},
		{id: "intact", best: intact, homes: 100},
	}
	for i := 1; i < len(all); i++ {
		if to := spread([]id.Object{"shop"}, all[:i+1], responds)["shop"]; to != all[i].id {
			t.Errorf("got %q, want %q", to, all[i].id)
		}
	}
}
