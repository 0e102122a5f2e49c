package stationtest

import (
	"context"
	"sync"
)

// HasRunningCall reports whether the object is running a call.
func (s *Station) HasRunningCall(object string) bool {
	s.T.Helper()
	var v struct{ Running bool }
	s.GetJSON("/api/objects/"+object+"/status", &v)
	return v.Running
}

// CheckCounterAt checks that a counter is between least and most (-1 for no limit), that each increment has one log entry, and that the log
// contains every acknowledged count.
func (s *Station) CheckCounterAt(path string, acknowledged map[int]bool, least, most int) {
	s.T.Helper()
	final := s.CountOf(path)
	if final < least || most >= 0 && final > most {
		s.T.Errorf("got count %d, want %d to %d", final, least, most)
	}
	logged := s.logged(path)
	for n := 1; n <= final; n++ {
		if logged[n] != 1 {
			s.T.Fatalf("count %d of %d is in the log %d times", n, final, logged[n])
		}
	}
	if len(logged) != final {
		s.T.Errorf("the log has %d counts, but the stored count is %d", len(logged), final)
	}
	for n := range acknowledged {
		if n > final {
			s.T.Errorf("count %d was acknowledged, but the stored count is %d", n, final)
		}
	}
}

// LoadCounter calls the counter from many connections as long as more() returns true.
// A worker stops when its request gets no response.
func (s *Station) LoadCounter(more func() bool) []Result {
	var mu sync.Mutex
	var all []Result
	var wg sync.WaitGroup
	c := NewClient(s.T)
	for range Connections {
		wg.Go(func() {
			var mine []Result
			for more() {
				a := Get(context.Background(), c, s.URL+CounterPath)
				mine = append(mine, a)
				if a.Status == 0 {
					break
				}
			}
			mu.Lock()
			defer mu.Unlock()
			all = append(all, mine...)
		})
	}
	wg.Wait()
	return all
}
