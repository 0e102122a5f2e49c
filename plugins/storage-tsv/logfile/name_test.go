package logfile

import (
	"testing"
	"time"
)

func TestLogNames(t *testing.T) {
	day := time.Date(2026, 11, 23, 20, 15, 30, 123456000, time.UTC).UnixMicro()
	for n, want := range map[Name]string{
		{Time: day, N: 1}:       "log-20261123T201530.123456Z",
		{Time: day, N: 12}:      "log-20261123T201530.123456Z_12",
		{Time: firstTime, N: 1}: "log-00000101T000000.000000Z",
		{Time: lastTime, N: 2}:  "log-99991231T235959.999999Z_2",
	} {
		if got := n.Base(); got != want {
			t.Errorf("%v is %s, want %s", n, got, want)
		}
		if got, ok := Parse(want); !ok || got != n {
			t.Errorf("%s is %v, %v; want %v", want, got, ok, n)
		}
		if got, ok := ParseCursor(n.String()); !ok || got != n {
			t.Errorf("%s is %v, %v; want %v", n, got, ok, n)
		}
	}
	trimmed := Name{Time: day, N: 2, Trimmed: 4096}
	if got, ok := Parse("log-20261123T201530.123456Z_2+4096"); !ok || got != trimmed {
		t.Errorf("a trimmed file is %#v, %v; want %#v", got, ok, trimmed)
	}
	for _, bad := range []string{
		"log", "log-", "log-20261123T201530.123456Z_1", "log-20261123T201530.123456Z_02", "log-20261123T201530.123456Z_x", "log-2026",
	} {
		if _, ok := Parse(bad); ok {
			t.Errorf("Parse accepted the invalid name %s", bad)
		}
	}
}
