package replication

import (
	"context"
	"time"

	"github.com/dbbasic/station/framework/internal/rpc"
	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// Positions describes an object's replicas on this station and on the reachable peers.
func (c *Replicator) Positions(ctx context.Context, object id.Object) map[id.Station]Head {
	ctx, cancel := context.WithTimeout(ctx, restartTimeout)
	defer cancel()
	all := rpc.Gather(c.Peers.Active(), func(station id.Station) (position Head, known bool) {
		// Bypass the batch, where a request for the same object may carry an epoch.
		at, err := c.remote.yield(ctx, station, map[id.Object]uint64{object: 0})
		position, known = at[object]
		return position, known && err == nil
	})
	if o := c.objectState(object); o.known || !c.Ledger.isComplete(object.Script()) {
		all[c.Station] = c.describe(object, o.at)
	}
	return all
}

// replicaTimeout limits how long AwaitReplica waits while no station is copying the object.
const replicaTimeout = 5 * time.Second

// AwaitReplica waits until another station has stored the durable commits of an object that is open on this station. It returns at once
// if the cluster has no other station. Errors: errs.Unavailable if the object is not open here, or after replicaTimeout.
func (c *Replicator) AwaitReplica(ctx context.Context, object id.Object) error {
	return c.awaitReplica(ctx, object, false)
}

// AwaitReplicaUnlessJoining is like AwaitReplica, but also returns if all peers are still making their first copy of
// the object's script, and have promised to include the commits. No peer can then take over without them.
func (c *Replicator) AwaitReplicaUnlessJoining(ctx context.Context, object id.Object) error {
	return c.awaitReplica(ctx, object, true)
}

func (c *Replicator) awaitReplica(ctx context.Context, object id.Object, unlessJoining bool) error {
	if len(c.Registry.Stations()) == 1 {
		return nil
	}
	own := c.objectState(object)
	if !own.open {
		return model.MovingError(object)
	}
	for since := time.Now(); ctx.Err() == nil && time.Since(since) < replicaTimeout; {
		timeutil.Sleep(ctx, batchInterval)                             // commits wait about this long in the queues
		if l, _ := c.Registry.Ownership(object); l.Epoch > own.epoch { // the peers no longer accept this station's commits
			return model.MovingError(object)
		}
		peers := c.Positions(ctx, object)
		delete(peers, c.Station)
		for _, at := range peers {
			if at.Timeline == own.at.Timeline && at.Position >= own.at.Position {
				return nil
			}
			if at.Copying {
				since = time.Now()
			}
		}
		if unlessJoining && c.requireOfAll(ctx, peers, requirement{object, own.epoch}) {
			return nil
		}
	}
	return errs.New(errs.Unavailable, "", "No other station has stored the latest changes to %q. Check \"station health\".", object)
}

// requirement asks a station not to count its replica as complete before it has an object's current commits.
type requirement struct {
	Object id.Object `json:"object"`
	Epoch  uint64    `json:"epoch"` // in which the requesting station is the object's home
}

// requireOfAll reports whether all peers have accepted a requirement. heads has the peers that have just responded.
func (c *Replicator) requireOfAll(ctx context.Context, heads map[id.Station]Head, q requirement) bool {
	var peers []id.Station
	for _, s := range c.Registry.Stations() {
		if s.ID == c.Station {
			continue
		}
		// A silent peer may be complete, and one that has no catch-up to make is about to receive the commits.
		if head := heads[s.ID]; !head.Incomplete || !head.Scheduled {
			return false
		}
		peers = append(peers, s.ID)
	}
	ctx, cancel := context.WithTimeout(ctx, replicaTimeout)
	defer cancel()
	accepted := rpc.Gather(peers, func(peer id.Station) (struct{}, bool) {
		ok, err := c.remote.require(ctx, peer, q)
		return struct{}{}, ok && err == nil
	})
	return len(accepted) == len(peers)
}

// require serves requireOfAll. It reports whether this station accepts the requirement.
func (c *Replicator) require(_ context.Context, from id.Station, q requirement) (bool, error) {
	if l, _ := c.Registry.Ownership(q.Object); l.Home != from || l.Epoch != q.Epoch {
		return false, nil // the next catch-up might not be with that home
	}
	accepted, err := c.Ledger.require(q.Object)
	if accepted {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.scheduleCatchUp(q.Object, from, q.Epoch)
	}
	return accepted, err
}
