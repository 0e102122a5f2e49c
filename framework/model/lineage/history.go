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

// WriteSession is the time in which a home wrote without a break. It begins with the first commit after the home opened the object or
// its storage was started again, since either may have forgotten commits that others have.
type WriteSession struct {
	ID    uint64   // see NewSessionID
	After uint64   // the number of the commit that it went on from
	Stamp hlc.Time // the highest one that the object had then
	Entry string   // the last one of the object's log then
}

// randomBits of the id of a run are by chance. Those above are the seconds of its beginning, so that the later of two is higher.
const randomBits = 24

// NewSessionID draws the id of a run. It is higher than that of the run before, whatever the clock says.
func NewSessionID(now time.Time, before, random uint64) uint64 {
	return max(uint64(max(now.Unix(), 0)), before>>randomBits+1)<<randomBits | random>>(64-randomBits)
}

// CommitID names a commit: no two of an object have the same.
type CommitID struct {
	Position Position `json:"position"`
	Session  uint64   `json:"run,omitempty"` // that made it
}

// CommitIDAt is the place of a copy that is at a position, with the text of its runs.
func CommitIDAt(p Position, sessions string) CommitID {
	if p == 0 {
		return CommitID{}
	}
	return CommitID{p, ParseSessions(sessions[strings.LastIndexByte(sessions, ',')+1:], p)[0].ID}
}

// Compare says which of two copies the line goes on from: that of the later epoch, then of the later run, then the one with
// more commits. What only the other one has is a branch.
func (a CommitID) Compare(b CommitID) int {
	return cmp.Or(cmp.Compare(a.Position.Epoch(), b.Position.Epoch()), cmp.Compare(a.Session, b.Session), cmp.Compare(a.Position, b.Position))
}

// Furthest gives the copy from which a home goes on.
func Furthest(replicas map[id.Station]CommitID) (best id.Station, at CommitID) {
	for _, s := range slices.Sorted(maps.Keys(replicas)) {
		if best == "" || replicas[s].Compare(replicas[best]) > 0 {
			best = s
		}
	}
	return best, replicas[best]
}

// Replica says how far a copy is, and how it came there.
type Replica struct {
	Position Position
	Stamp    hlc.Time       // the highest one that it has
	Entry    string         // the last one of its log
	Sessions []WriteSession // that made it, oldest first; see ParseSessions
}

// Head is that of the copy's last commit.
func (c Replica) Head() CommitID {
	if c.Position == 0 {
		return CommitID{}
	}
	return CommitID{c.Position, c.Sessions[len(c.Sessions)-1].ID}
}

// MaxSessions is how many runs a copy keeps. One that has missed more of them has nothing in common with it that anybody knows.
const MaxSessions = 32

// StartSession gives the runs of the copy with one that begins now.
func (c Replica) StartSession(session uint64) []WriteSession {
	r := WriteSession{ID: session, After: c.Position.Number(), Stamp: c.Stamp, Entry: c.Entry}
	if r.After == 0 {
		return []WriteSession{r}
	}
	return append(slices.Clone(c.Sessions[max(0, len(c.Sessions)+1-MaxSessions):]), r)
}

// lastNumber is the number of the last commit that the copy has of one of its runs.
func (c Replica) lastNumber(i int) uint64 {
	if i+1 < len(c.Sessions) {
		return c.Sessions[i+1].After
	}
	return c.Position.Number()
}

// Contains reports whether the copy has the commit at a place, and with it all before that.
func (c Replica) Contains(p CommitID) bool {
	i := slices.IndexFunc(c.Sessions, func(r WriteSession) bool { return r.ID == p.Session })
	return p.Position == 0 || i >= 0 && p.Position.Number() <= c.lastNumber(i)
}

// CommonAncestor gives the copy that ends with the last commit that both have. It has no epoch, and is empty if nobody knows what they share.
func (c Replica) CommonAncestor(other Replica) Replica {
	for j := len(other.Sessions) - 1; j >= 0; j-- {
		i := slices.IndexFunc(c.Sessions, func(r WriteSession) bool { return r.ID == other.Sessions[j].ID })
		if i < 0 {
			continue
		}
		if other.lastNumber(j) < c.lastNumber(i) {
			return other.until(j)
		}
		return c.until(i)
	}
	return Replica{}
}

// SessionsSince gives the runs of the copy from the last one that it has in common with another one.
func (c Replica) SessionsSince(shared Replica) []WriteSession {
	if len(shared.Sessions) == 0 {
		return c.Sessions
	}
	last := shared.Sessions[len(shared.Sessions)-1].ID
	return c.Sessions[max(0, slices.IndexFunc(c.Sessions, func(r WriteSession) bool { return r.ID == last })):]
}

// until gives the copy as it was at the end of one of its runs.
func (c Replica) until(i int) Replica {
	was := Replica{Position: At(0, c.lastNumber(i)), Stamp: c.Stamp, Entry: c.Entry, Sessions: c.Sessions[:i+1]}
	if i+1 < len(c.Sessions) {
		was.Stamp, was.Entry = c.Sessions[i+1].Stamp, c.Sessions[i+1].Entry
	}
	return was
}

// FormatSessions gives the text that storage keeps of the runs of a copy, oldest first: "ID/after/stamp/entry", with commas between them
// and the id in hexadecimal.
func FormatSessions(sessions []WriteSession) string {
	var b []byte
	for i, r := range sessions {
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

// ParseSessions reads the text of a copy at a position. What comes before a damaged run is left out. A copy of an older build has no
// text, and its last epoch counts as its only run. If two copies then have nothing in common, all that one of them has is set aside.
func ParseSessions(text string, at Position) []WriteSession {
	var sessions []WriteSession
	for _, one := range slices.Backward(strings.Split(text, ",")) {
		r, ok := parseSession(one)
		if !ok {
			break
		}
		sessions = append(sessions, r)
	}
	if sessions == nil {
		return []WriteSession{{ID: at.Epoch()}}
	}
	slices.Reverse(sessions)
	return sessions
}

func parseSession(text string) (r WriteSession, ok bool) {
	cols := strings.Split(text, "/")
	if len(cols) != 4 {
		return r, false
	}
	session, err1 := strconv.ParseUint(cols[0], 16, 64)
	after, err2 := strconv.ParseUint(cols[1], 10, 64)
	stamp, err3 := strconv.ParseUint(cols[2], 10, 64)
	return WriteSession{session, after, hlc.Time(stamp), cols[3]}, err1 == nil && err2 == nil && err3 == nil
}
