package stdlib

import (
	"unicode/utf8"

	lua "github.com/yuin/gopher-lua"
	"golang.org/x/text/secure/precis"
	"golang.org/x/text/unicode/norm"

	"github.com/dbbasic/station/framework/luahost/internal/engine"
)

// utf8Functions are those of Lua 5.4, whose positions are bytes, sub, which counts characters, key and normalize.
func utf8Functions() functions {
	return functions{
		"char": utf8Char, "codepoint": utf8Codepoint, "codes": utf8Codes, "len": utf8Len, "offset": utf8Offset, "sub": utf8Sub, "key": utf8Key,
		"normalize": utf8Normalize,
	}
}

// charPattern matches one character of a text in UTF-8.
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
	engine.Reserve(L, len(b)) // the stack bounds it
	return engine.Return(L, lua.LString(b))
}

// decodeAt gives the character at an index, and how long it is; it raises where there is none.
func decodeAt(L *lua.LState, s string, at int) (lua.LNumber, int) {
	r, size := utf8.DecodeRuneInString(s[at:])
	if r == utf8.RuneError && size == 1 {
		L.RaiseError("invalid UTF-8 code at byte %d", at+1)
	}
	return lua.LNumber(r), size
}

// utf8Codepoint is codepoint(s, i, j): the characters that begin from byte i to byte j.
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

// utf8Codes gives an iterator of the positions and characters.
func utf8Codes(L *lua.LState) int {
	return engine.Return(L, codesFunction, lua.LString(engine.String(L, 1)), lua.LNumber(0))
}

var codesFunction = &lua.LFunction{IsG: true, GFunction: func(L *lua.LState) int {
	s, at := engine.String(L, 1), engine.Int(L, 2)-1
	if at >= 0 && at < len(s) {
		_, size := decodeAt(L, s, at)
		at += size
	}
	if at = max(at, 0); at >= len(s) {
		return 0
	}
	r, _ := decodeAt(L, s, at)
	return engine.Return(L, lua.LNumber(at+1), r)
}}

// utf8Len is len(s, i, j): how many characters begin from byte i to byte j, or nil and the first byte that is none.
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

// utf8Offset is offset(s, n, i): the byte where the nth character from byte i on begins, nil if there is none.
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
		n-- // the first one begins here
	} else {
		step = -1
	}
	for !begins(at) { // only where n is 0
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

// utf8Sub is string.sub for characters. A byte that is no UTF-8 counts as one.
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
	maxName    = 100 // characters of a name that has a key
	maxNameKey = 400 // bytes of the key: a few characters become many, and keys of the state have a limit
)

// utf8Key is key(name): what names have in common that look the same, as RFC 8266 has it for nicknames; nil for a text that
// is no name, since it is empty, too long or has characters that nobody sees.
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
	const maxExpansion = 3 // of NFC in UTF-8, see https://www.unicode.org/faq/normalization.html
	s := engine.String(L, 1)
	engine.Charge(L, 16+len(s)*16)
	engine.Reserve(L, len(s)*maxExpansion)
	return engine.Return(L, lua.LString(norm.NFC.String(s)))
}

// bytesOf gives how many bytes the first n characters have.
func bytesOf(s string, n int) int {
	for at := range s {
		if n == 0 {
			return at
		}
		n--
	}
	return len(s)
}
