// Package text encodes an object's data as lines that work with cat, diff and editors. It defines column escaping, line
// checksums, and the columns for keys, log entries, versions and files. Package archive and the bundled storage plugin
// use this format, and other plugins may use it too.
package text

import (
	"bytes"
	"hash/crc32"
	"strconv"
	"time"
	"unicode/utf8"
)

// Castagnoli is the table for CRC-32C, the line checksum.
var Castagnoli = crc32.MakeTable(crc32.Castagnoli)

const hexDigits = "0123456789abcdef"

// Append appends s to b, escaped for use as one column. It writes \t, \n, \r and \\ as in LinearTSV, and other control
// bytes and invalid UTF-8 as \xHH. The appended text is always valid UTF-8.
func Append[T string | []byte](b []byte, s T) []byte {
	done := 0 // s[:done] has been appended
	for i := 0; i < len(s); {
		c := s[i]
		if c >= 0x20 && c != '\\' && c < 0x7f {
			i++
			continue
		}
		if c >= utf8.RuneSelf {
			r, n := utf8.DecodeRuneInString(string(s[i:min(i+utf8.UTFMax, len(s))]))
			if r != utf8.RuneError || n > 1 {
				i += n
				continue
			}
		}
		b = append(b, s[done:i]...)
		switch c {
		case '\t':
			b = append(b, '\\', 't')
		case '\n':
			b = append(b, '\\', 'n')
		case '\r':
			b = append(b, '\\', 'r')
		case '\\':
			b = append(b, '\\', '\\')
		default:
			b = append(b, '\\', 'x', hexDigits[c>>4], hexDigits[c&15])
		}
		i++
		done = i
	}
	return append(b, s[done:]...)
}

// Parse reverses Append. It returns false if col contains an invalid escape sequence.
func Parse(col []byte) (s []byte, ok bool) {
	i := bytes.IndexByte(col, '\\')
	if i < 0 {
		return bytes.Clone(col), true
	}
	s = append(make([]byte, 0, len(col)), col[:i]...)
	for ; i < len(col); i++ {
		if col[i] != '\\' {
			s = append(s, col[i])
			continue
		}
		i++
		if i == len(col) {
			return nil, false
		}
		switch col[i] {
		case 't':
			s = append(s, '\t')
		case 'n':
			s = append(s, '\n')
		case 'r':
			s = append(s, '\r')
		case '\\':
			s = append(s, '\\')
		case 'x':
			if i+2 >= len(col) {
				return nil, false
			}
			c, err := strconv.ParseUint(string(col[i+1:i+3]), 16, 8)
			if err != nil {
				return nil, false
			}
			s = append(s, byte(c))
			i += 2
		default:
			return nil, false
		}
	}
	return s, true
}

// AppendHex32 appends n as eight lowercase hex digits.
func AppendHex32(b []byte, n uint32) []byte {
	for shift := 28; shift >= 0; shift -= 4 {
		b = append(b, hexDigits[n>>shift&15])
	}
	return b
}

// ParseHex32 parses exactly eight hex digits.
func ParseHex32(b []byte) (uint32, bool) {
	n, err := strconv.ParseUint(string(b), 16, 32)
	return uint32(n), err == nil && len(b) == 8
}

// Seal finishes the line that starts at b[start]. It appends a tab, the CRC-32C of the line before that tab, and a
// newline.
func Seal(b []byte, start int) []byte {
	sum := crc32.Checksum(b[start:], Castagnoli)
	b = append(b, '\t')
	b = AppendHex32(b, sum)
	return append(b, '\n')
}

// Verdict is the result of verifying a line's checksum.
type Verdict int

// The verdicts, from best to worst.
const (
	Whole   Verdict = iota // the checksum matches
	ByHand                 // no checksum: the line was edited by hand
	Damaged                // wrong checksum or wrong number of columns
)

// Split splits a line, without its newline, into cols and verifies its checksum. The columns share memory with line. A Whole line
// has len(cols) columns followed by a checksum.
//
// An editor may end lines with \r\n. Because an escaped line never contains \r, Split strips a trailing \r and reports
// ByHand or Damaged, never Whole.
func Split(line []byte, cols [][]byte) Verdict {
	if cut, ok := bytes.CutSuffix(line, []byte{'\r'}); ok {
		return max(ByHand, splitColumns(cut, cols))
	}
	return splitColumns(line, cols)
}

func splitColumns(line []byte, cols [][]byte) Verdict {
	n, rest := 0, line
	for n < len(cols) {
		col, after, more := bytes.Cut(rest, []byte{'\t'})
		cols[n] = col
		n++
		if !more {
			if n == len(cols) {
				return ByHand
			}
			return Damaged
		}
		rest = after
	}
	sum, ok := ParseHex32(rest)
	if !ok || sum != crc32.Checksum(line[:len(line)-len(rest)-1], Castagnoli) {
		return Damaged
	}
	return Whole
}

// timeLayout is RFC 3339 with microseconds, in UTC.
const timeLayout = "2006-01-02T15:04:05.000000Z07:00"

// AppendTime appends t in UTC, in RFC 3339 format with microseconds.
func AppendTime(b []byte, t time.Time) []byte { return t.UTC().AppendFormat(b, timeLayout) }

// ParseTime parses any RFC 3339 time, so that hand-edited values are accepted. The year must also have four digits in
// UTC, or the time could not be written back.
func ParseTime(b []byte) (time.Time, bool) {
	t, err := time.Parse(time.RFC3339Nano, string(b))
	t = t.UTC().Truncate(time.Microsecond)
	return t, err == nil && t.Year() >= 0 && t.Year() <= 9999
}
