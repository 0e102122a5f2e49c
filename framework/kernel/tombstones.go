package kernel

import (
	"time"

	"github.com/dbbasic/station/sdk/hlc"
)

// An object keeps tombstones, the stamps of deleted keys and files, so that lagging replicas learn of the deletions.
// When there are too many tombstones, the object drops them and tells storage and the replicas to do the same.
const (
	// maxTombstones is how many tombstones an object can keep, on top of an allowance of one per key.
	maxTombstones = 1000
	// historyTombstones is the factor by which the separate tombstone allowance for history keys exceeds maxTombstones. History needs a
	// larger allowance because a full history constantly creates tombstones. Dropping tombstones too often would leave
	// deletions out of conflicts.
	historyTombstones = 10
	// tombstoneTime is the minimum time that a cluster keeps tombstones. A replica that lags further behind is reset.
	tombstoneTime = hlc.Time(time.Minute/time.Millisecond) << 16
)

// retention controls which tombstones an object keeps.
type retention struct {
	count int
	time  hlc.Time
}

// forget returns the Forget field for a commit with the given stamp, or 0 if there are few tombstones. Call forget before the
// commit is applied. Dropping tombstones requires a full scan, so in a cluster it happens at most once a minute.
func (l *live) forget(at hlc.Time, r retention) hlc.Time {
	historyKeys, _ := l.state.HistorySize()
	ofHistory := l.state.HistoryTombstones()
	few := l.deletions()-ofHistory <= l.state.Len()+r.count && ofHistory <= historyKeys+historyTombstones*r.count
	if few || at < l.info.Forgotten+2*r.time {
		return 0
	}
	return min(at-r.time, l.highest()) // a later stamp would reset replicas that are up to date
}

// deletions returns the number of tombstones.
func (l *live) deletions() int {
	if l.files == nil {
		return len(l.state.Tombstones())
	}
	return len(l.state.Tombstones()) + len(l.files.Tombstones())
}

// forgot applies a commit's Forget field by dropping the tombstones up to that stamp.
func (l *live) forgot(until hlc.Time) {
	if until <= l.info.Forgotten {
		return
	}
	l.info.Forgotten = until
	l.state.Forget(until)
	if l.files != nil {
		l.files.Forget(until)
	}
}

// highest returns the highest stamp ever assigned to any of the object's keys or files.
func (l *live) highest() hlc.Time {
	if l.files == nil {
		return l.state.Highest()
	}
	return max(l.state.Highest(), l.files.Highest())
}
