package replication

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/cluster/replica"
	"github.com/dbbasic/station/framework/internal/rpc"
	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// Planned work waits for replicas by reading the heads of the home and of its peers. Replication itself never waits,
// and any station can do the reading.

const (
	// shortRound is the longest round after which a peer counts as nearly caught up.
	shortRound = 2 * time.Second
	// stallTime is how long a wait for replicas may make no progress.
	stallTime = 30 * time.Second
	// headsPerCheck is the number of objects in one request for heads.
	headsPerCheck = 1000
)

// AwaitCaughtUp waits until a station has nearly caught up with the scripts of a running home, so that calls are
// interrupted only briefly when it takes over. Each round waits for the commits that were made before it, and a short
// round is the last; see section 4.2.1 of Ongaro's "Consensus: Bridging Theory and Practice".
//
// If a round stalls or the rounds stop getting shorter, it returns the scripts that lag, and an errs.Unavailable with
// the code replica.CodeLagging. It returns model.MovingError if a script has changed its home.
func (c *Replicator) AwaitCaughtUp(ctx context.Context, h replica.Handover) (lagging []id.Object, err error) {
	var shortest time.Duration
	var deadline time.Time // for a round that is shorter than all before it; zero during the first
	for {
		b := c.newBacklog(h.From, func() []id.Station { return []id.Station{h.To} }, h.Progress)
		if err := b.addDifferences(ctx, h.To, h.Scripts); err != nil {
			return h.Scripts, err
		}
		began := time.Now()
		err := b.await(ctx, deadline)
		took := time.Since(began)
		switch {
		case err != nil:
			return scriptsOf(b.left), err
		case len(b.left) > 0:
			return scriptsOf(b.left), errs.New(errs.Unavailable, replica.CodeLagging,
				"Station %q stays at least %v behind on %s, because changes arrive as fast as it can copy them. "+
					"Reduce the writes, or fix that station's network or disk.",
				h.To, shortest.Round(time.Second), textutil.Some(scriptsOf(b.left)))
		case took <= shortRound:
			return nil, nil
		case shortest == 0 || took < shortest:
			shortest = took
			deadline = time.Now().Add(max(shortest, stallTime))
		}
	}
}

// AwaitReplicas waits until, for each of the objects, a station other than its home has the commits that were made
// before the call. Unlike AwaitReplica, it works on any station, and waits for as long as the copying makes progress.
// It calls progress with the number of objects that are done, and returns at once in a cluster of one.
//
// Errors: an errs.Unavailable with the code replica.CodeLagging if the copying stalls; model.MovingError if an
// object moves or has no home.
func (c *Replicator) AwaitReplicas(ctx context.Context, objects []id.Object, progress func(done int)) error {
	if len(c.Registry.Stations()) == 1 {
		return nil
	}
	byHome := map[id.Station][]id.Object{}
	for _, object := range objects {
		l, _ := c.Registry.Ownership(object)
		byHome[l.Home] = append(byHome[l.Home], object)
	}
	done := 0
	for _, home := range slices.Sorted(maps.Keys(byHome)) {
		others := func() []id.Station {
			all := append(c.Peers.Active(), c.Station)
			return slices.DeleteFunc(all, func(s id.Station) bool { return s == home })
		}
		b := c.newBacklog(home, others, func(left int) { progress(done + len(byHome[home]) - left) })
		b.add(byHome[home]...)
		if err := b.await(ctx, time.Time{}); err != nil {
			return err
		}
		done += len(byHome[home])
	}
	return nil
}

// backlog is a set of objects, each of which some peer must copy from their home.
type backlog struct {
	*Replicator
	home     id.Station
	peers    func() []id.Station
	progress func(left int)

	left    []id.Object          // in the order of their next check
	targets heads                // the home's heads when it was first asked
	epochs  map[id.Object]uint64 // of the scripts, when they were added
}

func (c *Replicator) newBacklog(home id.Station, peers func() []id.Station, progress func(int)) *backlog {
	return &backlog{
		Replicator: c,
		home:       home,
		peers:      peers,
		progress:   progress,
		targets:    heads{},
		epochs:     map[id.Object]uint64{},
	}
}

func (b *backlog) add(objects ...id.Object) {
	for _, object := range objects {
		if _, known := b.epochs[object.Script()]; !known {
			l, _ := b.Registry.Ownership(object)
			b.epochs[object.Script()] = l.Epoch
		}
	}
	b.left = append(b.left, objects...)
}

// addDifferences adds scripts, and those of their instances in which a peer differs from the home.
func (b *backlog) addDifferences(ctx context.Context, peer id.Station, scripts []id.Object) error {
	b.add(scripts...)
	atHome := b.headsAt(ctx, b.home, scripts)
	for _, script := range scripts {
		if head, responded := atHome[script]; responded && !head.Instances {
			continue
		}
		ours, err := b.instancesAt(ctx, b.home, script)
		if err != nil {
			return err
		}
		theirs, err := b.instancesAt(ctx, peer, script)
		if err != nil {
			return err
		}
		maps.DeleteFunc(ours, func(name id.Object, at lineage.CommitID) bool { return theirs[name] == at })
		maps.Copy(b.targets, ours)
		b.add(slices.Sorted(maps.Keys(ours))...)
	}
	return nil
}

// instancesAt returns the heads of all of a script's instances on a station.
func (b *backlog) instancesAt(ctx context.Context, station id.Station, script id.Object) (heads, error) {
	all := heads{}
	for from := script; from != ""; {
		page, err := lister{b.Replicator}.page(ctx, station, from)
		if err != nil {
			return nil, err
		}
		maps.Copy(all, page.Heads)
		from = page.Next
	}
	return all, nil
}

// headsAt returns the heads of some objects on a station. It omits those that the station does not report in time.
func (b *backlog) headsAt(ctx context.Context, station id.Station, objects []id.Object) map[id.Object]Head {
	query := make(map[id.Object]uint64, len(objects))
	for _, object := range objects {
		query[object] = 0
	}
	ctx, cancel := context.WithTimeout(ctx, replicaTimeout)
	defer cancel()
	all, _ := b.remote.yield(ctx, station, query) // stalled names a station that does not respond
	return all
}

// await checks the objects in batches until none is left, or until some still lag at the deadline, if there is one.
func (b *backlog) await(ctx context.Context, deadline time.Time) error {
	began := time.Now()
	for advanced := began; len(b.left) > 0; {
		batch := b.left[:min(len(b.left), headsPerCheck)]
		lagging, copying, err := b.check(ctx, batch)
		if err != nil {
			return err
		}
		if copying || len(lagging) < len(batch) {
			advanced = time.Now()
		}
		b.left = append(b.left[len(batch):], lagging...)
		b.progress(len(b.left))
		if len(lagging) == 0 {
			continue
		}
		if !deadline.IsZero() && time.Now().After(deadline) {
			return nil
		}
		if time.Since(advanced) > stallTime {
			return b.stalled(ctx)
		}
		if time.Since(advanced) > shortRound/2 {
			b.remind(ctx, lagging)
		}
		// The checks must not take the CPU from the copying, and a long wait needs few of them.
		pause := min(max(time.Since(began)/4, batchInterval), shortRound/4)
		if !timeutil.Sleep(ctx, pause) {
			return context.Cause(ctx)
		}
	}
	return nil
}

// check returns the objects that no peer has yet, and reports whether a peer is working on any of them.
func (b *backlog) check(ctx context.Context, batch []id.Object) (lagging []id.Object, copying bool, _ error) {
	atHome := b.headsAt(ctx, b.home, batch)
	atPeers := rpc.Gather(b.peers(), func(peer id.Station) (map[id.Object]Head, bool) {
		return b.headsAt(ctx, peer, batch), true
	})
	for _, object := range batch {
		l, known := b.Registry.Ownership(object)
		if !known || l.Home != b.home || l.Epoch != b.epochs[object.Script()] {
			return nil, false, model.MovingError(object.Script())
		}
		now, responded := atHome[object]
		if !responded || now.Synced < l.Epoch { // until the home has opened the script, its heads may be outdated
			lagging = append(lagging, object)
			continue
		}
		if _, known := b.targets[object]; !known {
			b.targets[object] = now.CommitID
		}
		done := now.Position == 0 // the object has no data, or has been purged
		for _, theirs := range atPeers {
			done = done || hasReached(theirs[object].CommitID, b.targets[object], now.CommitID)
			copying = copying || theirs[object].Scheduled || theirs[object].Copying
		}
		if !done {
			lagging = append(lagging, object)
		}
	}
	return lagging, copying, nil
}

// remind tells the peers to catch up on objects. A peer does not always know that it differs from the home, for
// example if it has purged a tombstone that the home still has.
func (b *backlog) remind(ctx context.Context, objects []id.Object) {
	ctx, cancel := context.WithTimeout(ctx, replicaTimeout)
	defer cancel()
	rpc.Gather(b.peers(), func(peer id.Station) (none struct{}, _ bool) {
		_, err := b.remote.catchUp(ctx, peer, objects) // after a failure, the wait stalls and reports that
		return none, err == nil
	})
}

// scheduleAll serves remind.
func (c *Replicator) scheduleAll(_ context.Context, _ id.Station, objects []id.Object) (none struct{}, _ error) {
	for _, object := range objects {
		l, known := c.Registry.Ownership(object)
		c.mu.Lock()
		if known && l.Home != c.Station && c.pulls.wanted[object] == nil {
			c.scheduleCatchUp(object, l.Home, l.Epoch)
		}
		c.mu.Unlock()
	}
	return none, nil
}

// hasReached reports whether a replica has the target commit. The home may have started a new timeline since.
func hasReached(replica, target, home lineage.CommitID) bool {
	isHomes := replica.Timeline == target.Timeline || replica.Timeline == home.Timeline
	return isHomes && replica.Position >= target.Position
}

// stalled returns the error that says why nothing is being copied.
func (b *backlog) stalled(ctx context.Context) error {
	object := b.left[0]
	cause := "No other station responds. Start one, or remove those that are permanently lost."
	for _, peer := range b.peers() {
		head, responded := b.headsAt(ctx, peer, b.left[:1])[object]
		if responded && head.Unwritable {
			cause = "Station " + string(peer) + " cannot write. Free up its disk."
		} else if responded {
			cause = "The copy to station " + string(peer) + " keeps failing. Check its network and its log."
		}
	}
	head, responded := b.headsAt(ctx, b.home, b.left[:1])[object]
	if !responded || head.Synced < b.epochs[object.Script()] {
		cause = "Its home, station " + string(b.home) + ", is not running it."
	}
	return errs.New(errs.Unavailable, replica.CodeLagging,
		`The replication of %s has made no progress for %v. %s See "station health".`,
		textutil.Some(b.left), stallTime, cause)
}

// scriptsOf returns the sorted scripts of some objects and instances.
func scriptsOf(objects []id.Object) []id.Object {
	scripts := map[id.Object]bool{}
	for _, object := range objects {
		scripts[object.Script()] = true
	}
	return slices.Sorted(maps.Keys(scripts))
}
