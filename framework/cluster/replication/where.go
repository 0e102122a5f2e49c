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
		for station, at := range c.Positions(ctx, object) {
			if station != c.Station && at.Timeline == own.at.Timeline && at.Position >= own.at.Position {
				return nil
			}
			if at.Copying {
				since = time.Now()
			}
		}
	}
	return errs.New(errs.Unavailable, "", "No other station has stored the latest changes to %q. Check \"station health\".", object)
}
