package cluster

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/framework/cluster/replica"
	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// removalPoll is the pause between two checks of a removal's progress.
const removalPoll = 200 * time.Millisecond

// RemovalChecks examines the stations' data for Node.Remove. *replication.Replicator implements it.
type RemovalChecks interface {
	// Scrub makes a remaining station read all of its replicas. Its later reports include the damage that this finds.
	Scrub(ctx context.Context, station id.Station) error
	// CheckRemovable returns an error if the drained station is still needed. After errs.Unavailable, it is called again.
	CheckRemovable(ctx context.Context, station id.Station) error
}

// removal is one call of Node.Remove.
type removal struct {
	*Node
	station   id.Station
	force     bool
	checks    RemovalChecks
	isRunning bool                      // the station was reachable when the removal began
	scrubs    map[id.Station]chan error // each is closed after its result
}

// Remove permanently removes a station from the cluster. It first drains a reachable station, for as long as that makes progress, and then
// runs the checks. If the removal fails, Remove undoes its drain.
//
// With force, Remove skips the checks and goes on even if objects would lose data. It returns those objects, which stay unavailable until
// the operator accepts the loss.
//
// Errors: errs.NotFound; errs.Conflict if objects might lose data, if the other voters could not elect a leader, or if a station tries to
// remove itself; errs.Unavailable without a leader, or if the station is reachable and either a restore is running or
// its successor does not catch up; those of CheckRemovable.
func (n *Node) Remove(ctx context.Context, station id.Station, force bool, checks RemovalChecks) ([]id.Object, error) {
	if station == n.me.Station {
		return nil, errs.New(errs.Conflict, "cannot_remove_self",
			"A station cannot remove itself. To remove %q, send the request to another station.", station)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(n.ctx, cancel)()
	if err := n.Registry.Sync(ctx); err != nil {
		return nil, err
	}
	entry, known := n.Registry.Station(station)
	if !known {
		return nil, registry.NoSuchStation(station)
	}
	r := &removal{n, station, force, checks, n.isAlive(ctx, station), map[id.Station]chan error{}}
	if !r.isRunning {
		return r.run(ctx)
	}
	if n.restoring() {
		return nil, errRestoring()
	}
	if err := r.checkQuorum(ctx); errs.Is(err, errs.Conflict) { // refuse before anything moves
		return nil, err
	}
	if err := n.Registry.SetDrained(ctx, station, true); err != nil {
		return nil, err
	}
	lost, err := r.run(ctx)
	if err != nil && !entry.Drained {
		if failed := n.Registry.SetDrained(ctx, station, false); failed != nil && !errs.Is(failed, errs.NotFound) {
			n.log.Warn("a station stays drained after its removal has failed", "station", station, "error", failed)
		}
	}
	return lost, err
}

// isAlive waits until a peer responds to another heartbeat, has announced its shutdown, or is lost. The last heartbeat is not enough: the
// peer may have died since, or may only be slow.
func (n *Node) isAlive(ctx context.Context, station id.Station) bool {
	began := time.Now()
	for o := n.peer(station); o != nil && !n.Lost(station) && timeutil.Sleep(ctx, minHeartbeatGap); {
		if now := o.state(); now.stopped || now.seen.After(began) {
			return !now.stopped
		}
	}
	return n.reachable()[station]
}

// run waits until the station is no longer needed, and removes it.
func (r *removal) run(ctx context.Context) ([]id.Object, error) {
	var fewest int
	var before int64
	var advanced, needed time.Time
	for {
		atRisk, copied := r.progress()
		var leaving Report
		if r.isRunning && r.responds(r.station) { // a station's last heartbeat never expires
			leaving = r.reportOf(r.station)
		}
		isCatchingUp := leaving.Backlog > 0 // the station reports if that stalls
		if advanced.IsZero() || len(atRisk) < fewest || copied != before || isCatchingUp {
			fewest, before, advanced = len(atRisk), copied, time.Now()
		}
		stalled := time.Since(advanced) > r.stallTimeout()
		isScrubbing, scrubErr := r.scrub(ctx, atRisk, stalled)
		entry, known := r.Registry.Station(r.station)
		switch {
		case !known: // the last attempt has succeeded after all
			return atRisk, nil
		case r.Removed():
			return nil, errRemovedStation()
		case r.isRunning && !entry.Drained:
			return nil, errs.New(errs.Conflict, "drain_canceled", "Station %q was not removed, because its drain was undone.", r.station)
		case r.isRunning && !r.force && r.Lost(r.station):
			return nil, homeDown("Station %q was not removed, because it has stopped responding, and may hold unsent changes. "+
				"Start it, and try again. If it is permanently lost, try again without it.", r.station)
		case scrubErr != nil:
			return nil, scrubErr
		case r.isRunning && r.restoring(): // a restore stops all moves, and an object has no home while it is replaced
			advanced, needed = time.Now(), time.Now()
		case leaving.Stalled != "" && len(atRisk) > 0:
			if err := r.overrideStall(ctx, leaving.Stalled); err != nil {
				return nil, err
			}
		case isScrubbing, len(atRisk) > 0 && r.isRunning && !stalled:
			needed = time.Now()
		case time.Since(needed) < peerTimeout && !stalled: // a station may have found damage, which its next heartbeats report
		case len(atRisk) > 0 && !r.force:
			return nil, r.refusal(atRisk)
		default:
			err := r.finish(ctx)
			if err == nil {
				return atRisk, nil
			}
			if time.Since(advanced) > 2*r.stallTimeout() || !errs.Is(err, errs.Unavailable) && !errs.Is(err, errs.Unknown) {
				return nil, err
			}
		}
		if !timeutil.Sleep(ctx, removalPoll) {
			return nil, errs.New(errs.Unavailable, "stopping", "The removal of station %q was interrupted. Try again.", r.station)
		}
	}
}

// overrideStall handles a drain whose target does not catch up. With force, it moves the objects anyway, which makes
// their calls fail until they have been copied. Otherwise, it refuses the removal.
func (r *removal) overrideStall(ctx context.Context, why string) error {
	if !r.force {
		return errs.New(errs.Unavailable, replica.CodeLagging, "Station %q was not removed. %s With --force, "+
			"calls fail until the copy has finished, and changes that cannot be copied are lost.", r.station, why)
	}
	var objects []id.Object
	for object, l := range r.Registry.Ownerships() {
		if l.Home == r.station {
			objects = append(objects, object)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	return r.move(ctx, objects, r.stationLoads(r.Registry.HomeCounts()), willing)
}

// scrub runs one scrub on each remaining station, once the drain has finished. It does not wait, and reports whether any is still running.
func (r *removal) scrub(ctx context.Context, atRisk []id.Object, stalled bool) (running bool, err error) {
	if !r.isRunning || r.force || len(atRisk) > 0 {
		return false, nil
	}
	for _, name := range r.remaining() {
		if r.scrubs[name] == nil {
			result := make(chan error, 1)
			r.scrubs[name], running = result, true
			go func() {
				result <- r.checks.Scrub(ctx, name)
				close(result)
			}()
			continue
		}
		select {
		case err = <-r.scrubs[name]:
		default:
			running = true
			if stalled {
				err = errs.New(errs.Unavailable, "", "It has read nothing for %v.", r.stallTimeout())
			}
		}
		if err != nil {
			return false, errs.New(errs.Conflict, "replica_unverified", "Station %q was not removed, because %s cannot verify its data. "+
				"%s Fix that and try again, or use --force to skip this check.", r.station, name, errs.From(err).Text())
		}
	}
	return running, nil
}

// remaining returns the stations that respond and will stay in the cluster.
func (r *removal) remaining() []id.Station {
	return slices.DeleteFunc(append(r.ActiveMembers(), r.me.Station), func(name id.Station) bool { return name == r.station })
}

// stallTimeout is how long a drain may make no progress. It covers a new home that waits for running jobs, or for a silent station.
func (r *removal) stallTimeout() time.Duration {
	return cmp.Or(r.opts.stallTimeout, r.takeoverDelay()+2*moveTimeout)
}

// progress returns the objects that still need the station, and the number of bytes that the other stations have copied.
func (r *removal) progress() (atRisk []id.Object, copied int64) {
	plan := replica.Removal{Station: r.station, Reachable: r.isRunning, Others: map[id.Station]replica.Status{}}
	plan.Status = r.reportOf(r.station).Replicas
	for _, name := range r.remaining() {
		report := r.reportOf(name)
		plan.Others[name] = report.Replicas
		copied += report.Copied
	}
	return plan.AtRisk(r.Registry.Ownerships()), copied
}

func (r *removal) refusal(atRisk []id.Object) error {
	isIntact := func(script id.Object) bool {
		return slices.ContainsFunc(r.remaining(), func(name id.Station) bool { return !r.reportOf(name).Replicas.Of(script).Damaged })
	}
	if r.isRunning && !slices.ContainsFunc(atRisk, isIntact) {
		return errs.New(errs.Conflict, "station_has_data", "Station %q was not removed, because it may have data of %s that the other "+
			`stations have lost. Run "station cluster move %s %[1]s" to repair what is possible, resolve the losses that "station health" `+
			"still lists, and try again.", r.station, textutil.Some(atRisk), atRisk[0])
	}
	if r.isRunning {
		return errs.New(errs.Conflict, "station_has_data", "Station %q was not removed, because it cannot hand over %s. "+
			`That needs another station that is running, is not drained and has room; see "station health". `+
			"To remove the station anyway and lose that data, use --force.", r.station, textutil.Some(atRisk))
	}
	return errs.New(errs.Conflict, "station_has_data",
		"Station %q was not removed, because no running station has a complete replica of %s. "+
			"Start the station again. If it is permanently lost, use --force.", r.station, textutil.Some(atRisk))
}

// finish removes the station from the registry.
func (r *removal) finish(ctx context.Context) error {
	if r.isRunning && !r.force {
		if err := r.checks.CheckRemovable(ctx, r.station); err != nil {
			return err
		}
		if atRisk, _ := r.progress(); len(atRisk) > 0 {
			return errs.New(errs.Unavailable, "", "Station %q has received objects again. Try again.", r.station)
		}
	}
	if err := r.checkQuorum(ctx); err != nil {
		return err
	}
	if o := r.leader(ctx); o != nil && o.id == r.station {
		if err := r.remote.yield(ctx, r.station, struct{}{}); err != nil {
			return err
		}
	}
	return r.Registry.RemoveStation(ctx, r.station, r.isRunning)
}

// checkQuorum returns an error if the station is running and the other voters need it for their majority. Raft could then not even commit
// the station's removal from the voters.
func (r *removal) checkQuorum(ctx context.Context) error {
	reached, votes := r.reachable(), r.status(ctx).Members
	leaving, _ := r.Registry.Station(r.station)
	if !votes[leaving.VoterID] || !reached[r.station] {
		return nil
	}
	stations := r.Registry.Stations()
	var silent []id.Station
	running := 0
	for voterID, isVoter := range votes {
		i := slices.IndexFunc(stations, func(s registry.Station) bool { return s.VoterID == voterID })
		switch {
		case !isVoter || voterID == leaving.VoterID:
		case i < 0:
			return errs.New(errs.Unavailable, "", "The cluster is still removing another station. Try again.")
		case reached[stations[i].ID]:
			running++
		default:
			silent = append(silent, stations[i].ID)
		}
	}
	if len(silent) > 0 && len(silent) >= running {
		return errs.New(errs.Conflict, "no_majority", "Station %q was not removed, because the cluster would have no leader "+
			"while %s is down. Start that station, or remove it first.", r.station, textutil.Some(silent))
	}
	return nil
}
