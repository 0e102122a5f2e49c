package storagetsv

import (
	"fmt"
	"strings"
	"testing"
)

// TestBurstPostponesBaseMerge checks that a burst of large commits does not rewrite base.tsv in every round, and that
// the postponed merge follows without another commit.
func TestBurstPostponesBaseMerge(t *testing.T) {
	const rounds = 11
	m := newMemFS()
	var fatalErr error
	s := memStore(t, m, &fatalErr)
	s.levels = levelSizes{recent: 100, middle: 200}
	round := func() {
		t.Helper()
		if err := s.round(false); err != nil {
			t.Fatal(err)
		}
	}
	var keys []string
	for i := range 2000 {
		keys = append(keys, fmt.Sprintf("k%04d", i))
	}
	setKeys(t, s, 1, keys...)
	round()
	round()

	rewrites := 0
	m.fail = func(op, name string) error {
		if op == "create" && strings.HasSuffix(name, "base.tsv.tmp") {
			rewrites++
		}
		return nil
	}
	for i := range rounds {
		setKeys(t, s, uint64(i+2), keys[i*150:(i+1)*150]...)
		round()
	}
	if rewrites == 0 || rewrites > rounds/4 {
		t.Errorf("%d rounds rewrote base.tsv %d times", rounds, rewrites)
	}
	if m.find("state/a/middle.tsv") == nil {
		t.Fatal("the last round did not postpone its merge")
	}
	want := loadState(t, s)

	round()
	if m.find("state/a/middle.tsv") != nil {
		t.Error("middle.tsv was not merged after the burst")
	}
	if len(s.queues.merges.drain()) > 0 {
		t.Error("the object is still queued for a merge")
	}
	diff(t, "state", loadState(t, s), want)
}
