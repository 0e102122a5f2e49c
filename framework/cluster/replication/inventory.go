package replication

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/internal/fanout"
	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// surveyTimeout is how long a station waits for a peer's inventory.
const surveyTimeout = 5 * time.Second

// inventory lists a station's branch files.
type inventory struct {
	Pending   []Branch `json:"pending"`
	Conflicts []Branch `json:"conflicts"` // not resolved on that station
	Resolved  []Branch `json:"resolved"`

	// Heads holds the station's replica position for each object in Resolved. See mayResolve.
	Heads map[id.Object]lineage.CommitID `json:"places"`
}

func (c *Replicator) inventory() inventory {
	files := c.saved()
	resolved := setOf(files[resolvedFile])
	return inventory{
		Pending:   files[pendingFile],
		Conflicts: slices.DeleteFunc(files[conflictFile], func(b Branch) bool { return resolved[b] }),
		Resolved:  files[resolvedFile],
	}
}

func setOf(branches []Branch) map[Branch]bool {
	set := make(map[Branch]bool, len(branches))
	for _, b := range branches {
		set[b] = true
	}
	return set
}

// digest returns a hash of the inventory, so that stations with the same files can skip exchanging inventories.
func (inv inventory) digest() string {
	sum := sha256.Sum256(fmt.Append(nil, inv.Pending, inv.Conflicts, inv.Resolved))
	return hex.EncodeToString(sum[:])
}

func (c *Replicator) headsOf(branches []Branch) map[id.Object]lineage.CommitID {
	slots := map[id.Object]lineage.CommitID{}
	for _, b := range branches {
		slots[b.Object] = c.objectState(b.Object).at
	}
	return slots
}

// serveInventory returns this station's inventory, or nil if it matches the caller's digest.
func (c *Replicator) serveInventory(_ context.Context, _ id.Station, digest string) (*inventory, error) {
	inv := c.inventory()
	if inv.digest() == digest {
		return nil, nil
	}
	inv.Heads = c.headsOf(inv.Resolved)
	return &inv, nil
}

// survey returns the inventories of this station and of the active stations that respond.
func (c *Replicator) survey(ctx context.Context) map[id.Station]inventory {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	own := c.inventory()
	digest := own.digest()
	all := fanout.Gather(c.Peers.Active(), func(station id.Station) (inventory, bool) {
		var theirs *inventory
		err := c.Peers.Request(ctx, station, inventoryPath, digest, &theirs)
		if err != nil {
			c.Log.Debug("a station did not list its conflicts", "station", station, "error", err)
			return inventory{}, false
		}
		if theirs == nil {
			return own, true
		}
		return *theirs, true
	})
	all[c.Station] = own
	return all
}

// maintainBranches settles pending branches and syncs conflicts after each call to wakeBranches, until Run returns.
func (c *Replicator) maintainBranches() {
	damaged := map[Conflict]bool{}
	for {
		select {
		case <-c.ctx.Done():
			return
		case <-c.branchWork:
		}
		for _, b := range c.inventory().Pending {
			err := c.settlePending(c.ctx, b)
			if err != nil {
				c.Log.Debug("a branch is still pending", "branch", b.Name(), "error", err)
			}
		}
		err := c.syncConflicts(c.ctx, damaged)
		if err != nil {
			c.Log.Debug("conflicts are not in sync yet", "error", err)
		}
	}
}

func (c *Replicator) wakeBranches() {
	select {
	case c.branchWork <- struct{}{}:
	default:
	}
}

// syncConflicts copies from the active stations any conflicts and tombstones that this station lacks. Files that turn out to be
// damaged are added to the given set and are not downloaded again.
func (c *Replicator) syncConflicts(ctx context.Context, damaged map[Conflict]bool) error {
	inventories := c.survey(ctx)
	own := inventories[c.Station]
	delete(inventories, c.Station)
	known := setOf(slices.Concat(own.Conflicts, own.Resolved))
	var failures []error
	for _, station := range slices.Sorted(maps.Keys(inventories)) {
		inv := inventories[station]
		for _, b := range inv.Conflicts {
			if known[b] || damaged[b.conflict(station)] {
				continue
			}
			err := c.copyConflict(ctx, station, b)
			if errs.Is(err, errs.Corrupt) || errs.Is(err, errs.Invalid) {
				c.Log.Warn("a conflict is damaged and cannot be replicated", "conflict", b.Name(), "station", station, "error", err)
				damaged[b.conflict(station)] = true
			}
			failures = append(failures, err)
		}
		failures = append(failures, c.copyTombstones(ctx, inv))
	}
	return errors.Join(failures...)
}

func (c *Replicator) copyConflict(ctx context.Context, from id.Station, b Branch) error {
	c.copyingConflict.Store(true)
	defer c.copyingConflict.Store(false)
	return c.withConflict(ctx, b, from, func() error { return nil })
}

// receiveTombstones handles the request that announceResolved sends.
func (c *Replicator) receiveTombstones(ctx context.Context, _ id.Station, theirs inventory) (struct{}, error) {
	return struct{}{}, c.copyTombstones(ctx, theirs)
}

// copyTombstones resolves the conflicts that another station has resolved, where mayResolve allows it.
func (c *Replicator) copyTombstones(ctx context.Context, theirs inventory) error {
	resolved := setOf(c.inventory().Resolved)
	deadline := time.Now().Add(tick)
	var failures []error
	for _, b := range theirs.Resolved {
		if resolved[b] {
			continue
		}
		ok, err := c.mayResolve(ctx, b.Object, theirs, deadline)
		if ok {
			err = c.resolve(ctx, b)
		}
		failures = append(failures, err)
	}
	return errors.Join(failures...)
}

// mayResolve reports whether this station has stored all of another station's data for an object. A tombstone can arrive before
// the commit that applied the conflict. Deleting the conflict at that point would leave the other station with the only copy of the
// changes. A busy object's replica is always slightly behind, so mayResolve waits until the deadline for the replica to catch up.
func (c *Replicator) mayResolve(ctx context.Context, object id.Object, theirs inventory, deadline time.Time) (bool, error) {
	if slices.ContainsFunc(theirs.Pending, func(b Branch) bool { return b.Object == object }) {
		return false, nil
	}
	for _, b := range theirs.Conflicts { // the commit that applied one conflict may be part of another conflict
		if b.Object == object && !c.has(b, conflictFile) && !c.has(b, resolvedFile) {
			return false, nil
		}
	}
	place := theirs.Heads[object]
	for place.Position > 0 {
		tip, err := c.Dispatch.Tip(ctx, object)
		if err != nil {
			return false, err
		}
		if tip.Replica().Contains(place) {
			break
		}
		if time.Now().After(deadline) {
			return false, nil
		}
		timeutil.Sleep(ctx, batchInterval)
	}
	return true, nil
}
