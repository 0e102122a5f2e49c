package replication

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/dbbasic/station/framework/cluster/replica"
	"github.com/dbbasic/station/framework/internal/rpc"
	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/id"
)

const (
	// restartTimeout is how long a restarted home waits to learn whether another replica is ahead.
	restartTimeout = time.Second
	// yieldTimeout is how long a station waits for a running call to finish. After that, the station omits the call's object from
	// its response, and the new home retries.
	yieldTimeout = 100 * time.Millisecond
)

// errFinishing causes an object to be omitted from the response to a new home. The new home then retries.
var errFinishing = errors.New("the object is finishing its jobs")

// Head describes a replica to another station.
type Head struct {
	lineage.CommitID
	replica.Condition
	Instances bool   `json:"instances,omitzero"` // the station has instances of this script
	Synced    uint64 `json:"synced,omitzero"`    // see object.synced
	Copying   bool   `json:"copying,omitzero"`   // a catch-up is running, and has not failed repeatedly
	Scheduled bool   `json:"scheduled,omitzero"` // like Copying, but the catch-up may still be waiting for its turn
}

// Missing returns the minimum number of commits that a replica lacks, given the home's head. A script's replica lacks at least one until
// its station has caught up with the script's instances.
func (h Head) Missing(home Head) uint64 {
	n := home.Position.Number() - min(home.Position.Number(), h.Position.Number())
	if h.Incomplete || h.Timeline != home.Timeline || home.Instances && h.Synced < home.Synced {
		n = max(n, 1)
	}
	return n
}

func (c *Replicator) describe(object id.Object, at lineage.CommitID) Head {
	c.mu.Lock()
	w := c.pulls.wanted[object]
	scheduled := w != nil && w.failures < maxCountedAttempts
	copying := scheduled && w.running
	c.mu.Unlock()
	return Head{
		CommitID:  at,
		Condition: c.condition(object.Script()),
		Instances: lister{c}.count(object) > 0,
		Synced:    c.objectState(object).synced,
		Copying:   copying,
		Scheduled: scheduled,
	}
}

// furthest is like lineage.Furthest, but prefers a station whose replica has no fault.
func furthest(replicas map[id.Station]lineage.CommitID, stations map[id.Station]Head) (id.Station, lineage.CommitID) {
	best, at := lineage.Furthest(replicas)
	for _, station := range slices.Sorted(maps.Keys(replicas)) {
		if replicas[station] == at && stations[station].Condition == (replica.Condition{}) {
			return station, at
		}
	}
	return best, at
}

func anySynced(stations map[id.Station]Head, epoch uint64) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(stations)), func(y Head) bool { return y.Synced == epoch })
}

// pollReplicas requests the heads of all peers' replicas. Before an epoch starts, it also tells the peers to reject commits from
// earlier epochs. If the epoch has already started, this station has merely restarted, and waits at most restartTimeout.
func (c *Replicator) pollReplicas(ctx context.Context, object id.Object, l lineage.Ownership) (map[id.Station]Head, error) {
	epoch := l.Epoch
	if l.IsOpen() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, restartTimeout)
		defer cancel()
		epoch = 0
	}
	replicas, start := map[id.Station]Head{}, time.Now()
	for {
		var left []id.Station
		for _, s := range c.Registry.Stations() {
			if _, has := replicas[s.ID]; !has && s.ID != c.Station {
				left = append(left, s.ID)
			}
		}
		maps.Copy(replicas, rpc.Gather(left, func(station id.Station) (Head, bool) {
			at, err := c.yields(station).request(ctx, object, epoch)
			position, known := at[object]
			return position, known && err == nil
		}))
		// The former home may still be running a call, so only a takeover may go on without it.
		_, yielded := replicas[l.Former]
		awaitsFormer := !yielded && slices.Contains(left, l.Former) && !c.Peers.Lost(l.Former)
		if !awaitsFormer && c.allResponded(replicas, start) {
			return replicas, nil
		}
		timeutil.Sleep(ctx, yieldTimeout/10)
		switch now, _ := c.Registry.Ownership(object); {
		case l.IsOpen() && ctx.Err() != nil: // commits that only a silent peer has become a conflict, and checkComplete covers the rest
			return replicas, nil
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case now.Home != l.Home || now.Epoch != l.Epoch:
			return nil, model.MovingError(object)
		}
	}
}

// allResponded reports whether pollReplicas can stop waiting. It waits restartTimeout even for inactive stations,
// because after a partition no peer is known to be active yet. That wait is not repeated for each object.
func (c *Replicator) allResponded(replicas map[id.Station]Head, start time.Time) bool {
	active := c.Peers.Active()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.Registry.Stations() {
		if _, has := replicas[s.ID]; has || s.ID == c.Station {
			continue
		}
		if slices.Contains(active, s.ID) || time.Since(start) < restartTimeout && time.Since(c.unreachable[s.ID]) > restartTimeout {
			return false
		}
		c.unreachable[s.ID] = time.Now()
	}
	return true
}

// yields returns the batch that combines yield requests to a station.
func (c *Replicator) yields(station id.Station) *batch[uint64, map[id.Object]Head] {
	c.mu.Lock()
	defer c.mu.Unlock()
	b := c.yieldBatches[station]
	if b == nil {
		b = &batch[uint64, map[id.Object]Head]{}
		b.do = func(ctx context.Context, epochs map[id.Object]uint64) (map[id.Object]Head, error) {
			ctx, cancel := context.WithTimeout(ctx, restartTimeout)
			defer cancel()
			return c.remote.yield(ctx, station, epochs)
		}
		c.yieldBatches[station] = b
	}
	return b
}

// yield stops the given objects for a new home, and returns the heads of their local replicas. An epoch of 0 only queries the head.
// The result omits objects that do not stop within yieldTimeout, and objects that a later home has already requested.
func (c *Replicator) yield(ctx context.Context, _ id.Station, epochs map[id.Object]uint64) (map[id.Object]Head, error) {
	ctx, cancel := context.WithTimeout(ctx, yieldTimeout)
	defer cancel()
	var mu sync.Mutex
	var all errgroup.Group
	all.SetLimit(maxConcurrentStarts)
	replicas := make(map[id.Object]Head, len(epochs))
	for object, epoch := range epochs {
		all.Go(func() error {
			if at, err := c.yieldOne(ctx, object, epoch); err == nil {
				mu.Lock()
				defer mu.Unlock()
				replicas[object] = c.describe(object, at)
			}
			return nil
		})
	}
	return replicas, all.Wait()
}

func (c *Replicator) yieldOne(ctx context.Context, object id.Object, epoch uint64) (lineage.CommitID, error) {
	if object.IsInstance() { // only a query, because an instance yields with its script
		return c.objectState(object).at, nil
	}
	if epoch > 0 {
		unfence, err := c.fences.Lock(ctx, object)
		if err != nil {
			return lineage.CommitID{}, err
		}
		defer unfence()
	}
	unlock, err := c.lockWriting(ctx, object)
	if err != nil {
		return lineage.CommitID{}, err
	}
	defer unlock()
	c.mu.Lock()
	o := c.object(object)
	if epoch == 0 || epoch < o.yielded || !o.open {
		defer c.mu.Unlock()
		if epoch > 0 && epoch < o.yielded {
			return lineage.CommitID{}, model.MovingError(object)
		}
		o.yielded = max(o.yielded, epoch)
		return o.at, nil
	}
	if c.Finishing != nil && c.Finishing(object) {
		c.mu.Unlock()
		return lineage.CommitID{}, errFinishing
	}
	o.yielded = epoch
	c.mu.Unlock()
	if err := c.Dispatch.Yield(ctx, object); err != nil {
		return lineage.CommitID{}, err
	}
	tip, err := c.Dispatch.Tip(ctx, object)
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case err == nil:
		o.at = tip.CommitID()
	case c.found.writable: // otherwise storage may never return, and Committed has seen every commit that was acknowledged
		return lineage.CommitID{}, err
	}
	o.open = false
	return o.at, nil
}
