package text

import (
	"bytes"
	"testing"
	"unicode/utf8"
)

func FuzzText(f *testing.F) {
	for _, s := range []string{"", "a", "\t\n\r\\", "\x00\xff", "ü\\x41", "日本\x7f"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		b := Append(nil, s)
		if bytes.ContainsAny(b, "\t\n\r\x00") || !utf8.Valid(b) {
			t.Errorf("Append(%q) = %q, want valid UTF-8 without control characters", s, b)
		}
		if back, ok := Parse(b); !ok || string(back) != s {
			t.Errorf("Append(%q) = %q, which parses as %q", s, b, back)
		}
		if read, ok := Parse([]byte(s)); ok { // treat s as hand-edited input
			if again, ok := Parse(Append(nil, read)); !ok || !bytes.Equal(again, read) {
				t.Errorf("Parse(%q) = %q, which round-trips to %q", s, read, again)
			}
		}
	})
}

// TestSplit checks that a checksum must have eight digits and match the rest of the line.
func TestSplit(t *testing.T) {
	line := string(Seal([]byte("k\t1"), 0))
	line = line[:len(line)-1]
	for what, c := range map[string]struct {
		line string
		want Verdict
	}{
		"unmodified":        {line, Whole},
		"no checksum":       {"k\t1", ByHand},
		"CRLF line ending":  {line + "\r", ByHand},
		"modified value":    {"k\t2" + line[3:], Damaged},
		"modified checksum": {line[:len(line)-1] + "x", Damaged},
		"extra digit":       {"k\t1\t0" + line[4:], Damaged},
		"extra column":      {string(Seal([]byte("k\t1\t2"), 0)[:14]), Damaged},
		"missing column":    {"k", Damaged},
	} {
		if got := Split([]byte(c.line), make([][]byte, 2)); got != c.want {
			t.Errorf("%s: got %d, want %d", what, got, c.want)
		}
	}
}

// TestParseTime checks that times that could not be written back are rejected.
func TestParseTime(t *testing.T) {
	for s, want := range map[string]bool{
		"2026-01-05T10:00:00.000001Z": true, "2026-01-05T10:00:00+14:00": true,
		"0000-01-01T00:00:00Z": true, "9999-12-31T23:59:59.999999Z": true,
		"9999-12-31T23:59:59-12:00": false, "0000-01-01T00:00:00+14:00": false, "2026-01-05": false,
	} {
		if at, ok := ParseTime([]byte(s)); ok != want {
			t.Errorf("ParseTime(%q) = %v, %t; want %t", s, at, ok, want)
		}
	}
}
