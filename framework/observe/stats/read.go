package stats

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/access/token"
	"github.com/dbbasic/station/sdk/id"
)

// Window is an inclusive range of minutes, counted from the Unix epoch.
type Window struct {
	First int64 `json:"first"`
	Last  int64 `json:"last"`
}

// NewWindow returns the window from since to now, limited to the minutes that a Collector keeps.
func NewWindow(since, now time.Time) Window {
	last := now.Unix() / 60
	return Window{First: min(max(since.Unix()/60, last-Minutes+1), last), Last: last}
}

// Sum aggregates the calls to one object, or to all objects, in a Window.
type Sum struct {
	CallCount
	Minutes   []CallCount `json:"minutes"`
	Times     Times       `json:"times"`
	LastError int64       `json:"last_error"` // Unix time in seconds; 0 if there was no error
	Queued    int         `json:"queued"`     // number of calls waiting now; not set by the Collector
}

func (s *Sum) add(r *row) {
	s.Times.add(r)
	for _, n := range r.times {
		s.Calls += uint64(n)
	}
	s.Errors += uint64(r.errors)
	s.LastError = max(s.LastError, int64(r.lastError))
}

// addIn is like add, but also updates the per-minute counts.
func (s *Sum) addIn(w Window, r *row) {
	before := s.CallCount
	s.add(r)
	m := &s.Minutes[r.minute-w.First]
	m.Calls += s.Calls - before.Calls
	m.Errors += s.Errors - before.Errors
}

// Merge adds another station's counts for the same Window.
func (s *Sum) Merge(other *Sum) {
	s.Calls += other.Calls
	s.Errors += other.Errors
	for i, n := range other.Minutes {
		s.Minutes[i].Calls += n.Calls
		s.Minutes[i].Errors += n.Errors
	}
	s.Times.merge(&other.Times)
	s.LastError = max(s.LastError, other.LastError)
	s.Queued += other.Queued
}

// named pairs an object with its Sum.
type named struct {
	object id.Object
	*Sum
}

// compare returns a negative number if a sorts before b.
func compare(by Order, a, b named) int {
	order := 0
	switch by {
	case ByErrors:
		order = cmp.Compare(b.Errors, a.Errors)
	case BySlow:
		order = cmp.Compare(b.Times.Quantile(0.95), a.Times.Quantile(0.95))
	case ByBusy: // the number of calls is also the tiebreaker below
	}
	if order = cmp.Or(order, cmp.Compare(b.Calls, a.Calls)); order != 0 {
		return order
	}
	return cmp.Compare(a.object, b.object)
}

// View provides read access to a Collector's stats for the objects in a scope.
type View struct {
	*Collector
	scope token.Scope
}

// Within returns a View of the objects in scope.
func (f *Collector) Within(scope token.Scope) View { return View{f, scope} }

// First returns the top objects in the given order, at most limit of them.
func (f View) First(w Window, by Order, limit int) []id.Object {
	if limit == 0 {
		return nil
	}
	var first []named
	for i := range f.parts {
		first = f.parts[i].addFirst(first, w, by, limit, f.scope)
	}
	objects := make([]id.Object, len(first))
	for i, n := range first {
		objects[i] = n.object
	}
	return objects
}

// addFirst merges a shard's objects into the sorted list of top objects.
func (p *part) addFirst(first []named, w Window, by Order, limit int, scope token.Scope) []named {
	order := func(a, b named) int { return compare(by, a, b) }
	p.mu.Lock()
	defer p.mu.Unlock()
	n := named{Sum: new(Sum)}
	for object, r := range p.objects {
		if !scope.Contains(object) {
			continue
		}
		n.object, *n.Sum = object, Sum{}
		for r := range r.in(w) {
			n.add(r)
		}
		if n.Calls == 0 || len(first) == limit && order(first[limit-1], n) < 0 {
			continue
		}
		at, _ := slices.BinarySearchFunc(first, n, order)
		first = slices.Insert(first, at, n)
		first = first[:min(len(first), limit)]
		n.Sum = new(Sum)
	}
	return first
}

// in iterates over an object's rows within a Window.
func (r *row) in(w Window) iter.Seq[*row] {
	return func(yield func(*row) bool) {
		for r := r; r != nil && r.minute >= w.First; r = r.before {
			if r.minute <= w.Last && !yield(r) {
				return
			}
		}
	}
}

// Sums holds the totals across all objects and the sums for selected objects.
type Sums struct {
	Total   Sum                `json:"total"`
	Times   []Times            `json:"times"`   // durations of all calls, per minute
	Objects map[id.Object]*Sum `json:"objects"` // omits objects without calls
	// Full is the first minute from which the per-object stats are complete.
	Full int64 `json:"full"`
}

// NewSums returns empty Sums for a Window.
func NewSums(w Window) *Sums {
	n := w.Last - w.First + 1
	return &Sums{Total: Sum{Minutes: make([]CallCount, n)}, Times: make([]Times, n), Objects: map[id.Object]*Sum{}, Full: w.First}
}

// Sums returns the totals across all objects and the sum for each given object.
func (f View) Sums(w Window, objects []id.Object) *Sums {
	s := NewSums(w)
	of := map[*part][]id.Object{}
	for _, object := range objects {
		p := f.part(object)
		of[p] = append(of[p], object)
	}
	for i := range f.parts {
		p := &f.parts[i]
		p.addTo(s, w, of[p], f.scope)
	}
	return s
}

// OfVersion returns the call counts for one version of an object. It omits counts that were dropped to save memory.
func (f *Collector) OfVersion(w Window, object id.Object, version uint64) CallCount {
	p, s := f.part(object), Sum{}
	p.mu.Lock()
	defer p.mu.Unlock()
	for r := range p.objects[object].in(w) {
		if r.version == version {
			s.add(r)
		}
	}
	return s.CallCount
}

// addTo adds a shard's totals and the sums for the given objects to s.
func (p *part) addTo(s *Sums, w Window, objects []id.Object, scope token.Scope) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, r := range p.totals(w, scope) {
		s.Total.addIn(w, r)
		s.Times[r.minute-w.First].add(r)
	}
	s.Full = max(s.Full, p.full)
	for _, object := range objects {
		for r := range p.objects[object].in(w) {
			s.object(object).addIn(w, r)
		}
	}
}

// totals returns the rows that the caller must sum to get this shard's totals for the given window and scope. The caller holds p.mu.
func (p *part) totals(w Window, scope token.Scope) (rows []*row) {
	if scope == "" {
		for i := range p.total {
			if r := &p.total[i]; r.minute >= w.First && r.minute <= w.Last {
				rows = append(rows, r)
			}
		}
		return rows
	}
	for object, newest := range p.objects {
		if scope.Contains(object) {
			rows = slices.AppendSeq(rows, newest.in(w))
		}
	}
	return rows
}

// object returns an object's Sum, creating the Sum if necessary.
func (s *Sums) object(object id.Object) *Sum {
	o := s.Objects[object]
	if o == nil {
		o = &Sum{Minutes: make([]CallCount, len(s.Total.Minutes))}
		s.Objects[object] = o
	}
	return o
}

// Merge adds another station's counts for the same Window.
func (s *Sums) Merge(other *Sums) {
	s.Total.Merge(&other.Total)
	for i := range other.Times {
		s.Times[i].merge(&other.Times[i])
	}
	for object, o := range other.Objects {
		s.object(object).Merge(o)
	}
	s.Full = max(s.Full, other.Full)
}

// Sorted returns the objects in the given order.
func (s *Sums) Sorted(by Order) []id.Object {
	return slices.SortedFunc(maps.Keys(s.Objects), func(a, b id.Object) int {
		return compare(by, named{a, s.Objects[a]}, named{b, s.Objects[b]})
	})
}
