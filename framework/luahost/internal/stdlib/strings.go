package stdlib

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost/internal/engine"
	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
)

// part returns a copy of s[i:j]. Without the copy, even a one-byte substring would keep all of s alive, and memory accounting
// would not detect that memory.
func part(L *lua.LState, s string, i, j int) lua.LValue {
	if i >= j {
		return lua.LString("")
	}
	if j-i == len(s) {
		return lua.LString(s)
	}
	engine.Reserve(L, 16+j-i)
	return lua.LString(strings.Clone(s[i:j]))
}

func stringLen(L *lua.LState) int { return engine.Return(L, lua.LNumber(len(engine.String(L, 1)))) }

func stringByte(L *lua.LState) int {
	s := engine.String(L, 1)
	first := fromEnd(engine.OptInt(L, 2, 1), len(s))
	last := min(fromEnd(engine.OptInt(L, 3, first), len(s)), len(s))
	first = max(first, 1)
	for i := first; i <= last; i++ {
		engine.Charge(L, 1)
		L.Push(lua.LNumber(s[i-1]))
	}
	return max(last-first+1, 0)
}

// fromEnd resolves a string index. A negative index counts from the end.
func fromEnd(i, size int) int {
	if i < 0 {
		return max(i+size+1, 0)
	}
	return i
}

func stringChar(L *lua.LState) int {
	b := make([]byte, L.GetTop())
	engine.Charge(L, len(b)/8)
	engine.Reserve(L, len(b))
	for i := range b {
		b[i] = byte(engine.Int(L, i+1))
	}
	return engine.Return(L, lua.LString(b))
}

func stringSub(L *lua.LState) int {
	s := engine.String(L, 1)
	first := max(fromEnd(engine.Int(L, 2), len(s)), 1)
	last := min(fromEnd(engine.OptInt(L, 3, -1), len(s)), len(s))
	return engine.Return(L, part(L, s, first-1, last))
}

func stringReverse(L *lua.LState) int {
	s := engine.String(L, 1)
	engine.Reserve(L, len(s))
	b := []byte(s)
	slices.Reverse(b)
	return engine.Return(L, lua.LString(b))
}

// inCase implements string.lower and string.upper. Both functions support all of Unicode and leave invalid UTF-8 unchanged.
func inCase(convert func(string) string) lua.LGFunction {
	return func(L *lua.LState) int {
		s, out := engine.String(L, 1), engine.Output{L: L}
		engine.Charge(L, len(s)/16)
		at := luavalue.InvalidUTF8(s)
		for ; at >= 0; at = luavalue.InvalidUTF8(s) {
			engine.Charge(L, 1)
			out.Write(convert(s[:at]))
			out.Write(s[at : at+1])
			s = s[at+1:]
		}
		out.Write(convert(s))
		return engine.Return(L, out.Value())
	}
}

var stringLower, stringUpper = inCase(strings.ToLower), inCase(strings.ToUpper)

func stringRep(L *lua.LState) int {
	s, n := engine.String(L, 1), engine.Float(L, 2)
	if s == "" || !(n > 0) { // also true for NaN
		return engine.Return(L, lua.LString(""))
	}
	engine.Reserve(L, int(min(math.Floor(n)*float64(len(s)), 1<<50))) // ends the call if the result is too large
	return engine.Return(L, lua.LString(strings.Repeat(s, int(n))))
}

// stringFormat implements string.format. The gopher-lua version passes the format to Go's fmt, which has different
// verbs and error messages and can reveal addresses.
func stringFormat(L *lua.LState) int {
	format := engine.String(L, 1)
	out := engine.Output{L: L}
	arg := 1
	for {
		text, rest, found := strings.Cut(format, "%")
		engine.Charge(L, 1+len(text)/64)
		out.Write(text)
		if !found {
			break
		}
		if strings.HasPrefix(rest, "%") {
			out.Write("%")
			format = rest[1:]
			continue
		}
		spec := formatSpec(L, rest)
		format = rest[len(spec):]
		arg++
		formatOne(L, &out, spec[:len(spec)-1], spec[len(spec)-1], arg)
	}
	return engine.Return(L, out.Value())
}

// formatSpec returns the flags, width, precision and verb at the start of s.
func formatSpec(L *lua.LState, s string) string {
	i := 0
	skip := func(set string, limit int) {
		for n := 0; i < len(s) && n < limit && strings.IndexByte(set, s[i]) >= 0; n++ {
			i++
		}
	}
	skip("-+ #0", 5)
	skip("0123456789", 2)
	if i < len(s) && s[i] == '.' {
		i++
		skip("0123456789", 2)
	}
	if i == len(s) || strings.IndexByte("cdeEfgGiouqsxX", s[i]) < 0 {
		L.ArgError(1, "invalid format '%"+textutil.Clip(s[:min(i+1, len(s))], 16)+"'")
	}
	return s[:i+1]
}

func formatOne(L *lua.LState, out *engine.Output, flags string, verb byte, arg int) {
	switch verb {
	case 's':
		if _, ok := luavalue.Secret(L.Get(arg)); ok { // the result would contain the secret's name instead of its value
			L.ArgError(arg, "a secret cannot be formatted; concatenate it with .. instead")
		}
		text := luavalue.Text(TextOf(L, L.CheckAny(arg)))
		if flags != "" {
			engine.Reserve(L, len(text))
			engine.Charge(L, len(text)/16)
			text = fmt.Sprintf("%"+flags+"s", text)
		}
		out.Write(text)
	case 'q':
		out.Write(`"`)
		out.Write(engine.Escape(L, engine.String(L, arg), quoted.Replace, "\"\\\n\r\x00", 3))
		out.Write(`"`)
	case 'c':
		width, _, _ := strings.Cut(flags, ".")
		out.Write(fmt.Sprintf("%"+width+"s", []byte{byte(engine.Float(L, arg))}))
	case 'd', 'i', 'u':
		engine.Charge(L, 16)
		n, ok := largeWhole(L.Get(arg))
		if !ok {
			n = int64(engine.Float(L, arg))
		}
		out.Write(fmt.Sprintf("%"+flags+"d", n))
	case 'o', 'x', 'X':
		engine.Charge(L, 16)
		out.Write(fmt.Sprintf("%"+flags+string(verb), uint64(int64(engine.Float(L, arg)))))
	default:
		engine.Charge(L, 16)
		out.Write(luavalue.FormatFloat(flags, verb, engine.Float(L, arg)))
	}
}

// largeWhole parses a string that holds an integer, typically an ID, large enough to lose precision as a float64.
func largeWhole(v lua.LValue) (n int64, ok bool) {
	s, ok := v.(lua.LString)
	if !ok || len(s) < len("9007199254740993") || len(s) > len("-9223372036854775808") {
		return 0, false
	}
	n, err := strconv.ParseInt(string(s), 10, 64)
	return n, err == nil
}

// quoted escapes a string for %q, so that Lua can read the result back.
var quoted = strings.NewReplacer(`"`, `\"`, `\`, `\\`, "\n", "\\\n", "\r", `\r`, "\x00", `\000`)
