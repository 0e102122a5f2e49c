package stdlib

import (
	"strings"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/luahost/internal/engine"
	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
)

// searched returns the arguments of string.find and string.match: the text, the pattern and the zero-based start offset. If the
// offset is past the end of the text, nothing matches.
func searched(L *lua.LState) (s, pattern string, from int) {
	s, pattern = engine.String(L, 1), engine.String(L, 2)
	return s, pattern, max(fromEnd(engine.OptInt(L, 3, 1), len(s)), 1) - 1
}

func stringFind(L *lua.LState) int {
	s, pattern, from := searched(L)
	if L.ToBool(4) || !strings.ContainsAny(pattern, "^$*+?.()[%-") {
		start := indexFrom(L, s, pattern, from)
		if start < 0 {
			return engine.Return(L, lua.LNil)
		}
		return engine.Return(L, lua.LNumber(start+1), lua.LNumber(start+len(pattern)))
	}
	m := newMatcher(L, s, pattern)
	start, end, ok := m.next(from)
	if !ok {
		return engine.Return(L, lua.LNil)
	}
	n := engine.Return(L, lua.LNumber(start+1), lua.LNumber(end))
	if m.captures > 0 {
		n += m.push(start, end)
	}
	return n
}

// indexFrom returns the index of the first occurrence of sub in s[from:], relative to the start of s, or -1 if there is none.
// It searches in chunks, so that the call's limits are checked during a long search.
func indexFrom(L *lua.LState, s, sub string, from int) int {
	engine.Charge(L, len(sub)/16)
	piece := max(64<<10, len(sub))
	for ; from+len(sub) <= len(s); from += piece {
		part := s[from:min(len(s), from+piece+len(sub)-1)]
		engine.Charge(L, len(part)/16)
		if i := strings.Index(part, sub); i >= 0 {
			return from + i
		}
	}
	return -1
}

func stringMatch(L *lua.LState) int {
	s, pattern, from := searched(L)
	m := newMatcher(L, s, pattern)
	start, end, ok := m.next(from)
	if !ok {
		return engine.Return(L, lua.LNil)
	}
	return m.push(start, end)
}

// stringGmatch returns an iterator that finds matches lazily. The text and pattern are stored as the iterator's upvalues, so
// that memory accounting finds them. The iterator's only other state is an offset.
func stringGmatch(L *lua.LState) int {
	s, pattern := engine.String(L, 1), engine.String(L, 2)
	short := readPattern(L, pattern)
	if len(pattern) > 32 { // parse long patterns each time: memory accounting cannot see the parsed form
		short.pieces = nil
	}
	engine.Reserve(L, 512) // the iterator
	from := 0
	return engine.Return(L, L.NewClosure(func(L *lua.LState) int {
		engine.ModifySelf(L)
		m := matcher{pattern: short, L: L, text: s}
		if m.pieces == nil {
			m = newMatcher(L, s, pattern)
		}
		start, end, ok := m.next(from)
		from = max(end, start+1)
		if !ok || m.anchored {
			from = len(s) + 1
		}
		if !ok {
			return 0
		}
		return m.push(start, end)
	}, lua.LString(s), lua.LString(pattern)))
}

// push pushes the captures of a match.
func (m *matcher) push(start, end int) int {
	n := max(m.captures, 1)
	for i := range n {
		m.L.Push(m.captured(i, start, end))
	}
	return n
}

// captured returns capture i, a substring or a position. If the pattern has no captures, capture 0 is the whole match.
func (m *matcher) captured(i, start, end int) lua.LValue {
	if i < m.captures {
		c := m.capture[i]
		if c.end < 0 {
			return lua.LNumber(c.start + 1)
		}
		start, end = c.start, c.end
	}
	return part(m.L, m.text, start, end)
}

// stringGsub implements string.gsub. It copies unchanged text only once.
func stringGsub(L *lua.LState) int {
	s, pattern, by := engine.String(L, 1), engine.String(L, 2), L.Get(3)
	switch by.(type) {
	case *lua.LTable, *lua.LFunction:
	case lua.LString, lua.LNumber:
		by = lua.LString(luavalue.Text(by))
	default:
		L.ArgError(3, "string, number, table or function expected, got "+by.Type().String())
	}
	maxCount := engine.OptInt(L, 4, len(s)+1)
	m := newMatcher(L, s, pattern)
	out := engine.Output{L: L}
	count, copied := 0, 0
	for from := 0; count < maxCount; count++ {
		start, end, ok := m.next(from)
		if !ok {
			break
		}
		v := m.replacement(by, start, end)
		if lua.LVCanConvToString(v) {
			out.Write(s[copied:start])
			out.Write(luavalue.Text(v))
			copied = end
		} else if lua.LVAsBool(v) {
			L.RaiseError("invalid replacement value (a %s)", v.Type())
		}
		from = max(end, start+1)
		if m.anchored {
			from = len(s) + 1
		}
	}
	if copied == 0 && out.Len() == 0 { // nothing was replaced
		return engine.Return(L, lua.LString(s), lua.LNumber(count))
	}
	out.Write(s[copied:])
	return engine.Return(L, out.Value(), lua.LNumber(count))
}

// replacement returns the replacement for a match. The by parameter is the third argument of gsub: a string, table or
// function. If the table or function yields nil or false, the match is left unchanged.
func (m *matcher) replacement(by lua.LValue, start, end int) lua.LValue {
	switch by := by.(type) {
	case lua.LString:
		m.step(1 + len(by)/64)
		if strings.Contains(string(by), "%") {
			return m.expand(string(by), start, end)
		}
		return by
	case *lua.LTable:
		return m.L.GetTable(by, m.captured(0, start, end))
	}
	m.L.Push(by)
	m.L.Call(m.push(start, end), 1)
	v := m.L.Get(-1)
	m.L.Pop(1)
	return v
}

// expand expands a replacement string: %0 is the match, %1 to %9 are captures, %% is a percent sign, and any other % is
// literal.
func (m *matcher) expand(template string, start, end int) lua.LValue {
	out := engine.Output{L: m.L}
	for {
		text, after, found := strings.Cut(template, "%")
		m.step(1 + len(text)/64)
		out.Write(text)
		if !found {
			return out.Value()
		}
		if after == "" || !isDigit(after[0]) {
			out.Write("%")
			template = strings.TrimPrefix(after, "%")
			continue
		}
		i := int(after[0]) - '1'
		switch {
		case i < 0:
			out.Write(m.text[start:end])
		case i >= max(m.captures, 1):
			m.L.RaiseError("invalid capture index %%%d in the replacement", i+1)
		default:
			out.Write(luavalue.Text(m.captured(i, start, end)))
		}
		template = after[1:]
	}
}
