package cluster

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/dbbasic/station/framework/cluster/replica"
	"github.com/dbbasic/station/framework/internal/rpc"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// A new home copies what it lacks before it opens an object, and calls fail meanwhile. In a planned change of home,
// the old one therefore keeps serving until the new one has nearly caught up.

// stallPause is how long the balancer waits after all targets have stalled. Several heartbeats report that meanwhile.
const stallPause = 5 * heartbeatInterval

// handovers is the state of the planned moves that this station is waiting for. It is part of each Report.
type handovers struct {
	mu      sync.Mutex
	backlog int    // the sum over all waits; each counts at least 1
	stalled string // why this station's drain has stalled; empty while it is trying
}

func (h *handovers) addBacklog(n int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.backlog += n
}

func (h *handovers) setStalled(why string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.stalled = why
}

func (h *handovers) describe(r *Report) {
	h.mu.Lock()
	defer h.mu.Unlock()
	r.Backlog = h.backlog
	r.Stalled = h.stalled
}

func (n *Node) responds(station id.Station) bool {
	return station == n.me.Station || slices.Contains(n.Active(), station)
}

// canWait reports whether an object can stay at its home until another station has caught up. A home that is in
// trouble hands over at once, and a damaged replica may never catch up.
func (n *Node) canWait(object id.Object, from, to id.Station) bool {
	l, _ := n.Registry.Ownership(object)
	isSound := n.reportOf(from).Replicas.Of(object) == replica.Condition{}
	return l.IsOpen() && n.responds(from) && isSound && !n.reportOf(to).Replicas.Of(object).Damaged
}

// awaitCaughtUp waits until a station has nearly caught up with those of a home's objects that can wait. After an
// error, it returns the objects that must not move.
func (n *Node) awaitCaughtUp(ctx context.Context, from, to id.Station, objects []id.Object) ([]id.Object, error) {
	cannotWait := func(object id.Object) bool { return !n.canWait(object, from, to) }
	objects = slices.DeleteFunc(slices.Clone(objects), cannotWait)
	s := n.service.Load()
	if len(objects) == 0 || s == nil || s.AwaitCaughtUp == nil {
		return nil, nil
	}
	counted := 0
	count := func(left int) {
		n.handovers.addBacklog(left - counted)
		counted = left
	}
	count(len(objects))
	defer count(0)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	progress := func(left int) {
		count(max(left, 1))
		for _, station := range []id.Station{from, to} {
			if !n.responds(station) {
				cancel(homeDown("Station %q has stopped responding. Nothing was moved.", station))
			}
		}
	}
	return s.AwaitCaughtUp(ctx, replica.Handover{From: from, To: to, Scripts: objects, Progress: progress})
}

// isStall reports whether err means that a station does not catch up, as opposed to a reason to try again at once.
func isStall(err error) bool { return err != nil && errs.From(err).Code == replica.CodeLagging }

// shedding is a batch of objects that the balancer is handing over in the background.
type shedding struct {
	why    reason
	cancel context.CancelFunc
	done   chan struct{} // closed when the objects have been reassigned, or the attempt has failed

	// These fields are valid once done is closed.
	moved  []id.Object
	stalls map[id.Station]error // of the targets that did not catch up
	ended  time.Time
}

// startShedding hands objects over to the given stations, each batch once its station has nearly caught up.
func (k *balancer) startShedding(why reason, to map[id.Object]id.Station, least fitness) {
	ctx, cancel := context.WithCancel(k.ctx)
	batch := &shedding{why: why, cancel: cancel, done: make(chan struct{})}
	k.shedding = batch
	byStation := map[id.Station][]id.Object{}
	for object, station := range to {
		byStation[station] = append(byStation[station], object)
	}
	k.tasks.Go(func() {
		defer close(batch.done)
		defer cancel()
		var mu sync.Mutex
		batch.stalls = rpc.Gather(slices.Collect(maps.Keys(byStation)), func(station id.Station) (error, bool) {
			moved, err := k.handOver(ctx, why, byStation[station], station, least)
			if err != nil && ctx.Err() == nil { // the objects keep running here
				k.log.Warn("cannot move objects to a peer; retrying", "reason", why, "station", station, "error", err)
			}
			mu.Lock()
			defer mu.Unlock()
			batch.moved = append(batch.moved, moved...)
			return err, isStall(err)
		})
		batch.ended = time.Now()
	})
}

// withoutStalled removes the stations that have not caught up in an earlier attempt, so that the others get a turn.
func (k *balancer) withoutStalled(all []stationLoad) []stationLoad {
	return slices.DeleteFunc(all, func(s stationLoad) bool { return k.stalls[s.id] != nil })
}

// noteStuck is called while no station is left to try. It reports the stall of a drain, and starts over after a pause.
func (k *balancer) noteStuck(why reason) {
	if len(k.stalls) == 0 {
		return
	}
	if k.stuckAt.IsZero() {
		k.stuckAt = time.Now()
	}
	if time.Since(k.stuckAt) > stallPause {
		k.forgetStalls()
	} else if why == isDrained {
		first := slices.Min(slices.Collect(maps.Keys(k.stalls)))
		k.handovers.setStalled(errs.From(k.stalls[first]).Text())
	}
}

func (k *balancer) forgetStalls() {
	clear(k.stalls)
	k.stuckAt = time.Time{}
	k.handovers.setStalled("")
}

// handOver moves those of this station's objects to a peer that it has nearly caught up with, and returns them.
func (n *Node) handOver(
	ctx context.Context, why reason, objects []id.Object, to id.Station, least fitness,
) (moved []id.Object, _ error) {
	lagging, err := n.awaitCaughtUp(ctx, n.me.Station, to, objects)
	if err != nil && !isStall(err) {
		return nil, err
	}
	// Anything may have changed during the wait.
	me, _ := n.Registry.Station(n.me.Station)
	isUndone := why == isDrained && !me.Drained
	if ctx.Err() != nil || isUndone || n.restoring() {
		return nil, nil
	}
	target := slices.DeleteFunc(n.stationLoads(nil), func(s stationLoad) bool { return s.id != to })
	moved = slices.DeleteFunc(objects, func(object id.Object) bool {
		return n.Home(object) != n.me.Station || slices.Contains(lagging, object)
	})
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	if failed := n.move(ctx, moved, target, least); failed != nil {
		return nil, failed
	}
	return moved, err
}

// changeReason drops the handover in progress and the earlier stalls, unless they have the given reason.
func (k *balancer) changeReason(why reason) {
	if k.shedding != nil && k.shedding.why != why {
		k.shedding.cancel()
		k.shedding = nil
		k.forgetStalls()
	}
}

// shedDone reports whether the last batch of shed objects is open on the new homes, or has timed out. This keeps a
// station from shedding objects faster than its peers can open them. After a timeout, the next batch starts early.
func (k *balancer) shedDone() bool {
	batch := k.shedding
	if batch == nil {
		return true
	}
	select {
	case <-batch.done:
	default:
		return false
	}
	maps.Copy(k.stalls, batch.stalls)
	batch.stalls = nil
	return k.allOpen(batch.moved) || time.Since(batch.ended) > moveTimeout
}
