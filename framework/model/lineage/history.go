package lineage

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
)

// Run is the time in which a home wrote without a break. It begins with the first commit after the home opened the object or
// its storage was started again, since either may have forgotten commits that others have.
type Run struct {
	ID    uint64   // see NewRun
	After uint64   // the number of the commit that it went on from
	Stamp hlc.Time // the highest one that the object had then
	Entry string   // the last one of the object's log then
}

// chanceBits of the id of a run are by chance. Those above are the seconds of its beginning, so that the later of two is higher.
const chanceBits = 24

// NewRun draws the id of a run. It is higher than that of the run before, whatever the clock says.
func NewRun(now time.Time, before, chance uint64) uint64 {
	return max(uint64(max(now.Unix(), 0)), before>>chanceBits+1)<<chanceBits | chance>>(64-chanceBits)
}

// Place names a commit: no two of an object have the same.
type Place struct {
	Position Position `json:"position"`
	Run      uint64   `json:"run,omitempty"` // that made it
}

// PlaceAt is the place of a copy that is at a position, with the text of its runs.
func PlaceAt(p Position, runs string) Place {
	if p == 0 {
		return Place{}
	}
	return Place{p, ParseRuns(runs[strings.LastIndexByte(runs, ',')+1:], p)[0].ID}
}

// Compare says which of two copies the line goes on from: that of the later epoch, then of the later run, then the one with
// more commits. What only the other one has is a branch.
func (a Place) Compare(b Place) int {
	return cmp.Or(cmp.Compare(a.Position.Epoch(), b.Position.Epoch()), cmp.Compare(a.Run, b.Run), cmp.Compare(a.Position, b.Position))
}

// Furthest gives the copy from which a home goes on.
func Furthest(copies map[id.Station]Place) (best id.Station, at Place) {
	for _, s := range slices.Sorted(maps.Keys(copies)) {
		if best == "" || copies[s].Compare(copies[best]) > 0 {
			best = s
		}
	}
	return best, copies[best]
}

// Copy says how far a copy is, and how it came there.
type Copy struct {
	Position Position
	Stamp    hlc.Time // the highest one that it has
	Entry    string   // the last one of its log
	Runs     []Run    // that made it, oldest first; see ParseRuns
}

// Place is that of the copy's last commit.
func (c Copy) Place() Place {
	if c.Position == 0 {
		return Place{}
	}
	return Place{c.Position, c.Runs[len(c.Runs)-1].ID}
}

// MaxRuns is how many runs a copy keeps. One that has missed more of them has nothing in common with it that anybody knows.
const MaxRuns = 32

// Begin gives the runs of the copy with one that begins now.
func (c Copy) Begin(run uint64) []Run {
	r := Run{ID: run, After: c.Position.Number(), Stamp: c.Stamp, Entry: c.Entry}
	if r.After == 0 {
		return []Run{r}
	}
	return append(slices.Clone(c.Runs[max(0, len(c.Runs)+1-MaxRuns):]), r)
}

// end is the number of the last commit that the copy has of one of its runs.
func (c Copy) end(i int) uint64 {
	if i+1 < len(c.Runs) {
		return c.Runs[i+1].After
	}
	return c.Position.Number()
}

// Has reports whether the copy has the commit at a place, and with it all before that.
func (c Copy) Has(p Place) bool {
	i := slices.IndexFunc(c.Runs, func(r Run) bool { return r.ID == p.Run })
	return p.Position == 0 || i >= 0 && p.Position.Number() <= c.end(i)
}

// Common gives the copy that ends with the last commit that both have. It has no epoch, and is empty if nobody knows what they share.
func (c Copy) Common(other Copy) Copy {
	for j := len(other.Runs) - 1; j >= 0; j-- {
		i := slices.IndexFunc(c.Runs, func(r Run) bool { return r.ID == other.Runs[j].ID })
		if i < 0 {
			continue
		}
		if other.end(j) < c.end(i) {
			return other.until(j)
		}
		return c.until(i)
	}
	return Copy{}
}

// Since gives the runs of the copy from the last one that it has in common with another one.
func (c Copy) Since(shared Copy) []Run {
	if len(shared.Runs) == 0 {
		return c.Runs
	}
	last := shared.Runs[len(shared.Runs)-1].ID
	return c.Runs[max(0, slices.IndexFunc(c.Runs, func(r Run) bool { return r.ID == last })):]
}

// until gives the copy as it was at the end of one of its runs.
func (c Copy) until(i int) Copy {
	was := Copy{Position: At(0, c.end(i)), Stamp: c.Stamp, Entry: c.Entry, Runs: c.Runs[:i+1]}
	if i+1 < len(c.Runs) {
		was.Stamp, was.Entry = c.Runs[i+1].Stamp, c.Runs[i+1].Entry
	}
	return was
}

// FormatRuns gives the text that storage keeps of the runs of a copy, oldest first: "ID/after/stamp/entry", with commas between them
// and the id in hexadecimal.
func FormatRuns(runs []Run) string {
	var b []byte
	for i, r := range runs {
		if i > 0 {
			b = append(b, ',')
		}
		b = append(strconv.AppendUint(b, r.ID, 16), '/')
		b = append(strconv.AppendUint(b, r.After, 10), '/')
		b = append(strconv.AppendUint(b, uint64(r.Stamp), 10), '/')
		b = append(b, r.Entry...)
	}
	return string(b)
}

// ParseRuns reads the text of a copy at a position. What comes before a damaged run is left out. A copy of an older build has no
// text, and its last epoch counts as its only run. If two copies then have nothing in common, all that one of them has is set aside.
func ParseRuns(text string, at Position) []Run {
	var runs []Run
	for _, one := range slices.Backward(strings.Split(text, ",")) {
		r, ok := parseRun(one)
		if !ok {
			break
		}
		runs = append(runs, r)
	}
	if runs == nil {
		return []Run{{ID: at.Epoch()}}
	}
	slices.Reverse(runs)
	return runs
}

func parseRun(text string) (r Run, ok bool) {
	cols := strings.Split(text, "/")
	if len(cols) != 4 {
		return r, false
	}
	run, err1 := strconv.ParseUint(cols[0], 16, 64)
	after, err2 := strconv.ParseUint(cols[1], 10, 64)
	stamp, err3 := strconv.ParseUint(cols[2], 10, 64)
	return Run{run, after, hlc.Time(stamp), cols[3]}, err1 == nil && err2 == nil && err3 == nil
}
