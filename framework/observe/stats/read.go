package stats

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/dbbasic/station/sdk/id"
)

// Window is some of the last minutes, by their numbers since 1970.
type Window struct {
	First int64 `json:"first"`
	Last  int64 `json:"last"`
}

// NewWindow gives the minutes from a time until now, of those that a Collector keeps.
func NewWindow(since, now time.Time) Window {
	last := now.Unix() / 60
	return Window{First: min(max(since.Unix()/60, last-Minutes+1), last), Last: last}
}

// Sum has the calls of an object, or of all, in a Window.
type Sum struct {
	CallCount
	Minutes   []CallCount `json:"minutes"`
	Times     Times       `json:"times"`
	LastError int64       `json:"last_error"` // in seconds since 1970; 0 without one
	Queued    int         `json:"queued"`     // calls that wait now, which a Collector does not know
}

func (s *Sum) add(r *row) {
	s.Times.add(r)
	for _, n := range r.times {
		s.Calls += uint64(n)
	}
	s.Errors += uint64(r.errors)
	s.LastError = max(s.LastError, int64(r.lastError))
}

// addIn also adds to the minute of a Window.
func (s *Sum) addIn(w Window, r *row) {
	before := s.CallCount
	s.add(r)
	m := &s.Minutes[r.minute-w.First]
	m.Calls += s.Calls - before.Calls
	m.Errors += s.Errors - before.Errors
}

// Merge adds what another station has counted in the same Window.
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

// named is an object with its calls.
type named struct {
	object id.Object
	*Sum
}

// compare gives less than 0 if a comes before b.
func compare(by Order, a, b named) int {
	order := 0
	switch by {
	case ByErrors:
		order = cmp.Compare(b.Errors, a.Errors)
	case BySlow:
		order = cmp.Compare(b.Times.Quantile(0.95), a.Times.Quantile(0.95))
	case ByBusy: // as all do that are equal otherwise
	}
	if order = cmp.Or(order, cmp.Compare(b.Calls, a.Calls)); order != 0 {
		return order
	}
	return cmp.Compare(a.object, b.object)
}

// First gives the objects that come first, so many at most.
func (f *Collector) First(w Window, by Order, limit int) []id.Object {
	if limit == 0 {
		return nil
	}
	var first []named
	for i := range f.parts {
		first = f.parts[i].addFirst(first, w, by, limit)
	}
	objects := make([]id.Object, len(first))
	for i, n := range first {
		objects[i] = n.object
	}
	return objects
}

// addFirst adds the objects of a part to those that come first.
func (p *part) addFirst(first []named, w Window, by Order, limit int) []named {
	order := func(a, b named) int { return compare(by, a, b) }
	p.mu.Lock()
	defer p.mu.Unlock()
	n := named{Sum: new(Sum)}
	for object, r := range p.objects {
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

// in gives the minutes of an object that are in a Window.
func (r *row) in(w Window) iter.Seq[*row] {
	return func(yield func(*row) bool) {
		for r := r; r != nil && r.minute >= w.First; r = r.before {
			if r.minute <= w.Last && !yield(r) {
				return
			}
		}
	}
}

// Sums has the calls of all objects, and those of some.
type Sums struct {
	Total   Sum                `json:"total"`
	Times   []Times            `json:"times"`   // of all calls, by the minute
	Objects map[id.Object]*Sum `json:"objects"` // without those that had no call
	// Full is the first minute from which on the figures of objects are complete.
	Full int64 `json:"full"`
}

// NewSums gives Sums to which others can be added.
func NewSums(w Window) *Sums {
	n := w.Last - w.First + 1
	return &Sums{Total: Sum{Minutes: make([]CallCount, n)}, Times: make([]Times, n), Objects: map[id.Object]*Sum{}, Full: w.First}
}

// Sums gives the calls of all objects together, and of each of these.
func (f *Collector) Sums(w Window, objects []id.Object) *Sums {
	s := NewSums(w)
	of := map[*part][]id.Object{}
	for _, object := range objects {
		p := f.part(object)
		of[p] = append(of[p], object)
	}
	for i := range f.parts {
		p := &f.parts[i]
		p.addTo(s, w, of[p])
	}
	return s
}

// OfVersion gives the calls of one version of an object; none if they take too much memory.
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

// addTo adds the calls of a part's objects.
func (p *part) addTo(s *Sums, w Window, objects []id.Object) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := range p.total {
		if r := &p.total[i]; r.minute >= w.First && r.minute <= w.Last {
			s.Total.addIn(w, r)
			s.Times[r.minute-w.First].add(r)
		}
	}
	s.Full = max(s.Full, p.full)
	for _, object := range objects {
		for r := range p.objects[object].in(w) {
			s.object(object).addIn(w, r)
		}
	}
}

// object gives the Sum of an object, new if there was none.
func (s *Sums) object(object id.Object) *Sum {
	o := s.Objects[object]
	if o == nil {
		o = &Sum{Minutes: make([]CallCount, len(s.Total.Minutes))}
		s.Objects[object] = o
	}
	return o
}

// Merge adds what another station has counted in the same Window.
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

// Sorted gives the objects in their order.
func (s *Sums) Sorted(by Order) []id.Object {
	return slices.SortedFunc(maps.Keys(s.Objects), func(a, b id.Object) int {
		return compare(by, named{a, s.Objects[a]}, named{b, s.Objects[b]})
	})
}
