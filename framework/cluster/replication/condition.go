package replication

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/cluster/replica"
	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// CodeIncomplete is the error code for an object that cannot open, because no station that responds has a complete replica.
const CodeIncomplete = "replica_incomplete"

// codeFileRefused is the error code for a file that this station's storage does not accept.
const codeFileRefused = "file_refused"

// stuckTime is how long a catch-up may keep failing, or an object may take to open, before that is a Problem.
const stuckTime = 15 * time.Second

// findings are the results of the last review. Replicator.mu guards them.
type findings struct {
	writable   bool
	losses     []storage.Loss
	faults     map[id.Object]replica.Condition // the scripts that are damaged, or whose files are refused
	incomplete []id.Object                     // sorted
	status     replica.Status
	failure    attempts // to scan storage or save the ledger
}

// attempts describes an operation that is retried until it succeeds.
type attempts struct {
	since    time.Time // zero if the operation has succeeded
	err      error     // of the last attempt; nil during the first one
	failures int
}

// note records the result of an attempt.
func (a *attempts) note(err error) {
	if err == nil {
		*a = attempts{}
		return
	}
	a.since, a.err, a.failures = cmp.Or(a.since, time.Now()), err, a.failures+1
}

func (a *attempts) isStuck() bool { return !a.since.IsZero() && time.Since(a.since) > stuckTime }

func hasCode(err error, code string) bool { return err != nil && errs.From(err).Code == code }

// condition reports whether this station's replica of a script is complete, intact and writable. Every decision that depends on a replica
// uses its result, which reaches the other stations in a Head or a replica.Status.
func (c *Replicator) condition(script id.Object) replica.Condition {
	c.mu.Lock()
	defer c.mu.Unlock()
	is := c.found.faults[script]
	is.Incomplete = !c.Ledger.isComplete(script)
	is.Unwritable = is.Unwritable || !c.found.writable
	return is
}

// Status returns the condition of this station's replicas, as of the last second. Until Run has read storage, all are incomplete.
func (c *Replicator) Status() replica.Status {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.found.status
}

// review updates the findings and saves the ledger. Run calls it at each tick.
func (c *Replicator) review() {
	usual := replica.Condition{Unwritable: !c.Writable()}
	c.findFaults(!usual.Unwritable)
	exceptions := map[id.Object]replica.Condition{}
	var incomplete []id.Object
	for script := range c.Registry.Ownerships() {
		is := c.condition(script)
		if is != usual {
			exceptions[script] = is
		}
		if is.Incomplete {
			incomplete = append(incomplete, script)
		}
	}
	slices.Sort(incomplete)
	c.Ledger.update(c.hasData(), len(incomplete) == 0)
	err := c.Ledger.save()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.found.incomplete, c.found.status = incomplete, replica.NewStatus(usual, exceptions)
	c.found.status.UnknownLoss = c.found.faults[""].Damaged
	c.found.failure.note(err)
}

// hasData reports whether any of this station's replicas has a commit.
func (c *Replicator) hasData() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, o := range c.objects {
		if o.at.Position > 0 {
			return true
		}
	}
	return false
}

// findFaults determines which replicas are damaged or cannot be written.
func (c *Replicator) findFaults(writable bool) {
	all, local := c.Losses.Polled()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.found.losses = all
	faults := map[id.Object]replica.Condition{}
	for _, loss := range c.found.losses {
		faults[loss.Object.Script()] = replica.Condition{Damaged: true}
	}
	for _, loss := range local {
		faults[loss.Object.Script()] = replica.Condition{Damaged: true, DamagedLocally: true}
	}
	note := func(object id.Object, err error) {
		if hasCode(err, codeFileRefused) {
			is := faults[object.Script()]
			is.Unwritable = true
			faults[object.Script()] = is
		}
	}
	for object, w := range c.pulls.wanted {
		note(object, w.err)
	}
	for script, s := range c.starts {
		note(script, s.err)
	}
	c.found.faults, c.found.writable = faults, writable
}

// completeFrom works toward completing the replicas whose home is the given peer.
func (c *Replicator) completeFrom(home id.Station) (err error) {
	c.mu.Lock()
	incomplete := c.found.incomplete
	c.mu.Unlock()
	epochs, unknown := map[id.Object]uint64{}, map[id.Object]uint64{}
	for _, script := range incomplete {
		l, _ := c.Registry.Ownership(script)
		if l.Home != home || !l.IsOpen() {
			continue
		}
		epochs[script] = l.Epoch
		if !c.Ledger.knowsMissing(script) {
			unknown[script] = 0 // only a query
		}
	}
	var theirs map[id.Object]Head
	if len(unknown) > 0 {
		theirs, err = withListTimeout(c.ctx, c.remote.yield, home, unknown)
	}
	for _, script := range slices.Sorted(maps.Keys(epochs)) {
		if head, responded := theirs[script]; responded && !head.Incomplete {
			err = errors.Join(err, c.listMissing(home, script, head))
		}
		missing := c.Ledger.missingOf(script)
		c.mu.Lock()
		for _, object := range missing {
			if c.pulls.wanted[object] == nil {
				c.scheduleCatchUp(object, home, epochs[script])
			}
		}
		c.mu.Unlock()
	}
	return err
}

// listMissing tells the ledger which of a script's objects this station lacks, entirely or in part.
func (c *Replicator) listMissing(home id.Station, script id.Object, head Head) (err error) {
	theirs := heads{}
	if head.Instances {
		theirs, err = lister{c}.differences(c.ctx, home, script)
	}
	if err != nil {
		return err
	}
	theirs[script] = head.CommitID
	var missing []id.Object
	for object, at := range theirs {
		if at.Position > 0 && c.objectState(object).at != at {
			missing = append(missing, object)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.object(script).open { // the script may have moved here in the meantime
		c.Ledger.expect(script, missing)
	}
	return nil
}

// checkComplete returns an error unless a new home can rely on the replicas that have responded, or the operator has accepted the loss.
func (c *Replicator) checkComplete(script id.Object, l lineage.Ownership, stations map[id.Station]Head) error {
	c.mu.Lock()
	accepted := c.starts[script] != nil && c.starts[script].accepted
	c.mu.Unlock()
	switch {
	case accepted:
	case l.Abandoned != "":
		return errs.New(errs.Unavailable, CodeIncomplete,
			"The object %q is unavailable, because station %q was removed before it had handed over the data.", script, l.Abandoned)
	case !slices.ContainsFunc(slices.Collect(maps.Values(stations)), func(h Head) bool { return !h.Incomplete }):
		return errs.New(errs.Unavailable, CodeIncomplete,
			"The object %q is unavailable, because no running station has a complete replica of its data.", script)
	}
	return nil
}

// AcceptIncomplete opens the objects that lack a complete replica and whose home is this station, with the data that the running stations
// have. If only is not empty, it selects one object. It returns a loss for each object.
func (c *Replicator) AcceptIncomplete(ctx context.Context, only id.Object) (accepted []storage.Loss) {
	c.mu.Lock()
	for script, s := range c.starts {
		if hasCode(s.err, CodeIncomplete) && (only == "" || only == script) {
			s.accepted = true
			accepted = append(accepted, storage.Loss{Object: script, Since: s.since, What: "its replica was incomplete", State: true})
		}
	}
	c.mu.Unlock()
	for _, loss := range accepted {
		if hasCode(c.StartEpoch(ctx, loss.Object), CodeIncomplete) { // the attempt was already running
			_ = c.StartEpoch(ctx, loss.Object) // follow keeps trying, and Problems reports the error
		}
	}
	return accepted
}

// Problem is work that a Replicator keeps retrying.
type Problem struct {
	Object  id.Object // empty if the problem concerns all replicas
	Opening bool      // this station is the home and cannot open the object; otherwise its replica cannot catch up
	Since   time.Time
	Err     error // nil if the first attempt is still running; has the code CodeIncomplete if there is no complete replica
}

// Problems returns at most one Problem for each script, sorted by object. It omits catch-ups with a home that does not respond.
func (c *Replicator) Problems() []Problem {
	active := c.Peers.Active()
	c.mu.Lock()
	defer c.mu.Unlock()
	byScript := map[id.Object]Problem{}
	if f := c.found.failure; f.isStuck() {
		byScript[""] = Problem{Since: f.since, Err: f.err}
	}
	for object, w := range c.pulls.wanted {
		other, known := byScript[object.Script()]
		if w.isStuck() && slices.Contains(active, w.home) && (!known || object < other.Object) {
			byScript[object.Script()] = Problem{Object: object, Since: w.since, Err: w.err}
		}
	}
	for script, s := range c.starts {
		if s.isBlocked() {
			byScript[script] = Problem{Object: script, Opening: true, Since: s.since, Err: s.err}
		}
	}
	return slices.SortedFunc(maps.Values(byScript), func(a, b Problem) int { return strings.Compare(string(a.Object), string(b.Object)) })
}
