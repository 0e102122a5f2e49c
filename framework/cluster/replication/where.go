package replication

import (
	"context"

	"github.com/dbbasic/station/framework/cluster"
	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/id"
)

// Positions says how far the copies of an object are: this station's, and those of the stations that
// answer.
func (c *Copies) Positions(ctx context.Context, object id.Object) map[id.Station]lineage.Place {
	ctx, cancel := context.WithTimeout(ctx, restartTime)
	defer cancel()
	all := cluster.Gather(c.Peers.Active(), func(station id.Station) (position lineage.Place, known bool) {
		var at map[id.Object]lineage.Place
		err := c.Peers.Ask(ctx, station, yieldPath, map[id.Object]uint64{object: 0}, &at) // not shared: others ask for epochs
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
