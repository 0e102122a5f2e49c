package cluster

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/id"
)

func TestDead(t *testing.T) {
	t.Parallel()
	a, b, now := new(peer), new(peer), time.Now()
	k := &balancer{Node: new(Node), checkedAt: now, homes: map[id.Station]int{"a": 1, "b": 1}}
	k.peers.Store(&map[id.Station]*peer{"a": a, "b": b, "without objects": new(peer)})
	pass := func(long time.Duration, answers ...*peer) {
		for _, o := range answers {
			o.silent = 0
		}
		now = now.Add(long)
		k.trackSilence(now)
	}
	for range 9 {
		pass(time.Second, b)
	}
	if dead := k.dead(); len(dead) != 0 {
		t.Errorf("after 9 seconds %v are dead", dead)
	}
	pass(time.Second, b)
	if dead := k.dead(); !slices.Equal(dead, []id.Station{"a"}) {
		t.Errorf("after 10 seconds %v are dead", dead)
	}
	b.seen, b.lastHeartbeat.Reaches = time.Now(), []id.Station{"a"}
	if dead := k.dead(); len(dead) != 0 {
		t.Errorf("%v are dead, though somebody reaches them", dead)
	}
	b.lastHeartbeat.Reaches = nil
	pass(time.Second, a, b)
	if dead := k.dead(); len(dead) != 0 {
		t.Errorf("%v are dead, though they have answered", dead)
	}
	pass(time.Hour)
	if dead := k.dead(); len(dead) != 0 {
		t.Errorf("a station that slept for an hour takes %v for dead", dead)
	}
}

func numbered(n int) []id.Object {
	objects := make([]id.Object, n)
	for i := range objects {
		objects[i] = id.Object(fmt.Sprintf("o%02d", i))
	}
	return objects
}

func TestSpread(t *testing.T) {
	t.Parallel()
	objects := numbered(12)
	for name, c := range map[string]struct {
		all  []stationLoad
		want map[id.Station]int
	}{
		"evenly":                {[]stationLoad{{"a", true, 0, 0}, {"b", true, 0, 0}, {"c", true, 0, 0}}, map[id.Station]int{"a": 4, "b": 4, "c": 4}},
		"less to the busy one":  {[]stationLoad{{"a", true, 0, 100}, {"b", true, 0, 0}}, map[id.Station]int{"a": 4, "b": 8}},
		"more to who has fewer": {[]stationLoad{{"a", true, 10, 0}, {"b", true, 0, 0}}, map[id.Station]int{"a": 1, "b": 11}},
		"not to all":            {[]stationLoad{{"a", false, 0, 0}, {"b", true, 90, 90}}, map[id.Station]int{"b": 12}},
		"to nobody":             {[]stationLoad{{"a", false, 0, 0}}, map[id.Station]int{}},
	} {
		got := map[id.Station]int{}
		for _, to := range spread(objects, c.all) {
			got[to]++
		}
		if !maps.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestExcess(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		mine, others int // b and c have as many each
		begun        bool
		want         int
	}{
		{5, 0, false, 3},
		{4, 0, false, 0}, // too few to be worth it
		{4, 0, true, 2},  // but who has begun goes on
		{3, 1, false, 0}, // somebody moved one by hand
		{60, 30, false, 20},
		{50, 35, false, 0},
		{50, 35, true, 10},
		{30, 60, true, 0},
	} {
		all := []stationLoad{{"a", true, c.mine, 0}, {"b", true, c.others, 0}, {"c", true, c.others, 0}, {"d", false, 1000, 0}}
		if got := excess("a", all, c.begun); got != c.want {
			t.Errorf("%+v: %d", c, got)
		}
	}
	if got := excess("a", []stationLoad{{"a", true, 6, 0}, {"b", true, 6, 0}, {"c", true, 0, 0}}, false); got != 2 {
		t.Errorf("a gives %d to a station that has none", got)
	}
	if got := excess("d", []stationLoad{{"d", false, 1000, 0}}, false); got != 0 {
		t.Errorf("where nobody takes objects there are %d too many", got)
	}
}

func TestOverloaded(t *testing.T) {
	t.Parallel()
	all := func(a, b, c float64) []stationLoad {
		return []stationLoad{{"a", true, 1, a}, {"b", true, 1, b}, {"c", true, 1, c}}
	}
	for _, c := range []struct {
		all  []stationLoad
		want id.Station // to which a gives
	}{
		{all(30, 10, 20), "b"},
		{all(29, 10, 20), ""},
		{all(30, 10, 31), ""}, // c gives
		{all(10, 30, 30), ""},
		{[]stationLoad{{"a", true, 1, 90}, {"b", false, 1, 0}}, ""},
	} {
		to, much := overloaded("a", c.all)
		if much != (c.want != "") || much && to.id != c.want {
			t.Errorf("%+v: %v, %v", c.all, to.id, much)
		}
	}
}

func TestRelief(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		calls []uint64 // of a, b, c …
		want  []id.Object
	}{
		"one busy object would take the load along": {[]uint64{100, 0}, nil},
		"the busiest stays":                         {[]uint64{10, 60, 30}, []id.Object{"a"}},
		"what fits into half the difference":        {[]uint64{20, 30, 15, 10, 25}, []id.Object{"e"}},
		"a few":                                     {[]uint64{50, 5, 5, 5, 5, 5, 5, 5, 5, 5, 5}, []id.Object{"k", "j", "i"}},
		"none is called":                            {[]uint64{0, 0, 0}, nil},
	} {
		var uses []use
		for i, calls := range c.calls {
			uses = append(uses, use{id.Object(rune('a' + i)), calls})
		}
		if got := relief(uses, 80, 40); !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

// TestNoPingPong: objects that a busy station gives away do not come back.
func TestNoPingPong(t *testing.T) {
	t.Parallel()
	homes := map[id.Object]id.Station{}
	calls := map[id.Object]uint64{}
	for i := range 20 {
		object := id.Object(fmt.Sprintf("o%02d", i))
		homes[object], calls[object] = "a", uint64(1+i*i)
	}
	moves := map[id.Object]int{}
	for range 100 {
		all := []stationLoad{{id: "a", accepts: true}, {id: "b", accepts: true}, {id: "c", accepts: true}}
		for object, home := range homes {
			all[home[0]-'a'].load += float64(calls[object]) / 30
		}
		for i := range all {
			if to, much := overloaded(all[i].id, all); much {
				var uses []use
				for object, home := range homes {
					if home == all[i].id {
						uses = append(uses, use{object, calls[object]})
					}
				}
				for _, object := range relief(uses, all[i].load, all[i].load-to.load) {
					homes[object] = to.id
					moves[object]++
				}
				break
			}
		}
	}
	for object, n := range moves {
		if n > 2 {
			t.Errorf("%s has moved %d times", object, n)
		}
	}
	if len(moves) == 0 {
		t.Error("nothing has moved")
	}
}

// TestEven: stations that join one after the other, and die, soon have equally many objects, and no
// object moves without need.
func TestEven(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		all := make([]stationLoad, 2+r.IntN(6))
		total, moved := 0, 0
		for i := range all {
			all[i] = stationLoad{id: id.Station(rune('a' + i)), accepts: true, homes: r.IntN(100), load: 0}
			total += all[i].homes
		}
		for range 10 {
			was := slices.Clone(all) // all look at once
			for i := range all {
				gives := excess(all[i].id, was, false)
				moved += gives
				all[i].homes -= gives
				for _, to := range spread(numbered(gives), slices.Delete(slices.Clone(was), i, i+1)) {
					all[slices.IndexFunc(all, func(s stationLoad) bool { return s.id == to })].homes++
				}
			}
		}
		for _, s := range all {
			if excess(s.id, all, false) > 0 {
				t.Errorf("they do not come to rest: %v", all)
			}
		}
		if moved > total {
			t.Errorf("of %d objects %d have moved", total, moved)
		}
	}
}

func TestChoose(t *testing.T) {
	t.Parallel()
	all := []stationLoad{{"a", true, 8, 0}, {"b", true, 0, 0}}
	uses := []use{{"busy", 9}, {"rests", 0}, {"less", 2}, {"never", 0}}
	for _, c := range []struct {
		why  reason
		uses []use
		want []id.Object
	}{
		{isDrained, uses, []id.Object{"never", "rests"}},
		{isDrained, []use{uses[0], uses[2]}, []id.Object{"less", "busy"}},
		{hasMore, uses, []id.Object{"never", "rests"}},
		{hasMore, []use{uses[0], uses[2]}, nil},
		{isDrained, nil, nil},
	} {
		if got := choose(c.why, slices.Clone(c.uses), 0, "a", all); !slices.Equal(got, c.want) {
			t.Errorf("%s, %v: %v, want %v", c.why, c.uses, got, c.want)
		}
	}
}
