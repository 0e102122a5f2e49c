package replication

import (
	"cmp"
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/kernelside"
	"github.com/dbbasic/station/sdk/storage"
)

const (
	// storeTime is how long an object may hold up the answer to commits of others.
	storeTime = 5 * time.Second
	// holdTime is the same for an object that is about to have caught up: if it needs the bytes of a large file
	// for that, others do not wait for these.
	holdTime = 500 * time.Millisecond
	// storeAtOnce is how many objects are written at once.
	storeAtOnce = 64
)

// store answers what a home sends: commits of its objects, and their positions.
func (c *Copies) store(ctx context.Context, from id.Station, question []byte) (any, error) {
	commits, err := kernelside.DecodeCommits(question)
	if err != nil {
		return nil, errs.Wrap(errs.Invalid, "copies.store", err, "The station does not understand the commits of %q; do they run the same version?", from)
	}
	byObject := map[id.Object][]storage.Commit{}
	for _, commit := range commits {
		byObject[commit.Object] = append(byObject[commit.Object], commit)
	}
	ctx, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	var all errgroup.Group
	all.SetLimit(storeAtOnce)
	for object, commits := range byObject {
		all.Go(func() error {
			epoch := lineage.Position(commits[len(commits)-1].Position).Epoch()
			if !c.storeOne(ctx, object, commits, epoch) {
				c.mu.Lock()
				defer c.mu.Unlock()
				c.scheduleCatchUp(object, from, epoch)
			}
			return nil
		})
	}
	_ = all.Wait() // there are no errors: what was not stored is wanted
	c.mu.Lock()
	defer c.mu.Unlock()
	return stored{Behind: c.pulls.behind[from]}, nil
}

// storeOne stores commits of one object, the last one of some epoch. It gives false if the copy has to catch up.
func (c *Copies) storeOne(ctx context.Context, object id.Object, commits []storage.Commit, epoch uint64) bool {
	if wait, catchesUp := c.catchesUp(object, epoch); wait != nil {
		select {
		case <-wait:
		case <-time.After(holdTime):
			return false
		}
	} else if catchesUp {
		return true
	}
	unlock, err := c.writing.lock(ctx, object)
	if err != nil {
		return false
	}
	defer unlock()
	now := c.look(object)
	all, whole := follow(now.at, commits)
	if !all.any {
		return whole
	}
	if c.isLate(object, lineage.Position(all.Position), now.yielded) {
		return true
	}
	return c.write(ctx, object, now.at, all.Commit) == nil && whole
}

// catchesUp reports whether an object is catching up, which will bring what the home has committed so far, in an epoch. In the
// last attempt what it commits then waits for the end for a moment, see catchUpOne.
func (c *Copies) catchesUp(object id.Object, epoch uint64) (end <-chan struct{}, catchesUp bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	w := c.pulls.wanted[object]
	if w == nil {
		return nil, false
	}
	w.again, w.epoch = w.again || w.last == nil, max(w.epoch, epoch)
	return w.last, true
}

// isLate reports whether a commit is of a home that has lost the object: another one has begun, or
// has asked this station to stop, or the object was deleted.
func (c *Copies) isLate(object id.Object, at lineage.Position, yielded uint64) bool {
	l, known := c.Registry.Line(object)
	return at.Epoch() < max(yielded, l.Begun) || !known && at.Epoch() <= l.Epoch && l.Epoch > 0
}

// write stores a commit on top of the copy. The caller has the lock for writing.
func (c *Copies) write(ctx context.Context, object id.Object, before lineage.Place, commit storage.Commit) error {
	if err := c.Dispatch.Store(ctx, object, before, commit); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	o := c.object(object)
	o.at = placeAfter(o.at.Run, &commit)
	return nil
}

// merged is a commit that does what several did.
type merged struct {
	storage.Commit
	any  bool
	keys map[string]int // where a key stands in State
}

// follow makes one commit of those that follow a copy at a position: the copy need not have been
// in between, and storage has less to do. Whole says that there was no gap, and no file whose bytes
// are missing: the copy catches up on these.
func follow(at lineage.Place, commits []storage.Commit) (m merged, whole bool) {
	for i := range commits {
		commit := &commits[i]
		before := lineage.Place{Position: lineage.Position(commit.Sequence), Run: commit.Incarnation}
		after := placeAfter(before.Run, commit)
		switch {
		case after.Run == at.Run && after.Position <= at.Position: // the copy has it
			continue
		case before != at, hasBytes(commit):
			return m, false
		}
		m.add(commit)
		at = after
	}
	return m, true
}

// placeAfter gives the place of a commit that follows one of a run.
func placeAfter(run uint64, c *storage.Commit) lineage.Place {
	if c.Runs == "" {
		return lineage.Place{Position: lineage.Position(c.Position), Run: run}
	}
	return lineage.PlaceAt(lineage.Position(c.Position), c.Runs)
}

func hasBytes(c *storage.Commit) bool {
	for i := range c.Files {
		if !c.Files[i].Deleted {
			return true
		}
	}
	return false
}

func (m *merged) add(c *storage.Commit) {
	if !m.any {
		m.any, m.Commit = true, *c
		return
	}
	if m.keys == nil {
		m.State, m.Entries = slices.Clone(m.State), slices.Clone(m.Entries) // the commit may be needed again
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
	m.Files = append(m.Files, c.Files...) // deletions of different files: one cannot come back in between
	m.Stamp, m.Position, m.Forget, m.Due = c.Stamp, c.Position, max(m.Forget, c.Forget), c.Due
	m.Runs = cmp.Or(c.Runs, m.Runs)
}
