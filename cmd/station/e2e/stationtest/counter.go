package stationtest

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
