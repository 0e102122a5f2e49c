package revert

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/testenv"
)

// shop is a model with invariants that span keys: the counter is the highest order number, and the accounts add up to zero.
type shop struct {
	*object
	values map[string]int
	past   map[time.Time]map[string]int
	undos  []Selection
}

// step commits a random transaction on a full second, so that some commits fall exactly on a minute.
func (s *shop) step(r *rand.Rand, accounts int) {
	next := s.now.Add(time.Duration(1+r.IntN(2)) * time.Second)
	if minute := next.Truncate(time.Minute); minute.After(s.now) {
		s.past[minute] = maps.Clone(s.values)
	}
	s.now = next.Add(-time.Millisecond)
	var pairs []string
	add := func(key string, n int) {
		s.values[key] += n
		pairs = append(pairs, key, strconv.Itoa(s.values[key]))
	}
	switch r.IntN(4) {
	case 0:
		add("total", 1)
		add(fmt.Sprint("order:", s.values["total"]), 1)
	case 1:
		add(fmt.Sprint("order:", max(s.values["total"]-r.IntN(3), 0)), 1)
	case 2:
		add(fmt.Sprint("account:", r.IntN(accounts)), -1)
		add(fmt.Sprint("account:", r.IntN(accounts)), 1)
	default:
		add("hits", 1)
	}
	if r.IntN(100) == 0 {
		s.version++
	}
	id := s.commit(pairs...)
	since, previewed := version(s.version), version(s.version)
	since.Since, previewed.Preview.asOf = s.now, s.state.Highest()
	s.undos = append(s.undos, request(id), request(id, fmt.Sprint("r", s.commits-1)), since, previewed)
	if r.IntN(15) == 0 || s.now.Second() == 0 {
		s.past[s.now] = maps.Clone(s.values)
	}
}

// try returns the values after an operation, or the code of the error that prevents it.
func (s *shop) try(selection Selection) (values map[string]int, code string) {
	p, err := s.planner(selection)
	if err == nil {
		err = p.Refusal(p.conflicts())
	}
	if err != nil {
		return nil, errs.From(err).CodeOf()
	}
	values = maps.Clone(s.values)
	for k := range p.writes {
		values[k.Name], _ = strconv.Atoi(string(k.Target))
		if k.Target == nil {
			delete(values, k.Name)
		}
	}
	return values, ""
}

func isConsistent(values map[string]int) bool {
	sum, orders := 0, 0
	for key, n := range values {
		if text, ok := strings.CutPrefix(key, "order:"); ok {
			number, _ := strconv.Atoi(text)
			orders = max(orders, number)
		} else if strings.HasPrefix(key, "account:") {
			sum += n
		}
	}
	return sum == 0 && orders == values["total"]
}

// TestModel checks, on thinned and trimmed histories, that an applied restore is exact, that a restore to a full minute has no conflicts,
// and that an applied undo preserves the invariants.
func TestModel(t *testing.T) {
	r, outcomes := testenv.Rand(t), map[string]int{}
	for run := range testenv.Size(30, 1000) {
		s := &shop{object: newObject(t), values: map[string]int{}, past: map[time.Time]map[string]int{}}
		if run%3 == 0 {
			s.limits.Size = 20 << 10
		}
		for range 200 {
			s.step(r, 2+run%10)
		}
		for at, want := range s.past {
			got, code := s.try(Selection{To: at})
			outcomes["restore "+code]++
			if code == "" && !maps.Equal(got, want) || code == "revert_conflict" && at.Second() == 0 {
				t.Fatalf("run %d, restore to %s: got %v %s, want %v", run, at, got, code, want)
			}
		}
		for _, undo := range append(s.undos[len(s.undos)-60:], version(s.version), version(1)) {
			got, code := s.try(undo)
			outcomes["undo "+code]++
			if code == "" && !isConsistent(got) {
				t.Fatalf("run %d: the undo of %+v breaks an invariant: %v", run, undo, got)
			}
		}
	}
	for _, outcome := range []string{"restore ", "restore revert_conflict", "restore before_history", "undo ", "undo revert_conflict"} {
		if outcomes[outcome] < 20 {
			t.Errorf("the outcome %q is too rare: %v", outcome, outcomes)
		}
	}
}
