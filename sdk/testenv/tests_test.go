package testenv

import (
	"flag"
	"slices"
	"testing"
	"time"
)

func TestCount(t *testing.T) {
	number := Count("test-number", 3, 1000, "of things")
	length := Count("test-length", time.Second, time.Minute, "of a thing")
	t.Setenv(Variable, "")
	if number() != 3 || length() != time.Second {
		t.Errorf("the small counts are %d and %v", number(), length())
	}
	t.Setenv(Variable, "all")
	if number() != 1000 || length() != time.Minute {
		t.Errorf("the full counts are %d and %v", number(), length())
	}
	if err := flag.Set("test-number", "0"); err != nil || number() != 0 || length() != time.Minute {
		t.Errorf("the command line says 0, and the count is %d (%v)", number(), err)
	}
	if err := flag.Set("test-length", "soon"); err == nil {
		t.Error("a length of time that is none is taken")
	}
}

func TestSome(t *testing.T) {
	cases := []int{1, 2, 3, 4, 5}
	t.Setenv(Variable, "")
	some := Some(cases, 2)
	slices.Sort(some)
	if len(slices.Compact(some)) != 2 || !slices.Equal(cases, []int{1, 2, 3, 4, 5}) {
		t.Errorf("%v are drawn of %v", some, cases)
	}
	t.Setenv(Variable, "all")
	if !slices.Equal(Some(cases, 2), cases) {
		t.Error("not all cases come")
	}
}
