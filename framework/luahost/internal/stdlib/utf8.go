package stdlib

import (
	"unicode/utf8"

	lua "github.com/yuin/gopher-lua"
	"golang.org/x/text/secure/precis"
	"golang.org/x/text/unicode/norm"

	"github.com/dbbasic/station/framework/luahost/internal/engine"
)

// utf8Functions returns the utf8 functions of Lua 5.4, which use byte positions, and three extensions: key, normalize and
// sub. Unlike the standard functions, utf8.sub uses character positions.
func utf8Functions() functions {
	return functions{
		"char": utf8Char, "codepoint": utf8Codepoint, "codes": utf8Codes, "len": utf8Len,
		"offset": utf8Offset, "sub": utf8Sub, "key": utf8Key,
		"normalize": utf8Normalize,
	}
}

// charPattern matches one UTF-8 character.
const charPattern = "[\x00-\x7F\xC2-\xF4][\x80-\xBF]*"

func utf8Char(L *lua.LState) int {
	var b []byte
	for i := range L.GetTop() {
		engine.Charge(L, 1)
		r := engine.Float(L, i+1)
		if !(r >= 0 && r <= utf8.MaxRune) || !utf8.ValidRune(rune(r)) {
			L.ArgError(i+1, "value out of range")
		}
		b = utf8.AppendRune(b, rune(r))
	}
	engine.Reserve(L, len(b)) // bounded by the stack size
	return engine.Return(L, lua.LString(b))
}

// decodeAt returns the code point at a byte offset, and the size of its encoding. It raises an error for invalid UTF-8.
func decodeAt(L *lua.LState, s string, at int) (lua.LNumber, int) {
	r, size := utf8.DecodeRuneInString(s[at:])
	if r == utf8.RuneError && size == 1 {
		L.RaiseError("invalid UTF-8 code at byte %d", at+1)
	}
	return lua.LNumber(r), size
}

// utf8Codepoint implements utf8.codepoint(s, i, j), which returns the code points that start between bytes i and j.
func utf8Codepoint(L *lua.LState) int {
	s := engine.String(L, 1)
	first := fromEnd(engine.OptInt(L, 2, 1), len(s))
	last := fromEnd(engine.OptInt(L, 3, first), len(s))
	if first < 1 || last > len(s) {
		L.RaiseError("utf8.codepoint: out of bounds")
	}
	base := L.GetTop()
	for at := first - 1; at < last; {
		engine.Charge(L, 1)
		r, size := decodeAt(L, s, at)
		L.Push(r)
		at += size
	}
	return L.GetTop() - base
}

// utf8Codes returns an iterator over byte positions and code points.
func utf8Codes(L *lua.LState) int {
	return engine.Return(L, codesFunction, lua.LString(engine.String(L, 1)), lua.LNumber(0))
}

var codesFunction = &lua.LFunction{IsG: true, GFunction: func(L *lua.LState) int {
	s, at := engine.String(L, 1), engine.Int(L, 2)-1
	if at >= 0 && at < len(s) {
		_, size := decodeAt(L, s, at)
		at += size
	}
	at = max(at, 0)
	if at >= len(s) {
		return 0
	}
	r, _ := decodeAt(L, s, at)
	return engine.Return(L, lua.LNumber(at+1), r)
}}

// utf8Len implements utf8.len(s, i, j). It returns the number of characters that start between bytes i and j. For invalid
// UTF-8, it returns nil and the position of the first invalid byte.
func utf8Len(L *lua.LState) int {
	s := engine.String(L, 1)
	first, last := fromEnd(engine.OptInt(L, 2, 1), len(s)), fromEnd(engine.OptInt(L, 3, -1), len(s))
	if first < 1 || first > len(s)+1 {
		L.ArgError(2, "initial position out of bounds")
	}
	if last > len(s) {
		L.ArgError(3, "final position out of bounds")
	}
	engine.Charge(L, max(last-first, 0)/8)
	n := 0
	for at := first - 1; at < last; n++ {
		r, size := utf8.DecodeRuneInString(s[at:])
		if r == utf8.RuneError && size == 1 {
			return engine.Return(L, lua.LNil, lua.LNumber(at+1))
		}
		at += size
	}
	return engine.Return(L, lua.LNumber(n))
}

// utf8Offset implements utf8.offset(s, n, i). It returns the byte position of the nth character counting from byte i,
// or nil if there is no such character.
func utf8Offset(L *lua.LState) int {
	s, n := engine.String(L, 1), engine.Int(L, 2)
	begins := func(at int) bool { return at == 0 || at >= len(s) || utf8.RuneStart(s[at]) }
	start := 1
	if n < 0 {
		start = len(s) + 1
	}
	from := fromEnd(engine.OptInt(L, 3, start), len(s)) - 1
	if from < 0 || from > len(s) {
		L.ArgError(3, "position out of bounds")
	}
	if n != 0 && from < len(s) && !utf8.RuneStart(s[from]) {
		L.RaiseError("initial position is a continuation byte")
	}
	at, step := from, 1
	if n > 0 {
		n-- // the first character starts here
	} else {
		step = -1
	}
	for !begins(at) { // only if n is 0
		at--
	}
	for ; n != 0 && at+step >= 0 && at+step <= len(s); n -= step {
		for at += step; !begins(at); {
			at += step
		}
	}
	engine.Charge(L, max(at-from, from-at)/8)
	if n != 0 {
		return engine.Return(L, lua.LNil)
	}
	return engine.Return(L, lua.LNumber(at+1))
}

// utf8Sub is like string.sub, but counts characters. An invalid byte counts as one character.
func utf8Sub(L *lua.LState) int {
	s := engine.String(L, 1)
	engine.Charge(L, len(s)/8)
	size := utf8.RuneCountInString(s)
	first := max(fromEnd(engine.Int(L, 2), size), 1)
	last := min(fromEnd(engine.OptInt(L, 3, -1), size), size)
	if first > last {
		return engine.Return(L, lua.LString(""))
	}
	start := bytesOf(s, first-1)
	return engine.Return(L, part(L, s, start, start+bytesOf(s[start:], last-first+1)))
}

const (
	maxName    = 100 // maximum number of characters in the argument of utf8.key
	maxNameKey = 400 // maximum size of the utf8.key result in bytes; some characters expand greatly, and state keys have a size limit
)

// utf8Key implements utf8.key(name). It returns a comparison key that is the same for all names that look the same, following
// the nickname profile of RFC 8266. It returns nil if the name is empty, too long or contains invisible characters.
func utf8Key(L *lua.LState) int {
	name := engine.String(L, 1)
	engine.Charge(L, 16+min(len(name), 4*maxName)*8)
	if len(name) > utf8.UTFMax*maxName || utf8.RuneCountInString(name) > maxName {
		return engine.Return(L, lua.LNil)
	}
	key, err := precis.Nickname.CompareKey(name)
	if err != nil || len(key) > maxNameKey {
		return engine.Return(L, lua.LNil)
	}
	return engine.Return(L, lua.LString(key))
}

// utf8Normalize implements normalize(s), which returns s in Unicode Normalization Form C. Invalid UTF-8 is left unchanged.
func utf8Normalize(L *lua.LState) int {
	const maxExpansion = 3 // NFC's expansion factor in UTF-8; see https://www.unicode.org/faq/normalization.html
	s := engine.String(L, 1)
	engine.Charge(L, 16+len(s)*16)
	engine.Reserve(L, len(s)*maxExpansion)
	return engine.Return(L, lua.LString(norm.NFC.String(s)))
}

// bytesOf returns the size in bytes of the first n characters of s.
func bytesOf(s string, n int) int {
	for at := range s {
		if n == 0 {
			return at
		}
		n--
	}
	return len(s)
}
