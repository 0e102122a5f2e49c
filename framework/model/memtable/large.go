package memtable

import (
	"bytes"
	"time"

	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/model/paged"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/packed"
)

// Thresholds decide which rows an object keeps uncompressed in memory.
type Thresholds struct {
	Size          int64         // bytes above which a state uses pages, and a history stays in storage
	PageSize      int           // bytes before compression
	Idle          time.Duration // how long a row stays uncompressed after its last use, at least
	RecentHistory time.Duration // how long a history row stays in memory, at least; thinning needs these rows
}

// Large holds the thresholds. It must not be modified.
var Large = thresholds()

// eager is set by the linker in "make test-eager", so that every object in the tests counts as large.
var eager string

func thresholds() Thresholds {
	if eager != "" {
		return Thresholds{PageSize: 200, Idle: time.Millisecond}
	}
	return Thresholds{Size: 1 << 20, PageSize: packed.PageSize, Idle: 10 * time.Second, RecentHistory: 10 * time.Minute}
}

// IsLarge reports whether the state and its history exceed Large.Size.
func (s *State) IsLarge() bool { return s.keys.Bytes()+s.HistoryRows().Bytes > Large.Size }

// addPages adds the loaded pages that can stay packed to an empty state, and returns the rows of the others.
func (s *State) addPages(pages []*packed.Page) (rest []storage.StateChange) {
	var size int64
	for _, p := range pages {
		size += p.Bytes
	}
	large := size > Large.Size
	for _, p := range pages {
		s.highest = max(s.highest, p.Highest)
		switch {
		case large && !keyspace.IsReserved(p.First):
			s.keys.AddPage(p)
		case large && keyspace.IsHistoryRow(p.First) && keyspace.IsHistoryRow(p.Last):
			s.history.lowerOldest(p.Lowest)
			s.history.rows.AddPage(p)
		default:
			for _, c := range p.Unpack() {
				c.Value = bytes.Clone(c.Value) // otherwise one row would keep the whole page in memory
				rest = append(rest, c)
			}
		}
	}
	return rest
}

// Pack compresses the rows that were last written by the time settled. It does one step of work, starting at the key
// from, and returns the key at which to continue, or "" at the end. No transaction may be in progress.
func (s *State) Pack(from string, settled hlc.Time) (next string) {
	packer := paged.Packer{PageSize: Large.PageSize, Settled: settled}
	if from >= keyspace.End {
		packer.Packed = s.cache.Invalidate // the key's block would keep its value in memory
		return packer.Pack(&s.keys, from)
	}
	next = packer.Pack(&s.history.rows, from)
	if next == "" {
		return keyspace.End
	}
	return next
}

// Age drops the unpacked pages that have not been read since the last call, and reports whether any remain.
func (s *State) Age() (inUse bool) {
	keys := s.keys.Age()
	history := s.history.rows.Age()
	return keys || history
}
