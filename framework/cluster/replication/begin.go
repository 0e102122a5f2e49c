package replication

import (
	"context"
	"maps"
	"slices"

	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// beginsAtOnce is how many objects are begun at once in the background. They share questions and
// changes of the registry.
const beginsAtOnce = 1000

// Begin opens an object that this station is the home of, and waits for that until ctx ends. Errors:
// errs.Unavailable, after which it may be tried again.
func (c *Copies) Begin(ctx context.Context, object id.Object) error {
	select {
	case <-c.running:
	case <-ctx.Done():
		return c.moved(object)
	}
	done := c.begins.DoChan(string(object), func() (any, error) { // for all who wait, whoever of them goes away
		c.mu.Lock()
		if c.ctx.Err() != nil {
			defer c.mu.Unlock()
			return nil, errs.New(errs.Unavailable, "stopping", "The station is stopping; nothing was changed.")
		}
		c.tasks.Add(1)
		c.mu.Unlock()
		defer c.tasks.Done()
		defer c.wakeIfSaved(object)
		return nil, c.begin(c.ctx, object)
	})
	select {
	case begun := <-done:
		return begun.Err
	case <-ctx.Done():
		return c.moved(object)
	}
}

// wakeIfSaved has a branch that begin saved settled at once, before new calls can conflict with it.
func (c *Copies) wakeIfSaved(object id.Object) {
	c.mu.Lock()
	defer c.mu.Unlock()
	o := c.object(object)
	if o.saved {
		o.saved = false
		c.wakeBranches()
	}
}

// AwaitOpen waits until calls of an object can run here, if this station is its home. What can be read
// of it before that may be older than what its callers know. Errors are those of Begin.
func (c *Copies) AwaitOpen(ctx context.Context, object id.Object) error {
	if l, known := c.Registry.Line(object); !known || l.Home != c.Station || c.look(object).open {
		return nil
	}
	return c.Begin(ctx, object)
}

// begin brings this station's copy to where the furthest one is, and opens it.
func (c *Copies) begin(ctx context.Context, object id.Object) error {
	select {
	case <-c.current:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	unlock, err := c.pulling.lock(ctx, object)
	if err != nil {
		return err
	}
	defer unlock()
	l, known := c.Registry.Line(object)
	switch {
	case !known: // it is new here, and the registry has not heard of it: nobody else has it
		return c.open(ctx, object, 0)
	case l.Home != c.Station:
		return c.moved(object)
	}
	if o := c.look(object); o.open && o.epoch == l.Epoch && o.yielded <= l.Epoch { // since it was asked for; but dispatch may have ended the object's earlier life after that
		return c.open(ctx, object, l.Begun)
	}
	at, err := c.stopOwn(ctx, object, l)
	if err != nil {
		return err
	}
	copies, err := c.ask(ctx, object, l)
	if err != nil {
		return err
	}
	for _, at := range copies {
		if at.Position.Epoch() > l.Epoch {
			return errs.New(errs.Unavailable, "object_moves", "The registry of this station has not heard yet who runs the object %q; try again shortly.", object)
		}
	}
	copies[c.Station] = at
	maps.DeleteFunc(copies, func(_ id.Station, at lineage.Place) bool { return at.Position.Epoch() < l.Born })
	if from, far := lineage.Furthest(copies); far != at && far.Position > 0 {
		if l.Open() {
			c.Log.Warn("this station lacks changes that it had made; if its data folder is a backup, stop it, and let it join with an empty one and --replace", "object", object)
		}
		err = c.pull(ctx, object, from, l.Epoch)
	}
	if err != nil {
		return err
	}
	if !l.Open() {
		if l, err = c.register(ctx, object, l); err != nil {
			return err
		}
	}
	return c.open(ctx, object, l.Begun)
}

// stopOwn has this station's copy take no more commits of homes before it, and says how far it is.
func (c *Copies) stopOwn(ctx context.Context, object id.Object, l lineage.Line) (lineage.Place, error) {
	epoch := l.Epoch
	if l.Open() {
		epoch = 0
	}
	at, err := c.yieldOne(ctx, object, epoch)
	if err != nil || c.look(object).known && at.Position.Epoch() >= l.Born { // else that is of an earlier life, and this one may have been imported
		return at, err
	}
	tip, err := c.tip(ctx, object)
	return tip.Place(), err
}

// register writes to the registry that this station goes on from where its copy is now.
func (c *Copies) register(ctx context.Context, object id.Object, l lineage.Line) (lineage.Line, error) {
	tip, err := c.Dispatch.Tip(ctx, object)
	if err != nil {
		return l, err
	}
	_, err = c.starts.ask(ctx, object, lineage.Start{Epoch: l.Epoch, After: tip.Position.Epoch()}) // errs.Conflict may be about another object
	if l, _ = c.Registry.Line(object); l.Home == c.Station && l.Open() {
		return l, nil
	}
	if err == nil || errs.Is(err, errs.Conflict) {
		err = c.moved(object)
	}
	return l, err
}

func (c *Copies) moved(object id.Object) error {
	return errs.New(errs.Unavailable, "object_moves", "The object %q is moving to another station; try again shortly.", object)
}

// open lets calls run, unless another station has asked for the object meanwhile.
func (c *Copies) open(ctx context.Context, object id.Object, epoch uint64) error {
	unlock, err := c.writing.lock(ctx, object)
	if err != nil {
		return err
	}
	defer unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	o := c.object(object)
	l, known := c.Registry.Line(object) // now, since follow looks at objects that are open
	if o.yielded > epoch || known && (l.Home != c.Station || l.Epoch != epoch) {
		return c.moved(object)
	}
	c.changes++
	o.open, o.epoch, o.change = true, epoch, c.changes
	c.Dispatch.Open(object, epoch)
	return nil
}

// follow begins the epochs that the registry gives this station, and stops the objects that it
// gives to others.
func (c *Copies) follow() {
	places := make(chan struct{}, beginsAtOnce)
	changed := slices.Collect(maps.Keys(c.Registry.Lines()))
	for c.ctx.Err() == nil {
		for _, object := range changed {
			c.Changes.Touch(object)
			places <- struct{}{}
			c.tasks.Go(func() { c.followOne(object, places) })
		}
		changed, _ = c.Registry.LinesChanged(c.ctx) // the error is that of ctx
	}
}

// followOne brings an object in line with the registry. It has a place, but not while it waits to try
// again: without a leader many may wait.
func (c *Copies) followOne(object id.Object, places chan struct{}) {
	for {
		err := c.reconcile(object)
		<-places
		if err == nil || c.ctx.Err() != nil {
			return
		}
		c.Log.Debug("an object is not where the registry has it yet", "object", object, "error", err)
		pause(c.ctx, tick)
		places <- struct{}{}
	}
}

func (c *Copies) reconcile(object id.Object) error {
	l, known := c.Registry.Line(object)
	here := l.Home == c.Station
	c.mu.Lock()
	o := c.object(object)
	open, begun := o.open, o.open && o.epoch == l.Epoch
	if !known { // it was deleted, and its next life begins with nothing
		o.open, o.known, o.at = false, false, lineage.Place{}
	}
	c.mu.Unlock()
	switch {
	case known && here && !begun:
		return c.Begin(c.ctx, object)
	case known && !here && open:
		_, err := c.yieldOne(c.ctx, object, l.Epoch)
		return err
	}
	return nil
}
