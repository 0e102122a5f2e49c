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
	pass := func(elapsed time.Duration, responding ...*peer) {
		for _, o := range responding {
			o.silent = 0
		}
		now = now.Add(elapsed)
		k.trackSilence(now)
	}
	for range 9 {
		pass(time.Second, b)
	}
	if dead := k.dead(); len(dead) != 0 {
		t.Errorf("after 9 s: dead = %v, want none", dead)
	}
	pass(time.Second, b)
	if dead := k.dead(); !slices.Equal(dead, []id.Station{"a"}) {
		t.Errorf("after 10 s: dead = %v, want [a]", dead)
	}
	b.seen, b.lastHeartbeat.Reaches = time.Now(), []id.Station{"a"}
	if dead := k.dead(); len(dead) != 0 {
		t.Errorf("while a peer reaches it: dead = %v, want none", dead)
	}
	b.lastHeartbeat.Reaches = nil
	pass(time.Second, a, b)
	if dead := k.dead(); len(dead) != 0 {
		t.Errorf("after a response: dead = %v, want none", dead)
	}
	pass(time.Hour)
	if dead := k.dead(); len(dead) != 0 {
		t.Errorf("after sleeping for an hour: dead = %v, want none", dead)
	}
}

func numbered(n int) []id.Object {
	objects := make([]id.Object, n)
	for i := range objects {
		objects[i] = id.Object(fmt.Sprintf("o%02d", i))
	}
	return objects
}

func at(name id.Station, best fitness, homes int, load float64) stationLoad {
	return stationLoad{id: name, best: best, homes: homes, load: load}
}

func TestSpread(t *testing.T) {
	t.Parallel()
	objects := numbered(12)
	for name, c := range map[string]struct {
		all  []stationLoad
		want map[id.Station]int
	}{
		"even": {
			[]stationLoad{at("a", intact, 0, 0), at("b", intact, 0, 0), at("c", intact, 0, 0)},
			map[id.Station]int{"a": 4, "b": 4, "c": 4},
		},
		"one is busy":      {[]stationLoad{at("a", intact, 0, 100), at("b", intact, 0, 0)}, map[id.Station]int{"a": 4, "b": 8}},
		"one has more":     {[]stationLoad{at("a", intact, 10, 0), at("b", intact, 0, 0)}, map[id.Station]int{"a": 1, "b": 11}},
		"only one accepts": {[]stationLoad{at("a", down, 0, 0), at("b", intact, 90, 90)}, map[id.Station]int{"b": 12}},
		"none accepts":     {[]stationLoad{at("a", down, 0, 0)}, map[id.Station]int{}},
	} {
		got := map[id.Station]int{}
		for _, to := range spread(objects, c.all, intact) {
			got[to]++
		}
		if !maps.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

func TestExcess(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		mine, others int // others is the number of objects on station b, and also on station c
		begun        bool
		want         int
	}{
		{5, 0, false, 3},
		{4, 0, false, 0}, // too few to be worth moving
		{4, 0, true, 2},  // unless rebalancing has already begun
		{3, 1, false, 0}, // an operator has moved one object manually
		{60, 30, false, 20},
		{50, 35, false, 0},
		{50, 35, true, 10},
		{30, 60, true, 0},
	} {
		all := []stationLoad{at("a", intact, c.mine, 0), at("b", intact, c.others, 0), at("c", intact, c.others, 0), at("d", down, 1000, 0)}
		if got := excess("a", all, c.begun); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
	if got := excess("a", []stationLoad{at("a", intact, 6, 0), at("b", intact, 6, 0), at("c", intact, 0, 0)}, false); got != 2 {
		t.Errorf("with an empty peer: excess = %d, want 2", got)
	}
	if got := excess("d", []stationLoad{at("d", down, 1000, 0)}, false); got != 0 {
		t.Errorf("when no station accepts objects: excess = %d, want 0", got)
	}
}

func TestOverloaded(t *testing.T) {
	t.Parallel()
	all := func(a, b, c float64) []stationLoad {
		return []stationLoad{at("a", intact, 1, a), at("b", intact, 1, b), at("c", intact, 1, c)}
	}
	for _, c := range []struct {
		all  []stationLoad
		want id.Station // the station to which station a sheds objects
	}{
		{all(30, 10, 20), "b"},
		{all(29, 10, 20), ""},
		{all(30, 10, 31), ""}, // station c sheds objects instead
		{all(10, 30, 30), ""},
		{[]stationLoad{at("a", intact, 1, 90), at("b", down, 1, 0)}, ""},
	} {
		to, much := overloaded("a", c.all)
		if much != (c.want != "") || much && to.id != c.want {
			t.Errorf("overloaded(%+v) = %v, %v", c.all, to.id, much)
		}
	}
}

func TestRelief(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		calls []uint64 // call counts of the objects a, b, c, …
		want  []id.Object
	}{
		"only one busy object":           {[]uint64{100, 0}, nil},
		"the busiest stays":              {[]uint64{10, 60, 30}, []id.Object{"a"}},
		"at most half of the difference": {[]uint64{20, 30, 15, 10, 25}, []id.Object{"e"}},
		"at most three objects":          {[]uint64{50, 5, 5, 5, 5, 5, 5, 5, 5, 5, 5}, []id.Object{"k", "j", "i"}},
		"no calls":                       {[]uint64{0, 0, 0}, nil},
	} {
		var uses []use
		for i, calls := range c.calls {
			uses = append(uses, use{id.Object(rune('a' + i)), calls})
		}
		if got := relief(uses, 80, 40); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}

// TestNoPingPong checks that the objects that a busy station sheds do not keep moving back.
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
		all := []stationLoad{{id: "a", best: intact}, {id: "b", best: intact}, {id: "c", best: intact}}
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
			t.Errorf("%s moved %d times, want at most 2", object, n)
		}
	}
	if len(moves) == 0 {
		t.Error("no object moved")
	}
}

// TestRebalancingConverges checks that random distributions of objects soon become balanced, without unnecessary moves.
func TestRebalancingConverges(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		all := make([]stationLoad, 2+r.IntN(6))
		total, moved := 0, 0
		for i := range all {
			all[i] = stationLoad{id: id.Station(rune('a' + i)), best: intact, homes: r.IntN(100), load: 0}
			total += all[i].homes
		}
		for range 10 {
			was := slices.Clone(all) // all stations decide at the same time
			for i := range all {
				shed := excess(all[i].id, was, false)
				moved += shed
				all[i].homes -= shed
				for _, to := range spread(numbered(shed), slices.Delete(slices.Clone(was), i, i+1), intact) {
					all[slices.IndexFunc(all, func(s stationLoad) bool { return s.id == to })].homes++
				}
			}
		}
		for _, s := range all {
			if excess(s.id, all, false) > 0 {
				t.Errorf("rebalancing did not converge: %v", all)
			}
		}
		if moved > total {
			t.Errorf("with %d objects, there were %d moves", total, moved)
		}
	}
}

func TestChoose(t *testing.T) {
	t.Parallel()
	all := []stationLoad{at("a", intact, 8, 0), at("b", intact, 0, 0)}
	uses := []use{{"busy", 9}, {"unused", 0}, {"less", 2}, {"never", 0}}
	for _, c := range []struct {
		why  reason
		uses []use
		want []id.Object
	}{
		{isDrained, uses, []id.Object{"never", "unused"}},
		{isDrained, []use{uses[0], uses[2]}, []id.Object{"less", "busy"}},
		{hasMore, uses, []id.Object{"never", "unused"}},
		{hasMore, []use{uses[0], uses[2]}, nil},
		{isDrained, nil, nil},
	} {
		if got := choose(c.why, slices.Clone(c.uses), 0, "a", all); !slices.Equal(got, c.want) {
			t.Errorf("%s, %v: got %v, want %v", c.why, c.uses, got, c.want)
		}
	}
}
