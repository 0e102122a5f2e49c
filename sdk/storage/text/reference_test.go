package text

import (
	"bytes"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/storage"
)

// This file compares the optimized functions with obvious implementations.

func TestIsPlain(t *testing.T) {
	for at := range wordSize - 1 {
		for pair := range 1 << 16 { // adjacent bytes, because of carries
			word := []byte("a ~]a[~ ")
			word[at] = byte(pair)
			word[at+1] = byte(pair >> 8)
			want := !bytes.ContainsFunc(word, func(r rune) bool { return r < ' ' || r > '~' || r == '\\' })
			if isPlain(word) != want {
				t.Fatalf("isPlain(%q) = %v", word, !want)
			}
		}
	}
}

// FuzzAppend compares Append with escaping one character at a time, which is too short for isPlain.
func FuzzAppend(f *testing.F) {
	f.Add("plain text\twith a \\ and 日本語, \x00 and \x7f and \xff\xe6\x97 at the end\n")
	f.Fuzz(func(t *testing.T, s string) {
		var want []byte
		for _, character := range strings.Split(s, "") {
			want = Append(want, character)
		}
		if !bytes.Equal(Append(nil, s), want) || !bytes.Equal(Append(nil, []byte(s)), want) {
			t.Errorf("Append(%q) = %q, want %q", s, Append(nil, s), want)
		}
	})
}

func FuzzParseHex32(f *testing.F) {
	for _, s := range []string{"", "0123abcd", "FFFFFFFF", "123abcd", "00123abcd", "+123abcd", "0123abcg", "0x23_bcd"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		want, err := strconv.ParseUint(s, 16, 32)
		valid := err == nil && len(s) == 8
		got, ok := ParseHex32([]byte(s))
		if ok != valid {
			t.Errorf("ParseHex32(%q) reports %v", s, ok)
		}
		if valid && uint64(got) != want {
			t.Errorf("ParseHex32(%q) = %x", s, got)
		}
	})
}

func referenceParse(col string) (s []byte, ok bool) {
	for col != "" {
		if col[0] != '\\' {
			s = append(s, col[0])
			col = col[1:]
			continue
		}
		if len(col) < 2 || !strings.ContainsAny(col[1:2], `tnrx\`) {
			return nil, false
		}
		c, _, rest, err := strconv.UnquoteChar(col, 0)
		if err != nil {
			return nil, false
		}
		s = append(s, byte(c))
		col = rest
	}
	return s, true
}

func referenceChange(keyColumn, valueColumn, stampColumn string, how Verdict) (storage.StateChange, bool) {
	key, keyOK := referenceParse(keyColumn)
	value, valueOK := referenceParse(valueColumn)
	stamp, err := hlc.Parse(stampColumn)
	c := storage.StateChange{Key: string(key), Value: value, Deleted: value == nil, Stamp: stamp}
	validKey := keyOK && len(key) > 0 && len(key) <= storage.MaxKey && utf8.Valid(key)
	validValue := how == Whole || c.Deleted || storage.ValidJSON(value)
	return c, validKey && valueOK && validValue && err == nil
}

// FuzzChangeParser parses each change twice, because the parser remembers the station.
func FuzzChangeParser(f *testing.F) {
	for _, stamp := range []string{
		"1.2.s", "01.002.s", "1.2.t", "1.2.", "1.2.s.", "1..s", ".2.s", "1.s", "1,2.s", "+1.2.s", "", "1.65535.s",
		"1.65536.s", "99999999999999.0.s", "281474976710655.0.s", "281474976710656.0.s", "18446744073709551617.0.s",
		"1.18446744073709551617.s",
	} {
		f.Add("k", "1", stamp)
	}
	for _, col := range []string{"", `"a\\n"`, `\x00\t\n\r\xC3\xa9`, `a\`, `\x4`, `\x4g`, `\q`, `\xff`, "{"} {
		f.Add(col, "1", "1.2.s")
		f.Add("k", col, "1.2.s")
	}
	f.Add(strings.Repeat("k", storage.MaxKey), "1", "1.2.s")
	f.Add(strings.Repeat("k", storage.MaxKey+1), "1", "1.2.s")
	f.Fuzz(func(t *testing.T, key, value, stamp string) {
		parser := ChangeParser{station: "s"}
		for _, how := range []Verdict{Whole, ByHand} {
			want, wantOK := referenceChange(key, value, stamp, how)
			cols := [][]byte{[]byte(key), []byte(value), []byte(stamp)}
			check := func(got storage.StateChange, ok bool) {
				t.Helper()
				differs := ok && !reflect.DeepEqual(got, want)
				if ok != wantOK || differs {
					t.Errorf("got %+v, %v; want %+v, %v", got, ok, want, wantOK)
				}
			}
			check(parser.Parse(cols, how))
			independent, ok := ParseChange(cols, how)
			clear(cols[1])
			check(independent, ok)
		}
	})
}

func TestChangeParserAllocatesOnlyTheKey(t *testing.T) {
	var parser ChangeParser
	cols := bytes.Fields([]byte(`\x00key {"a":1} 1800000000000.3.st-1`))
	allocations := testing.AllocsPerRun(100, func() { parser.Parse(cols, Whole) })
	if allocations > 1 {
		t.Errorf("got %v allocations, want 1", allocations)
	}
}
