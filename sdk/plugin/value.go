package plugin

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// Type determines how the value of an option is parsed.
type Type string

// Option types. Values are passed as text, which has the same syntax in a file, an environment variable and a flag.
const (
	String   Type = "string"   // any UTF-8 string, or one of Option.OneOf
	Bool     Type = "bool"     // true or false
	Integer  Type = "integer"  // 64-bit decimal integer
	Duration Type = "duration" // non-negative, in time.ParseDuration syntax or whole days (30d); each option defines what 0 means
	List     Type = "list"     // JSON array of strings
)

var allowed = map[Type]string{
	String:   "a string",
	Bool:     "true or false",
	Integer:  "a whole number",
	Duration: "a duration such as 90s, 720h or 30d, or 0",
	List:     `a list of strings such as ["a", "b"]`,
}

// maxDays is the largest number of days that fits in a time.Duration.
const maxDays = 106_751

// read returns the parser for the type, or nil if the type is unknown.
func (t Type) read() func(text string) (value any, ok bool) {
	switch t {
	case String:
		return func(text string) (any, bool) { return text, utf8.ValidString(text) }
	case Bool:
		return func(text string) (any, bool) { return text == "true", text == "true" || text == "false" }
	case Integer:
		return func(text string) (any, bool) {
			n, err := strconv.ParseInt(text, 10, 64)
			return n, err == nil
		}
	case Duration:
		return readDuration
	case List:
		return readList
	}
	return nil
}

func readDuration(text string) (any, bool) {
	if digits, ok := strings.CutSuffix(text, "d"); ok {
		days, err := strconv.ParseUint(digits, 10, 64)
		return time.Duration(days) * 24 * time.Hour, err == nil && days <= maxDays
	}
	d, err := time.ParseDuration(text)
	return d, err == nil && d >= 0
}

func readList(text string) (any, bool) {
	list := []*string{} // pointers, to detect null elements
	if !utf8.ValidString(text) || json.Unmarshal([]byte(text), &list) != nil || list == nil {
		return nil, false
	}
	out := make([]string, len(list))
	for i, s := range list {
		if s == nil {
			return nil, false
		}
		out[i] = *s
	}
	return out, true
}

// ListText returns the text form of a List value.
func ListText(list []string) string {
	if list == nil {
		list = []string{}
	}
	text, err := json.Marshal(list)
	if err != nil {
		panic(err) // a []string always marshals
	}
	return string(text)
}

// Values holds the parsed option values by name. Its methods panic if the schema does not declare the option with the
// requested type, because such a call is a bug in the plugin.
type Values map[string]any

// String returns the value of a String option.
func (v Values) String(name string) string { return value[string](v, name) }

// Bool returns the value of a Bool option.
func (v Values) Bool(name string) bool { return value[bool](v, name) }

// Integer returns the value of an Integer option.
func (v Values) Integer(name string) int64 { return value[int64](v, name) }

// Duration returns the value of a Duration option.
func (v Values) Duration(name string) time.Duration { return value[time.Duration](v, name) }

// List returns the value of a List option.
func (v Values) List(name string) []string { return value[[]string](v, name) }

func value[T any](v Values, name string) T {
	out, ok := v[name].(T)
	if !ok {
		panic(fmt.Sprintf("plugin: no option %q of type %T was declared", name, out))
	}
	return out
}
