package luavalue

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/outgoing"
)

// Use specifies what the encoded JSON is for, and therefore which values the encoder accepts.
type Use int

// Values of Use.
const (
	ForOthers  Use = iota // any JSON value
	ForState              // rejects numbers above MaxWhole, which would lose precision
	ForLog                // replaces invalid UTF-8, and writes secrets as their names
	forRequest            // see EncodeText
)

// Encoder encodes Lua values as canonical JSON: keys in byte order, no whitespace, and numbers in the shortest form
// that round-trips. Large numbers are written with an exponent, because Decode would treat plain digits as an ID. An Encoder
// reuses its buffers, so a warm VM encodes without allocating.
type Encoder struct {
	Libraries map[*lua.LTable]bool // the station's read-only library tables, which are rejected as values

	buf     []byte
	limit   int
	use     Use
	fields  []field       // fields of the objects being encoded, outermost first
	parents []*lua.LTable // tables being encoded, for cycle detection
	secrets []secret
}

// secret is the position of a secret in the output.
type secret struct {
	at   int // byte offset
	name string
}

type field struct {
	key   string
	value lua.LValue
}

// Error describes a value that cannot be encoded. The path to the value is built only while the encoder unwinds after a
// failure, so successful encoding has no extra overhead.
type Error struct {
	path string
	text string
	Long bool // the value is valid but exceeds the size limit
}

// At formats the error as "root.items[3].x: text".
func (e *Error) At(root string) string { return textutil.Clip(root+e.path, 200) + ": " + e.text }

func errorf(format string, args ...any) *Error { return &Error{text: fmt.Sprintf(format, args...)} }

// Encode returns v as JSON of at most limit bytes. The result is valid only until the next call to Encode.
func (e *Encoder) Encode(v lua.LValue, limit int, use Use) ([]byte, *Error) {
	e.buf, e.fields, e.parents = e.buf[:0], e.fields[:0], e.parents[:0]
	e.limit, e.use = limit, use
	if err := e.value(v); err != nil {
		clear(e.fields[:cap(e.fields)]) // do not retain the script's values
		clear(e.parents[:cap(e.parents)])
		return nil, err
	}
	return e.buf, nil
}

// EncodeText encodes a value for use in an outgoing request. The value may contain secrets.
func (e *Encoder) EncodeText(v lua.LValue, limit int) (t outgoing.Text, err *Error) {
	e.secrets = e.secrets[:0]
	b, err := e.Encode(v, limit, forRequest)
	if err != nil {
		return nil, err
	}
	from := 0
	for _, s := range e.secrets {
		t = append(t, outgoing.Piece{Bytes: string(b[from:s.at])}, outgoing.Piece{Secret: s.name, Inside: outgoing.InJSON})
		from = s.at
	}
	return append(t, outgoing.Piece{Bytes: string(b[from:])}), nil
}

// Trim releases large buffers.
func (e *Encoder) Trim() {
	if cap(e.buf)+32*cap(e.fields) > 64<<10 {
		e.buf, e.fields = nil, nil
	}
}

func (e *Encoder) value(v lua.LValue) (err *Error) {
	switch v := v.(type) {
	case lua.LString:
		err = e.text(string(v))
	case lua.LNumber:
		err = e.number(float64(v))
	case lua.LBool:
		e.buf = strconv.AppendBool(e.buf, bool(v))
	case *lua.LTable:
		err = e.table(v)
	default:
		t, isSecret := Secret(v)
		switch {
		case isSecret:
			err = e.secret(t)
		case v != Null && v != lua.LNil:
			return errorf("a %s cannot be encoded as JSON", v.Type())
		default:
			e.buf = append(e.buf, "null"...)
		}
	}
	if err == nil && len(e.buf) > e.limit {
		err = e.tooLong()
	}
	return err
}

func (e *Encoder) secret(t outgoing.Text) *Error {
	switch e.use {
	case ForLog:
		return e.text(t.String())
	case forRequest:
	default:
		return errorf("%s is a secret, which can be used only in http.send, http.fetch or as the key of crypto.hmac",
			textutil.Clip(t.String(), 64))
	}
	e.buf = append(e.buf, '"')
	for _, p := range t {
		if p.Secret != "" {
			e.secrets = append(e.secrets, secret{len(e.buf), p.Secret})
		} else if err := e.escape(p.Bytes); err != nil {
			return err
		}
	}
	e.buf = append(e.buf, '"')
	return nil
}

func (e *Encoder) tooLong() *Error {
	return &Error{text: fmt.Sprintf("larger than %s when encoded as JSON", textutil.Size(int64(e.limit))), Long: true}
}

func (e *Encoder) number(f float64) *Error {
	abs := math.Abs(f)
	switch {
	case math.IsNaN(f):
		return errorf("NaN cannot be encoded as JSON")
	case math.IsInf(f, 0):
		return errorf("an infinite number cannot be encoded as JSON")
	case e.use == ForState && abs > MaxWhole:
		return errorf("whole numbers above 2^53 lose precision; store them as strings")
	case IsWhole(f):
		e.buf = strconv.AppendInt(e.buf, int64(f), 10) // -0 becomes 0
	case abs >= 1e-6 && abs <= MaxWhole:
		e.buf = strconv.AppendFloat(e.buf, f, 'f', -1, 64)
	default:
		e.buf = strconv.AppendFloat(e.buf, f, 'e', -1, 64)
	}
	return nil
}

func (e *Encoder) table(t *lua.LTable) *Error {
	if len(e.parents) == maxDepth {
		return errorf("nested more than %d levels deep", maxDepth)
	}
	if slices.Contains(e.parents, t) {
		return errorf("the table contains itself")
	}
	e.parents = append(e.parents, t)
	err := e.content(t)
	e.parents = e.parents[:len(e.parents)-1]
	return err
}

func (e *Encoder) content(t *lua.LTable) *Error {
	if n := t.MaxN(); n > 0 {
		if key, _ := t.Next(lua.LNumber(n)); key != lua.LNil {
			return errorf("has the key %s in addition to list items", KeyText(key))
		}
		return e.array(t, n)
	}
	key, _ := t.Next(lua.LNil)
	switch {
	case key != lua.LNil:
		return e.object(t, key)
	case IsArray(t):
		e.buf = append(e.buf, "[]"...)
	case e.Libraries[t] && e.use != ForLog: // json:encode(v) passes the library as its argument
		return errorf("is a built-in library, not a value: call its functions with a dot, as in json.encode(value)")
	default:
		e.buf = append(e.buf, "{}"...)
	}
	return nil
}

func (e *Encoder) array(t *lua.LTable, n int) *Error {
	c := byte('[')
	for i := 1; i <= n; i++ {
		e.buf = append(e.buf, c)
		c = ','
		v := t.RawGetInt(i)
		if v == lua.LNil {
			const text = "a list cannot have gaps; if the keys are IDs, convert them with tostring(id)"
			return &Error{path: fmt.Sprintf("[%d]", i), text: text}
		}
		if err := e.value(v); err != nil {
			err.path = fmt.Sprintf("[%d]", i) + err.path
			return err
		}
	}
	e.buf = append(e.buf, ']')
	return nil
}

// object encodes the fields of t, whose first key is first.
func (e *Encoder) object(t *lua.LTable, first lua.LValue) *Error {
	if IsArray(t) {
		return errorf("has the key %s but is marked as an array", KeyText(first))
	}
	base := len(e.fields)
	for _, key := range Internals(t).Keys { // t.Next would look up the position of each key
		value := t.RawGetH(key)
		if value == lua.LNil {
			continue
		}
		name, ok := key.(lua.LString)
		if !ok {
			return errorf("the key %s is not a string", KeyText(key))
		}
		e.fields = append(e.fields, field{string(name), value})
	}
	slices.SortFunc(e.fields[base:], func(a, b field) int { return strings.Compare(a.key, b.key) })
	c := byte('{')
	for i := base; i < len(e.fields); i++ {
		f := e.fields[i]
		e.buf = append(e.buf, c)
		c = ','
		if err := e.text(f.key); err != nil {
			err.text = "a key is not valid UTF-8"
			return err
		}
		e.buf = append(e.buf, ':')
		if err := e.value(f.value); err != nil {
			err.path = Member(f.key) + err.path
			return err
		}
	}
	e.buf = append(e.buf, '}')
	clear(e.fields[base:])
	e.fields = e.fields[:base]
	return nil
}

func (e *Encoder) text(s string) *Error {
	e.buf = append(e.buf, '"')
	err := e.escape(s)
	e.buf = append(e.buf, '"')
	return err
}

// escape writes the contents of a JSON string, without the quotes.
func (e *Encoder) escape(s string) *Error {
	if len(s) > e.limit-len(e.buf) {
		return e.tooLong()
	}
	if at := InvalidUTF8(s); at >= 0 {
		if e.use != ForLog {
			return errorf("the string is not valid UTF-8 at byte %d", at+1)
		}
		s = strings.ToValidUTF8(s, "\uFFFD")
	}
	from := 0
	for i := range len(s) {
		if c := s[i]; c < ' ' || c == '"' || c == '\\' {
			e.buf = appendEscape(append(e.buf, s[from:i]...), c)
			from = i + 1
		}
	}
	e.buf = append(e.buf, s[from:]...)
	return nil
}

// InvalidUTF8 returns the index of the first invalid UTF-8 byte in s, or -1.
func InvalidUTF8(s string) int {
	if utf8.ValidString(s) {
		return -1
	}
	for i, r := range s {
		if r == utf8.RuneError && !strings.HasPrefix(s[i:], "\uFFFD") {
			return i
		}
	}
	return -1
}

func appendEscape(b []byte, c byte) []byte {
	switch c {
	case '"', '\\':
		return append(b, '\\', c)
	case '\n':
		return append(b, `\n`...)
	case '\r':
		return append(b, `\r`...)
	case '\t':
		return append(b, `\t`...)
	}
	return fmt.Appendf(b, `\u%04x`, c)
}

var identifier = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`)

// Member returns ".name", or ["any name"] if key is not an identifier.
func Member(key string) string {
	if identifier.MatchString(key) {
		return "." + key
	}
	return "[" + strconv.Quote(textutil.Clip(key, 40)) + "]"
}

// KeyText formats a table key for an error message.
func KeyText(k lua.LValue) string {
	switch k := k.(type) {
	case lua.LString:
		return strconv.Quote(textutil.Clip(string(k), 40))
	case lua.LNumber:
		return NumberText(float64(k))
	}
	return "of type " + k.Type().String()
}
