package replication

import (
	"context"

	"github.com/dbbasic/station/framework/internal/fanout"
	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/id"
)

// Positions returns the heads of an object's replicas on this station and on the reachable peers.
func (c *Replicator) Positions(ctx context.Context, object id.Object) map[id.Station]lineage.CommitID {
	ctx, cancel := context.WithTimeout(ctx, restartTimeout)
	defer cancel()
	all := fanout.Gather(c.Peers.Active(), func(station id.Station) (position lineage.CommitID, known bool) {
		var at map[id.Object]lineage.CommitID
		// Bypass the batch, where a request for the same object may carry an epoch.
		err := c.Peers.Request(ctx, station, yieldPath, map[id.Object]uint64{object: 0}, &at)
		position, known = at[object]
		return position, known && err == nil
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	if o := c.objects[object]; o != nil && o.known {
		all[c.Station] = o.at
	}
	return all
}
