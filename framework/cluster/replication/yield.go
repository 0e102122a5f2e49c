package replication

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/dbbasic/station/framework/cluster"
	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/id"
)

const (
	// restartTime is how long a home that was started again asks whether another copy is further.
	restartTime = time.Second
	// yieldTime is how long a station waits for a call that runs before it answers without that
	// object; it is asked again.
	yieldTime = 100 * time.Millisecond
)

// errFinishing leaves an object out of the response to a new home, which then asks again.
var errFinishing = errors.New("the object is finishing its jobs")

// ask asks all other stations how far their copies are, and before an epoch begins also to take no
// more commits of earlier ones. If the epoch has begun, this station was only started again, and waits
// for nobody longer than restartTime.
func (c *Copies) ask(ctx context.Context, object id.Object, l lineage.Line) (map[id.Station]lineage.Place, error) {
	epoch := l.Epoch
	if l.Open() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, restartTime)
		defer cancel()
		epoch = 0
	}
	copies, began := map[id.Station]lineage.Place{}, time.Now()
	for {
		var left []id.Station
		for _, s := range c.Registry.Stations() {
			if _, has := copies[s.ID]; !has && s.ID != c.Station {
				left = append(left, s.ID)
			}
		}
		maps.Copy(copies, cluster.Gather(left, func(station id.Station) (lineage.Place, bool) {
			at, err := c.yields(station).ask(ctx, object, epoch)
			position, known := at[object]
			return position, known && err == nil
		}))
		if c.allHaveAnswered(copies, began) {
			return copies, nil
		}
		pause(ctx, yieldTime/10)
		switch now, _ := c.Registry.Line(object); {
		case l.Open() && ctx.Err() != nil:
			return copies, nil
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case now.Home != l.Home || now.Epoch != l.Epoch:
			return nil, c.moved(object)
		}
	}
}

// allHaveAnswered reports whether no other station is waited for. A station that is not active gets
// restartTime all the same, since who has just come back from a partition knows of nobody that is
// active; but not for each object anew.
func (c *Copies) allHaveAnswered(copies map[id.Station]lineage.Place, began time.Time) bool {
	active := c.Peers.Active()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.Registry.Stations() {
		if _, has := copies[s.ID]; has || s.ID == c.Station {
			continue
		}
		if slices.Contains(active, s.ID) || time.Since(began) < restartTime && time.Since(c.silent[s.ID]) > restartTime {
			return false
		}
		c.silent[s.ID] = time.Now()
	}
	return true
}

// yields makes one question for a station of what many objects ask it.
func (c *Copies) yields(station id.Station) *batch[uint64, map[id.Object]lineage.Place] {
	c.mu.Lock()
	defer c.mu.Unlock()
	b := c.asking[station]
	if b == nil {
		b = &batch[uint64, map[id.Object]lineage.Place]{}
		b.do = func(ctx context.Context, epochs map[id.Object]uint64) (at map[id.Object]lineage.Place, err error) {
			ctx, cancel := context.WithTimeout(ctx, restartTime)
			defer cancel()
			return at, c.Peers.Ask(ctx, station, yieldPath, epochs, &at)
		}
		c.asking[station] = b
	}
	return b
}

// yield tells a home that wants to begin epochs how far this station's copies are, and stops their
// objects. An epoch of 0 only asks. Objects that do not stop within yieldTime are left out, and so
// are those for which a later home has asked.
func (c *Copies) yield(ctx context.Context, _ id.Station, epochs map[id.Object]uint64) (map[id.Object]lineage.Place, error) {
	ctx, cancel := context.WithTimeout(ctx, yieldTime)
	defer cancel()
	var mu sync.Mutex
	var all errgroup.Group
	all.SetLimit(beginsAtOnce)
	copies := make(map[id.Object]lineage.Place, len(epochs))
	for object, epoch := range epochs {
		all.Go(func() error {
			if at, err := c.yieldOne(ctx, object, epoch); err == nil {
				mu.Lock()
				defer mu.Unlock()
				copies[object] = at
			}
			return nil
		})
	}
	return copies, all.Wait()
}

func (c *Copies) yieldOne(ctx context.Context, object id.Object, epoch uint64) (lineage.Place, error) {
	unlock, err := c.writing.lock(ctx, object)
	if err != nil {
		return lineage.Place{}, err
	}
	defer unlock()
	c.mu.Lock()
	o := c.object(object)
	if epoch == 0 || epoch < o.yielded || !o.open {
		defer c.mu.Unlock()
		if epoch > 0 && epoch < o.yielded {
			return lineage.Place{}, c.moved(object)
		}
		o.yielded = max(o.yielded, epoch)
		return o.at, nil
	}
	if c.Finishing != nil && c.Finishing(object) {
		c.mu.Unlock()
		return lineage.Place{}, errFinishing
	}
	o.yielded = epoch
	c.mu.Unlock()
	tip, err := c.Dispatch.Yield(ctx, object)
	if err != nil {
		return lineage.Place{}, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	o.open, o.at = false, tip.Place()
	return o.at, nil
}
