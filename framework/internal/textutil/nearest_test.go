package textutil

import (
	"strings"
	"testing"
)

func TestNearest(t *testing.T) {
	names := []string{"prefix", "limit", "form", "to", "GET"}
	for written, want := range map[string]string{
		"prefx": "prefix", "limti": "limit", "from": "form", "get": "GET", "To": "to",
		"order": "", "farn": "", "x": "", "": "", "cc": "", strings.Repeat("prefix", 20): "",
	} {
		if got := Nearest(written, names); got != want {
			t.Errorf("Nearest(%q) = %q, want %q", written, got, want)
		}
	}
}

// TestNearestSkipsLongNames checks that a script cannot slow down the checker by declaring a very long name.
func TestNearestSkipsLongNames(t *testing.T) {
	names := []string{strings.Repeat("a", 100_000)}
	if allocs := testing.AllocsPerRun(1, func() { Nearest("prefx", names) }); allocs > 0 {
		t.Errorf("got %v allocations, want none, because the name should not be compared", allocs)
	}
}
