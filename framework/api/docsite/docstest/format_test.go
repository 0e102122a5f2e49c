package docstest

import (
	"strings"
	"testing"
)

func TestInline(t *testing.T) {
	for text, want := range map[string]string{
		"Run \"station jobs\nls ID\" with -o or --no-jobs.": "Run `station jobs ls ID` with `-o` or `--no-jobs`.",
		"a well-known <b> * _x [y](z)":                      `a well-known \<b> \* \_x \[y](z)`,
		"Set $STATION_URL, or name it test_*.":              "Set `$STATION_URL`, or name it `test_*`.",
		`Use ["a", "b"] or http://127.0.0.1:8001.`:          "Use `[\"a\", \"b\"]` or `http://127.0.0.1:8001`.",
	} {
		if got := Inline(text); got != want {
			t.Errorf("Inline(%q) = %q, want %q", text, got, want)
		}
	}
}

func TestWrap(t *testing.T) {
	long := strings.Repeat("x", 115)
	for text, want := range map[string]string{
		long + " `a b` c": long + "\n`a b` c",
		long + " 1. Next": long + " 1.\nNext", // "1." must not start a list
	} {
		if got := Wrap(text); got != want {
			t.Errorf("Wrap(%q) = %q, want %q", text, got, want)
		}
	}
}
