package replication

import (
	"cmp"
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/kernelside"
	"github.com/dbbasic/station/sdk/storage"
)

const (
	// storeTimeout is how long one object may delay the response to a request that also contains commits for other objects.
	storeTimeout = 5 * time.Second
	// holdTimeout is like storeTimeout, but for an object that has almost caught up. The timeout is short so that other objects
	// do not wait while that object downloads a large file.
	holdTimeout = 500 * time.Millisecond
	// maxConcurrentStores limits how many objects are written at once.
	maxConcurrentStores = 64
)

// store handles a request with commits and positions from a home.
func (c *Replicator) store(ctx context.Context, from id.Station, request []byte) (storeResponse, error) {
	commits, err := kernelside.DecodeCommits(request)
	if err != nil {
		return storeResponse{}, errs.Wrap(errs.Invalid, "replication.store", err,
			"Cannot decode the commits from station %q. Check that both stations run the same version.", from)
	}
	byObject := map[id.Object][]storage.Commit{}
	for _, commit := range commits {
		byObject[commit.Object] = append(byObject[commit.Object], commit)
	}
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	var all errgroup.Group
	all.SetLimit(maxConcurrentStores)
	for object, commits := range byObject {
		all.Go(func() error {
			epoch := lineage.Position(commits[len(commits)-1].Position).Epoch()
			if !c.storeOne(ctx, from, object, commits, epoch) {
				c.mu.Lock()
				defer c.mu.Unlock()
				c.scheduleCatchUp(object, from, epoch)
			}
			return nil
		})
	}
	_ = all.Wait() // never fails: objects that were not stored are scheduled to catch up
	c.mu.Lock()
	defer c.mu.Unlock()
	status := c.found.status
	return storeResponse{
		Behind: c.pulls.behind[from],
		Full:   !c.found.writable,
		Sound:  status.IsFlawless() && !status.UnknownLoss && c.hasCompared(from),
	}, nil
}

// storeOne stores commits for one object. epoch is the last commit's epoch. It returns false if the replica has to catch
// up.
func (c *Replicator) storeOne(
	ctx context.Context, home id.Station, object id.Object, commits []storage.Commit, epoch uint64,
) bool {
	if wait, catchesUp := c.isCatchingUp(object, home, epoch); wait != nil {
		select {
		case <-wait:
		case <-time.After(holdTimeout):
			return false
		}
	} else if catchesUp {
		return true
	}
	unlock, err := c.lockWriting(ctx, object)
	if err != nil {
		return false
	}
	defer unlock()
	now := c.objectState(object)
	all, whole := coalesce(now.at, commits)
	if !all.any {
		return whole
	}
	if c.isLate(object, lineage.Position(all.Position), now.yielded) {
		return true
	}
	return c.write(ctx, object, now.at, all.Commit) == nil && whole
}

// isCatchingUp reports whether an object is catching up. If so, it makes sure that the catch-up also fetches the home's
// latest commits, which belong to epoch. During the final attempt it instead returns a channel for new commits to wait
// on; see catchUpOne.
func (c *Replicator) isCatchingUp(
	object id.Object, home id.Station, epoch uint64,
) (end <-chan struct{}, catchesUp bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	w := c.pulls.wanted[object]
	if w == nil {
		return nil, false
	}
	w.again = w.again || w.last == nil
	c.pulls.follow(w, home, epoch)
	return w.last, true
}

// isLate reports whether a commit comes from a former home. That is the case if another home has started an epoch or has asked this
// station to yield, or if the object was deleted.
func (c *Replicator) isLate(object id.Object, at lineage.Position, yielded uint64) bool {
	l, known := c.Registry.Ownership(object)
	return at.Epoch() < max(yielded, l.StartedEpoch) || !known && at.Epoch() <= l.Epoch && l.Epoch > 0
}

// write appends a commit to the replica. The caller holds the writing lock.
func (c *Replicator) write(ctx context.Context, object id.Object, before lineage.CommitID, commit storage.Commit) error {
	if err := c.Ledger.create(); err != nil {
		return err
	}
	if err := c.Dispatch.ApplyCommit(ctx, object, before, commit); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.setHead(object, commitIDAfter(before.Timeline, &commit))
	c.object(object) // keeps an instance listed while it has only parts; see discardParts
	return nil
}

// coalesced is a single commit with the effect of several.
type coalesced struct {
	storage.Commit
	any  bool
	keys map[string]int // index of each key in State
}

// coalesce combines the commits after position at into a single commit. This reduces the load on storage, and a replica does not need
// the intermediate states. whole is false if there is a gap or a file's content is missing; the replica then has to catch up.
func coalesce(at lineage.CommitID, commits []storage.Commit) (m coalesced, whole bool) {
	for i := range commits {
		commit := &commits[i]
		before := lineage.CommitID{Position: lineage.Position(commit.Sequence), Timeline: commit.Incarnation}
		after := commitIDAfter(before.Timeline, commit)
		switch {
		case after.Timeline == at.Timeline && after.Position <= at.Position: // the replica already has this commit
			continue
		case before != at, hasBytes(commit):
			return m, false
		}
		m.add(commit)
		at = after
	}
	return m, true
}

// commitIDAfter returns the ID of c, given the timeline of the preceding commit.
func commitIDAfter(run uint64, c *storage.Commit) lineage.CommitID {
	if c.Timelines == "" && run != 0 { // a restored object has no timelines yet, and CommitIDAt then uses its epoch
		return lineage.CommitID{Position: lineage.Position(c.Position), Timeline: run}
	}
	return lineage.CommitIDAt(lineage.Position(c.Position), c.Timelines)
}

func hasBytes(c *storage.Commit) bool {
	for i := range c.Files {
		if !c.Files[i].Deleted {
			return true
		}
	}
	return false
}

func (m *coalesced) add(c *storage.Commit) {
	if !m.any || instance.Ends(c.State) { // a deletion drops the earlier changes
		timelines := cmp.Or(c.Timelines, m.Timelines)
		*m = coalesced{Commit: *c, any: true}
		m.Timelines = timelines
		return
	}
	if m.keys == nil {
		m.State, m.Entries = slices.Clone(m.State), slices.Clone(m.Entries) // do not modify the original commit, which may be needed again
		m.keys = map[string]int{}
		for i := range m.State {
			m.keys[m.State[i].Key] = i
		}
	}
	for _, change := range c.State {
		if i, has := m.keys[change.Key]; has {
			m.State[i] = change
			continue
		}
		m.keys[change.Key] = len(m.State)
		m.State = append(m.State, change)
	}
	m.Entries = append(m.Entries, c.Entries...)
	m.Files = append(m.Files, c.Files...) // these are all deletions of distinct files, because none of the commits creates one
	m.Stamp, m.Position, m.Forget, m.Due = c.Stamp, c.Position, max(m.Forget, c.Forget), c.Due
	m.Timelines = cmp.Or(c.Timelines, m.Timelines)
}
