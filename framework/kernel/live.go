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

// live is an object's current state in memory. Values keep their stored encoding, so a read returns the same result
// whether the object was warm or cold.
type live struct {
	state   table[item]
	files   *table[file] // file metadata; nil until first needed
	info    storage.ObjectInfo
	boot    uint64 // the storage's boot number when this state was loaded
	entries uint64 // highest log sequence number with that boot number when this state was loaded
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
		l.state.all.Load(c.Key, i) // keys arrive sorted, so this appends
		l.state.bytes += i.size(c.Key)
	}
	return l
}

func (l *live) get(key string) ([]byte, bool) {
	i, ok := l.state.all.Get(key)
	return i.value, ok
}

// scan yields the keys with the given prefix in ascending or descending byte order, skipping reserved keys. If the
// after argument is not empty, the scan resumes past that key.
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
		from := prefix + "\xff" // sorts after all keys with the prefix, because keys are UTF-8
		if after != "" {
			from = min(from, after)
		}
		l.state.all.Descend(from, step)
		return
	}
	l.state.all.Ascend(max(prefix, after, jobs.End), step)
}

// build returns the next commit for a transaction's changes, without modifying l. The commit's log entries have no IDs
// yet. Its stamp is later than all of the object's existing stamps, even those from a clock that was running ahead on
// this station or on the one that exported the object.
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

// applied updates l for a submitted commit. The new values are already in l, but have no stamps yet.
func (l *live) applied(c *storage.Commit) {
	if c.Incarnation > max(l.info.Incarnation, 1) {
		l.clear()
	}
	for i := range c.State {
		change := &c.State[i]
		l.state.apply(change.Key, item{change.Value, change.Stamp}, change.Deleted)
	}
	for i := range c.Files { // from now on, each file is read by name, not from its upload
		l.files.apply(c.Files[i].Name, file{File: c.Files[i].File}, c.Files[i].Deleted)
	}
	l.forgot(c.Forget)
	l.info.Incarnation, l.info.Sequence, l.info.Position = c.Incarnation, c.Sequence, c.Position
	l.info.Due = c.Due
	if c.Sessions != "" {
		l.info.Sessions = c.Sessions
	}
	if c.Version != nil {
		l.info.Head, l.info.Hash = c.Version.Number, c.Version.Hash
	}
	if c.Working > 0 {
		l.info.Working = c.Working
	}
}

// page returns a page of the state and reports whether more rows follow.
func (l *live) page(q model.StateQuery) (page []model.StateRow, more bool) {
	if group := q.Group(q.After); group != "" && !q.Reverse {
		q.After = group + "\xff" // sorts after all keys in the group, because keys are UTF-8
	}
	last := ""
	l.scan(q.Prefix, q.After, q.Reverse, func(key string, value []byte) bool {
		group := q.Group(key)
		if group != "" && group == last {
			page[len(page)-1].Count++
			return true
		}
		more = q.Limit > 0 && len(page) == q.Limit
		if more {
			return false
		}
		last = group
		if group != "" {
			page = append(page, model.StateRow{Key: group, Count: 1})
		} else {
			page = append(page, model.StateRow{Key: key, Value: value})
		}
		return true
	})
	return page, more
}
