package kernel

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/archive"
)

// Tip says how far a copy of an object is.
type Tip struct {
	Position lineage.Position `json:"position"`      // 0 for a copy that has nothing, or not all up to a commit
	Stamp    hlc.Time         `json:"stamp"`         // the highest one of its keys and files, deleted ones too
	Entry    id.Entry         `json:"entry"`         // the last one of its log
	Life     uint64           `json:"life"`          // see LifeOf
	Runs     string           `json:"runs"`          // that made it, see line.ParseRuns
	Due      uint64           `json:"due,omitempty"` // see storage.Commit

	// Of a Part that is not the last one:
	Key   string   `json:"key,omitempty"`   // of the keys with Stamp the copy has those up to this one; empty for all
	Log   string   `json:"log,omitempty"`   // the place behind Entry in the log of the station that gave the Part
	Began hlc.Time `json:"began,omitempty"` // the Stamp of the object when the copy got its first keys; 0 before
}

// Misses reports whether a copy may have keys or files that were deleted since, and cannot hear of that
// any more: the object has forgotten the deletions up to a stamp. The copy has to begin anew.
func (t Tip) Misses(forgotten hlc.Time) bool {
	known := t.Began
	if t.Position > 0 {
		known = t.Stamp
	}
	return known > 0 && forgotten > known
}

// nothing is stored as the position of an object without data, and of a copy that is not whole: 0
// is what objects have that were imported, or stored by a station that knew no positions. So the
// first commit of a line has the number 2.
const nothing = 1

// PositionOf gives the position of a copy from what storage says of it.
func PositionOf(o storage.ObjectInfo) lineage.Position {
	switch {
	case o.Position == nothing || o.Sequence == 0:
		return 0
	case o.Position == 0:
		return lineage.At(0, nothing+o.Sequence)
	}
	return lineage.Position(o.Position)
}

// PlaceOf gives the place of a copy from what storage says of it.
func PlaceOf(o storage.ObjectInfo) lineage.CommitID { return lineage.CommitIDAt(PositionOf(o), o.Runs) }

// Place is that of the copy's last commit.
func (t Tip) Place() lineage.CommitID { return lineage.CommitIDAt(t.Position, t.Runs) }

// Copy is what the rules of package line need to know.
func (t Tip) Copy() lineage.Replica {
	c := lineage.Replica{Position: t.Position, Stamp: t.Stamp, Sessions: lineage.ParseSessions(t.Runs, t.Position)}
	if t.Entry != (id.Entry{}) {
		c.Entry = t.Entry.String()
	}
	return c
}

// position gives the one that a commit of this station is stored with. What brings no data is no
// part of the line.
func (l *live) position(c *storage.Commit, epoch uint64) uint64 {
	at := PositionOf(l.info)
	if hasData(c) {
		at = lineage.At(max(at.Epoch(), epoch), max(at.Number(), nothing)+1)
	}
	return max(uint64(at), nothing)
}

func hasData(c *storage.Commit) bool { return len(c.State)+len(c.Entries)+len(c.Files) > 0 }

// lifeBits are those of an incarnation that count the lives of an object. The bits above count how
// often this station's copy was reset: storage forgets what it has at both.
const lifeBits = 32

// LifeOf gives the number of an object's life, from 1, of an incarnation as storage has it.
func LifeOf(incarnation uint64) uint64 { return max(incarnation&(1<<lifeBits-1), 1) }

// After says from where an import goes on that takes the place of a deleted object. That one is in a life, and the line of the import
// begins with an epoch, which is 0 on a station on its own.
func After(deleted storage.ObjectInfo, life, epoch uint64) archive.After {
	a := archive.After{Incarnation: (deleted.Incarnation>>lifeBits+1)<<lifeBits | life, Sequence: deleted.Sequence, Head: deleted.Head}
	if epoch > 0 {
		a.Position = uint64(lineage.At(epoch, nothing+1))
	}
	return a
}

// Tip says how far this station's copy of an object is, once all of that is durable.
func (d *Dispatcher) Tip(ctx context.Context, name id.Object) (tip Tip, err error) {
	err = d.onSource(ctx, name, func(ctx context.Context, o *object) (_ *pending, err error) {
		tip, err = o.tip(ctx)
		return nil, err
	})
	return tip, err
}

func (o *object) tip(ctx context.Context) (Tip, error) {
	if err := o.latest.acknowledged(ctx); err != nil {
		return Tip{}, err
	}
	l := o.live
	t := Tip{Position: PositionOf(l.info), Stamp: l.highest(), Life: LifeOf(l.info.Incarnation), Runs: l.info.Runs, Due: l.info.Due}
	last, err := o.d.Options.Store.Logs(ctx, storage.LogsQuery{Object: o.id, Limit: 1})
	if len(last.Entries) > 0 {
		t.Entry = last.Entries[0].ID
	}
	return t, err
}

// Store stores what another station has committed on top of this one's copy, which must be at
// before: one commit, several that were made one, or a Part. Of the commit count State, Entries,
// which keep their ids, Files, whose uploads are of this station, Stamp, Source, RequestID, Forget, Due,
// and Position: 0 for a Part that another one follows. Errors: errs.OutOfSequence if the copy is
// elsewhere; errs.Conflict for an open object; and those of storage.
func (d *Dispatcher) Store(ctx context.Context, name id.Object, before lineage.CommitID, c storage.Commit) error {
	return d.onSource(ctx, name, func(ctx context.Context, o *object) (*pending, error) {
		if o.isOpen() {
			return nil, notACopy(name)
		}
		if at := PlaceOf(o.live.info); at != before || lineage.Position(c.Position) < at.Position {
			return nil, errs.New(errs.OutOfSequence, "", "The replica of %q is at %v: a commit from %v to %v cannot follow.",
				name, at, before, lineage.Position(c.Position))
		}
		return o.store(ctx, c)
	})
}

func (o *object) store(ctx context.Context, c storage.Commit) (*pending, error) {
	if !o.d.Options.Store.Up() {
		return nil, storageDown()
	}
	if _, err := o.fileTable(ctx); err != nil {
		return nil, err
	}
	l := o.live
	c.Object, c.Version, c.Working = o.id, nil, 0
	c.Incarnation, c.Sequence, c.Position = max(l.info.Incarnation, 1), l.info.Sequence+1, max(c.Position, nothing)
	var err error
	if c.State, err = l.missing(c.State); err != nil {
		return nil, err
	}
	o.dropVM() // a script may remember what it has read
	tx := &transaction{o: o}
	tx.apply(c.State, c.Files)
	p, err := o.submit(&pending{o: o, live: l, commit: c, size: sizeOf(&c), done: make(chan struct{}), copied: true}, &c)
	if err != nil {
		tx.undo()
	}
	return p, err
}

func notACopy(name id.Object) error {
	return errs.New(errs.Conflict, "", "The object %q runs on this station, and takes no commits of another one.", name)
}

// missing gives the changes that are not here yet.
func (l *live) missing(changes []storage.StateChange) ([]storage.StateChange, error) {
	out := make([]storage.StateChange, 0, len(changes))
	for _, c := range changes {
		switch order := l.state.stamp(c.Key).Compare(c.Stamp); {
		case order < 0:
			out = append(out, c)
		case order > 0:
			return nil, errs.New(errs.OutOfSequence, "", "The replica has a later change to the key %q.", c.Key)
		}
	}
	return out, nil
}

// apply makes changes in memory that were made elsewhere. The table of files is there.
func (tx *transaction) apply(state []storage.StateChange, files []storage.FileChange) {
	for i := range state {
		c, t := &state[i], &tx.o.live.state
		tx.touched.touch(t, c.Key)
		if c.Deleted {
			t.remove(c.Key)
		} else {
			t.put(c.Key, item{value: c.Value})
		}
	}
	t := tx.o.live.files
	for i := range files {
		c := &files[i]
		tx.files.touch(t, c.Name)
		if c.Deleted {
			t.remove(c.Name)
		} else {
			t.put(c.Name, file{File: c.File, upload: c.Upload})
		}
	}
}

// Reset empties this station's copy of an object, so that another one's can be stored in its place.
// Source versions stay, and so does the object's service. Errors: errs.Conflict for an open object;
// what storage gives. After an error the copy may be empty.
func (d *Dispatcher) Reset(ctx context.Context, name id.Object) error {
	return d.onSource(ctx, name, func(ctx context.Context, o *object) (*pending, error) {
		if o.isOpen() {
			return nil, notACopy(name)
		}
		if err := o.latest.acknowledged(ctx); err != nil {
			return nil, err
		}
		versions, err := o.versions(ctx)
		if err != nil {
			return nil, err
		}
		defer o.reload()
		defer d.Observer.ObjectChanged(ObjectEvent{Object: name, Kind: ObjectReset})
		return nil, o.d.storeNow(o.live.reset(name, d.stamp(), versions))
	})
}

func (d *Dispatcher) stamp() hlc.Stamp {
	at, _ := d.Clock.Next()
	return hlc.Stamp{Time: at, Station: d.Station}
}

// versions reads all source versions of an object, oldest first.
func (o *object) versions(ctx context.Context) (all []storage.Version, err error) {
	var missing error
	err = EachVersion(ctx, o.d.Options.Store, o.id, func(v *storage.Version) bool {
		var whole storage.Version
		whole, missing = o.d.Options.Store.Version(ctx, o.id, v.Number)
		all = append(all, whole)
		return missing != nil
	})
	slices.Reverse(all)
	return all, cmp.Or(err, missing)
}

// reset gives the commits that begin an incarnation with these source versions and nothing else.
func (l *live) reset(name id.Object, stamp hlc.Stamp, versions []storage.Version) []storage.Commit {
	commits := make([]storage.Commit, max(len(versions), 1))
	for i := range commits {
		commits[i] = storage.Commit{
			Object: name, Incarnation: max(l.info.Incarnation, 1) + 1<<lifeBits, Sequence: l.info.Sequence + 1 + uint64(i), Stamp: stamp, Position: nothing,
		}
		if len(versions) > 0 {
			commits[i].Version = &versions[i]
		}
	}
	commits[len(commits)-1].Working = l.info.Working
	return commits
}

// storeNow has storage take commits of an object of which no other is on its way. Storage takes a
// batch whole or not at all, if it does not fail within one.
func (d *Dispatcher) storeNow(commits []storage.Commit) error {
	for len(commits) > 0 {
		n, size := 1, sizeOf(&commits[0])
		for ; n < len(commits) && size+sizeOf(&commits[n]) <= maxBatch; n++ {
			size += sizeOf(&commits[n])
		}
		answer := make(chan error, 1)
		d.Options.Store.Begin(commits[:n:n], func(results []error) { answer <- errors.Join(results...) })
		if err := <-answer; err != nil {
			return d.pipe.uncertain(&commits[0], err)
		}
		commits = commits[n:]
	}
	return nil
}
