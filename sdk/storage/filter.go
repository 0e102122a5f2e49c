package storage

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/dbbasic/station/sdk/errs"
)

// CheckLogs validates a log query without consulting stored data. Errors: errs.Invalid.
func CheckLogs(q *LogsQuery) error {
	if err := CheckLimit(q.Limit); err != nil {
		return err
	}
	for _, l := range q.Levels {
		if !l.Known() {
			return errs.New(errs.Invalid, "bad_level", "%q is not a valid log level.", l)
		}
	}
	switch {
	case !q.Since.IsZero() && !q.Until.IsZero() && q.Until.UnixMicro() < q.Since.UnixMicro():
		return errs.New(errs.Invalid, "bad_time", "The end of the time range, %s, is before its start, %s.",
			q.Until.UTC().Format(time.RFC3339Nano), q.Since.UTC().Format(time.RFC3339Nano))
	case len(q.Text) > MaxText:
		return errs.New(errs.Invalid, "bad_text", "The search text is %d bytes long, but the limit is %d.", len(q.Text), MaxText)
	case len(q.Fields) > MaxFields:
		return errs.New(errs.Invalid, "bad_field", "The query has %d field filters, but the limit is %d.", len(q.Fields), MaxFields)
	}
	return nil
}

// LogFilter matches entries against a query's Levels, Text and Fields. A LogFilter is not safe for concurrent use.
type LogFilter struct {
	levels []Level
	text   []byte // lowercased
	fields []FieldFilter
	buf    []byte
}

// NewLogFilter returns the filter for q.
func NewLogFilter(q *LogsQuery) *LogFilter {
	return &LogFilter{levels: q.Levels, text: appendLower(nil, []byte(q.Text)), fields: q.Fields}
}

// MatchLevel reports whether the query includes entries of level l.
func (f *LogFilter) MatchLevel(l Level) bool {
	return len(f.levels) == 0 || slices.Contains(f.levels, l)
}

// Match reports whether e matches the query.
func (f *LogFilter) Match(e *Entry) bool {
	if !f.MatchLevel(e.Level) {
		return false
	}
	if len(f.text) == 0 && len(f.fields) == 0 {
		return true
	}
	found := len(f.text) == 0 || f.contains([]byte(e.Message))
	if found && len(f.fields) == 0 || len(e.Fields) == 0 {
		return found && len(f.fields) == 0
	}
	var values map[string]json.RawMessage
	if json.Unmarshal(e.Fields, &values) != nil {
		return false // not expected: fields are validated before they are stored
	}
	for _, w := range f.fields {
		if v, ok := values[w.Name]; !ok || fieldText(v) != w.Value {
			return false
		}
	}
	for name, v := range values {
		found = found || name != VersionField && f.contains([]byte(fieldText(v)))
	}
	return found
}

func (f *LogFilter) contains(s []byte) bool {
	f.buf = appendLower(f.buf[:0], s)
	return bytes.Contains(f.buf, f.text)
}

// fieldText returns the content of a JSON string, or the compact JSON of any other value.
func fieldText(v json.RawMessage) string {
	switch v[0] {
	case '"':
		var s string
		if json.Unmarshal(v, &s) == nil {
			return s
		}
	case '{', '[':
		var b bytes.Buffer
		if json.Compact(&b, v) == nil {
			return b.String()
		}
	}
	return strings.TrimSpace(string(v))
}

// appendLower appends s to b in lowercase. Bytes that are not valid UTF-8 are copied unchanged.
func appendLower(b, s []byte) []byte {
	for i := 0; i < len(s); {
		c := s[i]
		if c < utf8.RuneSelf {
			if 'A' <= c && c <= 'Z' {
				c += 'a' - 'A'
			}
			b = append(b, c)
			i++
			continue
		}
		r, n := utf8.DecodeRune(s[i:])
		if r == utf8.RuneError && n == 1 {
			b = append(b, c)
		} else {
			b = utf8.AppendRune(b, unicode.ToLower(r))
		}
		i += n
	}
	return b
}
