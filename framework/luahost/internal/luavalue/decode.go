// Package luavalue turns JSON into Lua values, and Lua values into canonical JSON.
//
// encoding/json would need maps and slices in between, which takes three times as long as a
// small call has. It still says whether a text is JSON, and tests hold both against each other.
package luavalue

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strconv"
	"unicode/utf8"

	lua "github.com/yuin/gopher-lua"
)

const maxDepth = 128 // levels of nesting, both ways

// MaxWhole is the number above which whole numbers lose digits.
const MaxWhole = 1 << 53

// What decoded values take, about.
const (
	tableBytes = 140
	keyBytes   = 160
	itemBytes  = 48
)

// Decode reads a JSON text: null as Null, each array as one that IsArray knows, each number as
// a float64. But a whole number above MaxWhole stays a text, since it is somebody's id. Of a
// repeated key the last counts. The fields of an object go into the table into, where that is not nil.
//
// take is told before the value grows by n bytes, and may panic.
func Decode(L *lua.LState, data []byte, into *lua.LTable, take func(n int)) (lua.LValue, error) {
	d := decoder{L: L, data: data, take: take}
	return d.document(into)
}

// DecodeUnique is like Decode, but returns an error if an object repeats a key.
func DecodeUnique(L *lua.LState, data []byte, take func(n int)) (lua.LValue, error) {
	d := decoder{L: L, data: data, take: take, unique: true}
	return d.document(nil)
}

// document validates and decodes the whole text.
func (d *decoder) document(into *lua.LTable) (lua.LValue, error) {
	d.data = bytes.TrimPrefix(d.data, []byte("\ufeff")) // which .NET writes
	if err := check(d.data); err != nil {
		return lua.LNil, err
	}
	d.space()
	v := d.value(into)
	if d.err != nil {
		return lua.LNil, d.err
	}
	return v, nil
}

// DecodeStored is Decode for what an Encoder wrote. It does not look first whether the text is JSON, which takes
// a third of the time; most damage it notices all the same.
func DecodeStored(L *lua.LState, data []byte, take func(n int)) (v lua.LValue, err error) {
	d := decoder{L: L, data: data, take: take}
	defer func() {
		if r := recover(); r != nil || d.err != nil || d.pos != len(data) {
			v, err = lua.LNil, errors.New("malformed JSON")
		}
	}()
	return d.value(nil), nil
}

// check says why a text is no JSON.
func check(data []byte) error {
	if json.Valid(data) && utf8.Valid(data) {
		return nil
	}
	err := json.Unmarshal(data, new(json.RawMessage))
	syntax, ok := errors.AsType[*json.SyntaxError](err)
	switch {
	case !ok:
		return errors.New("malformed JSON: it is not UTF-8")
	case syntax.Offset >= int64(len(data)) && syntax.Error() == "unexpected end of JSON input":
		return fmt.Errorf("malformed JSON at byte %d: the text ends early", len(data)+1)
	}
	return fmt.Errorf("malformed JSON at byte %d: %w", syntax.Offset, syntax)
}

// decoder reads a text that is known to be JSON. The lists and objects that it is in the middle of lie on the stack
// of L, where whoever weighs the VM's values finds them.
type decoder struct {
	L     *lua.LState
	take  func(n int)
	data  []byte
	pos   int
	depth int
	err   error // the first; nothing is read after it

	unique bool // a repeated key is an error
}

func (d *decoder) space() {
	for d.pos < len(d.data) && d.data[d.pos] <= ' ' {
		d.pos++
	}
}

// value reads a value; an object goes into the table into, where that is not nil.
func (d *decoder) value(into *lua.LTable) lua.LValue {
	switch d.data[d.pos] {
	case '{':
		if into == nil {
			into = d.L.CreateTable(0, 4)
		}
		d.fields(into)
		return into
	case '[':
		return d.array()
	case '"':
		return lua.LString(d.text())
	case 't':
		d.pos += len("true")
		return lua.LTrue
	case 'f':
		d.pos += len("false")
		return lua.LFalse
	case 'n':
		d.pos += len("null")
		return Null
	}
	return d.number()
}

// more steps over a bracket or comma, and reports whether an item follows.
func (d *decoder) more() bool {
	if d.err != nil {
		return false
	}
	d.space()
	c := d.data[d.pos]
	d.pos++
	d.space()
	if c == '[' || c == '{' { // which may be empty
		if next := d.data[d.pos]; next == ']' || next == '}' {
			d.pos++
			return false
		}
	}
	return c != ']' && c != '}'
}

// enter begins a list or an object.
func (d *decoder) enter(t *lua.LTable) {
	d.L.Push(t)
	if d.depth++; d.depth > maxDepth && d.err == nil {
		d.err = fmt.Errorf("malformed JSON at byte %d: nested more than %d levels deep", d.pos+1, maxDepth)
	}
	d.take(tableBytes)
}

func (d *decoder) leave() {
	d.L.Pop(1)
	d.depth--
}

func (d *decoder) fields(t *lua.LTable) {
	d.enter(t)
	for first := true; d.more(); first = false {
		if first {
			d.take(4 * keyBytes)
		}
		start := d.pos
		key := d.text()
		if d.unique && t.RawGetString(key) != lua.LNil {
			d.err = fmt.Errorf("ambiguous JSON at byte %d: the key %.64q occurs twice", start+1, key)
			break
		}
		d.space()
		d.pos++ // the colon
		d.space()
		v := d.value(nil)
		d.take(keyBytes + len(key))
		t.RawSetString(key, v)
	}
	d.leave()
}

func (d *decoder) array() lua.LValue {
	t := NewArray(d.L, 4)
	d.enter(t)
	d.take(4 * itemBytes)
	for d.more() {
		v := d.value(nil)
		d.take(itemBytes)
		t.Append(v)
	}
	d.leave()
	return t
}

func (d *decoder) text() string {
	from, escaped := d.pos, false
	for d.pos++; d.data[d.pos] != '"'; d.pos++ {
		if d.data[d.pos] == '\\' {
			escaped = true
			d.pos++
		}
	}
	d.pos++
	d.take(d.pos - from + 16)
	if escaped {
		var s string
		_ = json.Unmarshal(d.data[from:d.pos], &s) // was checked
		return s
	}
	return string(d.data[from+1 : d.pos-1])
}

func (d *decoder) number() lua.LValue {
	from, whole := d.pos, true
	for ; d.pos < len(d.data); d.pos++ {
		c := d.data[d.pos]
		if c == '.' || c|0x20 == 'e' {
			whole = false
		} else if (c < '0' || c > '9') && c != '-' && c != '+' {
			break
		}
	}
	digits := d.data[from:d.pos]
	if whole {
		if n, err := strconv.ParseInt(string(digits), 10, 64); err == nil && n >= -MaxWhole && n <= MaxWhole {
			return lua.LNumber(n)
		}
		d.take(len(digits) + 16)
		return lua.LString(digits)
	}
	f, _ := strconv.ParseFloat(string(digits), 64)
	if math.IsInf(f, 0) && d.err == nil {
		d.err = fmt.Errorf("malformed JSON at byte %d: the number is out of range", from+1)
	}
	return lua.LNumber(f + 0) // -0 becomes 0
}
