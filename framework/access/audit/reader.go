package audit

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/internal/rpc"
	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// Query selects a page of entries. A filter field that is left at its zero value matches every entry.
type Query struct {
	Actor     string
	Client    string
	Action    string // an action such as "state.set", or its first part, such as "state"
	Object    id.Object
	Target    string
	Outcome   Outcome
	RequestID string
	Text      string    // case-insensitive substring of a text field
	Since     time.Time // inclusive
	Until     time.Time // exclusive

	Oldest bool   // oldest first; otherwise newest first
	Limit  int    // at least 1
	Cursor Cursor // from an earlier Page, or nil
}

func (q *Query) matches(e *Entry) bool {
	is := func(filter, value string) bool { return filter == "" || filter == value }
	category, _, _ := strings.Cut(e.Action, ".")
	return is(q.Actor, e.Actor) &&
		is(q.Client, e.Client) &&
		(is(q.Action, e.Action) || q.Action == category) &&
		is(string(q.Object), string(e.Object)) &&
		is(q.Target, e.Target) &&
		is(string(q.Outcome), string(e.Outcome)) &&
		is(q.RequestID, e.RequestID) &&
		!e.Time.Before(q.Since) &&
		(q.Until.IsZero() || e.Time.Before(q.Until)) &&
		(q.Text == "" || e.contains(strings.ToLower(q.Text)))
}

// contains reports whether any of the entry's text fields contains text, which must be lowercase.
func (e *Entry) contains(text string) bool {
	fields := []string{e.Actor, e.Client, e.Action, string(e.Object), e.Target, e.Detail, string(e.Outcome), e.Code, e.RequestID}
	return slices.ContainsFunc(fields, func(field string) bool { return strings.Contains(strings.ToLower(field), text) })
}

// Cursor holds, for each station, the Seq of the last entry that a reader has seen or skipped. Because each station has its own position,
// paging never misses an entry, even if the stations' clocks differ.
type Cursor map[id.Station]int64

// String encodes the cursor in the form that ParseCursor accepts.
func (c Cursor) String() string {
	var parts []string
	for _, station := range slices.Sorted(maps.Keys(c)) {
		parts = append(parts, fmt.Sprintf("%s:%d", station, c[station]))
	}
	return strings.Join(parts, ",")
}

// ParseCursor parses the result of Cursor.String. Errors: errs.Invalid.
func ParseCursor(s string) (Cursor, error) {
	c := Cursor{}
	for part := range strings.SplitSeq(s, ",") {
		station, number, _ := strings.Cut(part, ":")
		seq, err := strconv.ParseUint(number, 10, 62)
		if err != nil {
			return nil, errs.New(errs.Invalid, "bad_cursor", "%q is not a valid cursor for the audit trail.", textutil.Clip(s, 64))
		}
		c[id.Station(station)] = int64(seq)
	}
	return c, nil
}

// Page is a page of entries from all stations.
type Page struct {
	Entries []Entry
	Next    Cursor       // continues the query; nil on the last page
	Follow  Cursor       // an Oldest query with this cursor returns the entries that are recorded after this read
	Missing []id.Station // stations that did not respond, and whose entries are therefore missing
}

// part is one station's response to a Query.
type part struct {
	Entries []Entry // up to Limit+1, so that the reader can tell whether more follow
	Newest  int64   // the station's highest Seq
}

// read returns this station's part of a page.
func (t *Trail) read(q *Query) part {
	t.mu.Lock()
	defer t.mu.Unlock()
	seq, resumes := q.Cursor[t.station]
	candidates := slices.Backward(t.entries)
	if q.Oldest {
		candidates = slices.All(t.entries[t.index(seq+1):])
	} else if resumes {
		candidates = slices.Backward(t.entries[:t.index(seq)])
	}
	p := part{Newest: t.newest()}
	for _, e := range candidates {
		if len(p.Entries) > q.Limit {
			break
		}
		if q.matches(e) {
			p.Entries = append(p.Entries, *e)
		}
	}
	return p
}

// Reader reads the trails of all stations.
type Reader struct {
	Local  *Trail
	Shared *Shared // nil unless the storage is shared

	stations func() []id.Station
	readPart rpc.Func[id.Station, Query, part]
}

// NewReader returns a Reader. The stations function lists all stations, including this one. peers is nil on a standalone station.
func NewReader(local *Trail, shared *Shared, stations func() []id.Station, peers *rpc.Endpoint) Reader {
	read := func(_ context.Context, _ id.Station, q Query) (part, error) { return local.read(&q), nil }
	return Reader{Local: local, Shared: shared, stations: stations, readPart: rpc.Register(peers, "/audit", read)}
}

// peerTimeout is how long a read waits for another station.
const peerTimeout = 3 * time.Second

// Read returns a page of entries, merged by time.
func (r Reader) Read(ctx context.Context, q Query) Page {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	stations := r.stations()
	if r.Shared != nil {
		r.Local.Flush(ctx)
		stations = []id.Station{sharedName}
	}
	parts := rpc.Gather(stations, func(station id.Station) (part, bool) {
		if r.Shared != nil {
			p, err := r.Shared.read(ctx, r.Shared.table.Object(), q)
			return p, err == nil
		}
		p, err := r.readPart(ctx, station, q)
		return p, err == nil
	})

	page := Page{Follow: Cursor{}}
	trailOf := map[id.Station]id.Station{} // on shared storage, one trail holds the entries of all stations
	for _, station := range stations {
		p, responded := parts[station]
		page.Entries = append(page.Entries, p.Entries...)
		for i := range p.Entries {
			trailOf[p.Entries[i].Station] = station
		}
		page.Follow[station] = p.Newest
		if !responded {
			page.Missing = append(page.Missing, station)
			page.Follow[station] = q.Cursor[station]
		}
	}
	slices.SortFunc(page.Entries, func(a, b Entry) int { return cmp.Or(cmp.Compare(a.Seq, b.Seq), cmp.Compare(a.Station, b.Station)) })
	if !q.Oldest {
		slices.Reverse(page.Entries)
	}
	if len(page.Entries) > q.Limit {
		page.Entries, page.Next = page.Entries[:q.Limit], Cursor{}
		maps.Copy(page.Next, q.Cursor)
		for _, e := range page.Entries {
			page.Next[trailOf[e.Station]] = e.Seq
		}
	}
	return page
}
