package kernel

import (
	"strings"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// live is an object's present state in memory. It holds values as the bytes
// that storage holds, so that a value reads the same warm and cold.
type live struct {
	state   table[item]
	files   *table[file] // nil until a call asks for a file; without their bytes
	info    storage.ObjectInfo
	boot    uint64 // of the store that it was loaded from
	entries uint64 // the highest sequence that an entry had then of that boot
}

// item is a key's value.
type item struct {
	value []byte
	stamp hlc.Stamp
}

func (i item) size(key string) int64 { return int64(StateSize(len(key), len(i.value))) }
func (i item) changed() hlc.Stamp    { return i.stamp }

func newLive(stored storage.Object) *live {
	l := &live{state: newTable[item](), info: stored.ObjectInfo, boot: stored.Boot, entries: stored.Entries}
	l.state.high = stored.Forgotten
	for _, c := range stored.State {
		l.state.high = max(l.state.high, c.Stamp.Time)
		if c.Deleted {
			l.state.tombstones[c.Key] = c.Stamp
			continue
		}
		i := item{c.Value, c.Stamp}
		l.state.all.Load(c.Key, i) // in order, which makes this an append
		l.state.bytes += i.size(c.Key)
	}
	return l
}

func (l *live) get(key string) ([]byte, bool) {
	i, ok := l.state.all.Get(key)
	return i.value, ok
}

// scan yields the keys that begin with prefix, in the order of their bytes or
// against it, beginning behind after (empty: all). The station's own are left out.
func (l *live) scan(prefix, after string, reverse bool, yield func(key string, value []byte) bool) {
	step := func(key string, i item) bool {
		if !strings.HasPrefix(key, prefix) {
			return false
		}
		if after != "" && key == after {
			return true
		}
		return yield(key, i.value)
	}
	if reverse {
		step := func(key string, i item) bool { return key >= jobs.End && step(key, i) }
		from := prefix + "\xff" // behind all keys with the prefix, which are UTF-8
		if after != "" {
			from = min(from, after)
		}
		l.state.all.Descend(from, step)
		return
	}
	l.state.all.Ascend(max(prefix, after, jobs.End), step)
}

// build makes the commit that follows the last one from what a transaction
// changed, with entries that have no ids yet. Nothing in l changes before applied. Its stamp is later than all that the
// object has: some of that may be from a time when a clock was ahead, here or where the
// object was exported.
func (l *live) build(station id.Station, at hlc.Time, epoch uint64, tx *transaction) storage.Commit {
	at = max(at, l.highest()+1)
	stamp := hlc.Stamp{Time: at, Station: station}
	c := storage.Commit{
		Incarnation: max(l.info.Incarnation, 1), Sequence: l.info.Sequence + 1, Stamp: stamp,
		Entries: tx.entries, Version: tx.version, Working: tx.working,
	}
	c.Due = l.due(tx)
	for _, was := range tx.touched.list {
		if value, has := l.get(was.name); has || was.had {
			c.State = append(c.State, storage.StateChange{Key: was.name, Value: value, Deleted: !has, Stamp: stamp})
		}
	}
	c.Files = l.fileChanges(tx, stamp)
	c.Position = l.position(&c, epoch)
	if tx.deletesObject {
		c.Incarnation, c.Position = c.Incarnation+1, lineage.NoData
		c.Due = 0
	}
	return c
}

// applied moves on behind a commit. The values of its state changes are in l already.
func (l *live) applied(c *storage.Commit) {
	if c.Incarnation > max(l.info.Incarnation, 1) {
		l.clear()
	}
	for i := range c.State {
		change := &c.State[i]
		l.state.apply(change.Key, item{change.Value, change.Stamp}, change.Deleted)
	}
	for i := range c.Files { // which have their bytes from now on
		l.files.apply(c.Files[i].Name, file{File: c.Files[i].File}, c.Files[i].Deleted)
	}
	l.forgot(c.Forget)
	l.info.Incarnation, l.info.Sequence, l.info.Position = c.Incarnation, c.Sequence, c.Position
	l.info.Due = c.Due
	if c.Runs != "" {
		l.info.Runs = c.Runs
	}
	if c.Version != nil {
		l.info.Head, l.info.Hash = c.Version.Number, c.Version.Hash
	}
	if c.Working > 0 {
		l.info.Working = c.Working
	}
}

// page reads the live state, and says whether other rows follow.
func (l *live) page(q model.StateQuery) (page []model.StateRow, more bool) {
	if group := q.Group(q.After); group != "" && !q.Reverse {
		q.After = group + "\xff" // behind all of its keys, which are UTF-8
	}
	last := ""
	l.scan(q.Prefix, q.After, q.Reverse, func(key string, value []byte) bool {
		group := q.Group(key)
		if group != "" && group == last {
			page[len(page)-1].Count++
			return true
		}
		if more = q.Limit > 0 && len(page) == q.Limit; more {
			return false
		}
		if last = group; group != "" {
			page = append(page, model.StateRow{Key: group, Count: 1})
		} else {
			page = append(page, model.StateRow{Key: key, Value: value})
		}
		return true
	})
	return page, more
}
