package replication

import (
	"context"
	"time"

	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// positionsItem gives the item that tells a station the positions that have changed since it was told
// last. Each is a commit that changes nothing and stands on itself. The caller holds c.mu, so the
// item stands in the queue behind all commits up to these positions.
func (c *Replicator) positionsItem(q *queue) item {
	i := item{at: time.Now(), announces: c.changes, losses: q.losses}
	if q.announced == c.changes {
		return i
	}
	var commits []storage.Commit
	for name, o := range c.objects {
		if o.open && o.change > q.announced {
			commits = append(commits, storage.Commit{Object: name, Position: uint64(o.at.Position), Sequence: uint64(o.at.Position), Incarnation: o.at.Session})
		}
	}
	i.body = c.encode(commits)
	return i
}

// compare asks a station for the positions of all objects that it is the home of, once it has
// become active: this station may have been started since, or may have just joined.
func (c *Replicator) compare(home id.Station) {
	ctx, cancel := context.WithTimeout(c.ctx, tick)
	defer cancel()
	var a positionsResponse
	if err := c.Peers.Request(ctx, home, positionsPath, struct{}{}, &a); err != nil {
		return // asked again in a second
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, at := range a.At {
		if o := c.object(name); o.at != at {
			c.scheduleCatchUp(name, home, at.Position.Epoch())
		}
	}
	c.heard[home] = a.All
}

// positionsResponse answers compare.
type positionsResponse struct {
	At  map[id.Object]lineage.CommitID `json:"at"`
	All bool                           `json:"all"` // the station has begun all epochs that it has to begin
}

func (c *Replicator) positions(context.Context, id.Station, struct{}) (positionsResponse, error) {
	lines := c.Registry.Ownerships()
	c.mu.Lock()
	defer c.mu.Unlock()
	a := positionsResponse{At: map[id.Object]lineage.CommitID{}, All: true}
	for name, l := range lines {
		if l.Home != c.Station {
			continue
		}
		if o := c.objects[name]; o != nil && o.open {
			a.At[name] = o.at
		} else {
			a.All = false
		}
	}
	return a, nil
}
