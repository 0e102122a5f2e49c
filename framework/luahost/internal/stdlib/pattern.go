package stdlib

import (
	"slices"
	"strings"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/luahost/internal/engine"
)

const (
	// maxCaptures is how many captures a pattern may have, as in Lua 5.1.
	maxCaptures = 32
	// maxPatternDepth is how deep a match may recurse, once for each quantifier, as in Lua 5.2. It bounds the Go
	// stack that a pattern can take.
	maxPatternDepth = 200
)

// A piece of a pattern is a byte of a set, as often as its quantifier says, or something that has none.
type piece struct {
	kind       byte // as the pattern writes it: ( and ) of a capture, @ for (), 1 for %1, b, f, $; 0 is a byte of the set
	quantifier byte // * + - or ?, 0 for none
	capture    byte // its number, from 0
	end        byte // of %b; what it begins with is in the set
	set        *set
}

// pattern is a pattern that was read.
type pattern struct {
	pieces   []piece
	anchored bool
	captures int
}

// matcher matches one pattern against one string. Each of its steps is one of the call's, so that no pattern runs
// outside of the meter.
//
// A pattern has no alternatives, hence whoever gets to a piece has passed all captures before it on the same way:
// backtracking need not take them back.
type matcher struct {
	pattern
	L       *lua.LState
	text    string
	steps   int                                   // made and not charged yet
	capture [maxCaptures]struct{ start, end int } // the end is -1 for a position
}

func newMatcher(L *lua.LState, text, pattern string) matcher {
	return matcher{pattern: readPattern(L, pattern), L: L, text: text}
}

// readPattern raises where the text is no pattern.
func readPattern(L *lua.LState, text string) (p pattern) {
	engine.Charge(L, len(text)/8)
	engine.Reserve(L, 16*len(text))
	text, p.anchored = strings.CutPrefix(text, "^")
	p.pieces = make([]piece, 0, min(len(text), 16))
	var open []byte // captures
	for text != "" {
		c := text[0]
		text = text[1:]
		next := piece{set: &only[c]}
		switch {
		case c == '(':
			if p.captures == maxCaptures {
				L.RaiseError("too many captures")
			}
			next = piece{kind: '(', capture: byte(p.captures)}
			if strings.HasPrefix(text, ")") {
				next.kind, text = '@', text[1:]
			} else {
				open = append(open, next.capture)
			}
			p.captures++
		case c == ')':
			if len(open) == 0 {
				L.RaiseError("invalid pattern capture")
			}
			next = piece{kind: ')', capture: open[len(open)-1]}
			open = open[:len(open)-1]
		case c == '$' && text == "":
			next.kind = '$'
		case c == '.':
			next.set = &anyByte
		case c == '[':
			next.set, text = readSet(L, text)
		case c == '%':
			next, text = escape(L, text, p.captures, open)
		}
		if next.kind == 0 && text != "" && strings.IndexByte("*+-?", text[0]) >= 0 {
			next.quantifier, text = text[0], text[1:]
		}
		p.pieces = append(p.pieces, next)
	}
	if len(open) > 0 {
		L.RaiseError("unfinished capture")
	}
	return p
}

// escape reads what stands behind a %, and gives the rest of the pattern. captures have begun before it, and those in
// open have not ended.
func escape(L *lua.LState, text string, captures int, open []byte) (next piece, rest string) {
	if text == "" {
		L.RaiseError("%s", "malformed pattern (ends with '%')")
	}
	c := text[0]
	text = text[1:]
	switch {
	case c == 'b':
		if len(text) < 2 {
			L.RaiseError("%s", "malformed pattern (missing arguments to '%b')")
		}
		return piece{kind: 'b', set: &only[text[0]], end: text[1]}, text[2:]
	case c == 'f':
		if !strings.HasPrefix(text, "[") {
			L.RaiseError("%s", "missing '[' after '%f' in pattern")
		}
		next.kind = 'f'
		next.set, rest = readSet(L, text[1:])
		return next, rest
	case isDigit(c):
		n := int(c) - '1'
		if n < 0 || n >= captures || slices.Contains(open, byte(n)) {
			L.RaiseError("invalid capture index")
		}
		return piece{kind: '1', capture: byte(n)}, text
	}
	return piece{set: classes[c]}, text
}

// next finds the first match that begins at from or later. An anchored pattern matches at from or nowhere.
func (m *matcher) next(from int) (start, end int, ok bool) {
	end = -1
	for start = from; start <= len(m.text); start++ {
		if end = m.match(start, 0, 0); end >= 0 || m.anchored {
			break
		}
	}
	m.settle()
	return start, end, end >= 0
}

// step counts n steps, and charges for them from time to time.
func (m *matcher) step(n int) {
	if m.steps += n; m.steps >= 64 {
		m.settle()
	}
}

//go:noinline // so that step is inlined
func (m *matcher) settle() {
	n := m.steps
	m.steps = 0
	engine.Charge(m.L, n)
}

// match matches the pieces from number i on at index s of the text. It gives where the match ends, -1 if there is none.
func (m *matcher) match(s, i, depth int) int {
	for ; i < len(m.pieces) && s >= 0; i++ {
		m.step(1)
		next := &m.pieces[i]
		switch next.kind {
		case '(':
			m.capture[next.capture].start = s
		case ')':
			m.capture[next.capture].end = s
		case '@':
			m.capture[next.capture].start, m.capture[next.capture].end = s, -1
		case '1':
			s = m.again(s, next.capture)
		case 'b':
			s = m.balanced(s, next)
		case 'f':
			if next.set.has(m.at(s-1)) || !next.set.has(m.at(s)) {
				return -1
			}
		case '$':
			if s < len(m.text) {
				return -1
			}
		default:
			if next.quantifier != 0 {
				return m.repeated(s, i, depth)
			}
			if s == len(m.text) || !next.set.has(m.text[s]) {
				return -1
			}
			s++
		}
	}
	return s
}

// at gives a byte of the text, zero before and behind it.
func (m *matcher) at(s int) byte {
	if s < 0 || s >= len(m.text) {
		return 0
	}
	return m.text[s]
}

// repeated matches piece i as often as it can, or for - as seldom, so that the rest matches as well.
func (m *matcher) repeated(s, i, depth int) int {
	if depth == maxPatternDepth {
		m.L.RaiseError("pattern too complex")
	}
	one, n, minCount, maxCount := m.pieces[i], 0, 0, len(m.text)-s
	switch one.quantifier {
	case '-':
		for {
			m.step(1)
			if end := m.match(s, i+1, depth+1); end >= 0 {
				return end
			}
			if s == len(m.text) || !one.set.has(m.text[s]) {
				return -1
			}
			s++
		}
	case '+':
		minCount = 1
	case '?':
		maxCount = min(maxCount, 1)
	}
	for n < maxCount && one.set.has(m.text[s+n]) {
		n++
	}
	m.step(n / 8)
	for ; n >= minCount; n-- {
		m.step(1)
		if end := m.match(s+n, i+1, depth+1); end >= 0 {
			return end
		}
	}
	return -1
}

// balanced gives where the balanced text at s ends, as %b has it.
func (m *matcher) balanced(s int, b *piece) int {
	if s == len(m.text) || !b.set.has(m.text[s]) {
		return -1
	}
	depth := 1
	for s++; s < len(m.text); s++ {
		m.step(1)
		if m.text[s] == b.end {
			if depth--; depth == 0 {
				return s + 1
			}
		} else if b.set.has(m.text[s]) {
			depth++
		}
	}
	return -1
}

// again matches what a capture took. A position took nothing that could match.
func (m *matcher) again(s int, capture byte) int {
	c := m.capture[capture]
	if c.end < 0 {
		return -1
	}
	m.step((c.end - c.start) / 64)
	if !strings.HasPrefix(m.text[s:], m.text[c.start:c.end]) {
		return -1
	}
	return s + c.end - c.start
}

// set has a bit for each byte that is in it.
type set [4]uint64

func (s *set) has(c byte) bool { return s[c>>6]&(1<<(c&63)) != 0 }
func (s *set) add(c byte)      { s[c>>6] |= 1 << (c & 63) }

var (
	anyByte = set{^uint64(0), ^uint64(0), ^uint64(0), ^uint64(0)}
	only    = func() (t [256]set) { // each with one byte
		for c := range t {
			t[c].add(byte(c))
		}
		return t
	}()
)

// readSet reads the set behind a [, and gives the rest of the pattern.
func readSet(L *lua.LState, pattern string) (*set, string) {
	pattern, negated := strings.CutPrefix(pattern, "^")
	end := 0
	for end == 0 || end < len(pattern) && pattern[end] != ']' { // which may be the first in the set
		if end < len(pattern) && pattern[end] == '%' {
			end++
		}
		end++
	}
	if end >= len(pattern) {
		L.RaiseError("malformed pattern (missing ']')")
	}
	s := new(set)
	for i := 0; i < end; i++ {
		switch {
		case pattern[i] == '%':
			i++
			for part, bits := range classes[pattern[i]] {
				s[part] |= bits
			}
		case i+2 < end && pattern[i+1] == '-':
			for c := int(pattern[i]); c <= int(pattern[i+2]); c++ {
				s.add(byte(c))
			}
			i += 2
		default:
			s.add(pattern[i])
		}
	}
	for part := range s {
		if negated {
			s[part] = ^s[part]
		}
	}
	return s, pattern[end+1:]
}

func isDigit(c byte) bool { return c >= '0' && c <= '9' }

// classes has the bytes of classes such as %a, those of C's ASCII; a capital is the complement. What names no class
// stands for itself.
var classes = func() (all [256]*set) {
	for c := range all {
		all[c] = &only[c]
	}
	for _, name := range "acdlpsuwxz" {
		all[name], all[name-'a'+'A'] = new(set), new(set)
	}
	for i := range 256 {
		c := byte(i)
		lower, upper, digit := c >= 'a' && c <= 'z', c >= 'A' && c <= 'Z', isDigit(c)
		word := lower || upper || digit
		for name, in := range map[byte]bool{
			'a': lower || upper, 'c': c < ' ' || c == 0x7f, 'd': digit, 'l': lower, 'p': c > ' ' && c < 0x7f && !word,
			's': c == ' ' || c >= '\t' && c <= '\r', 'u': upper, 'w': word, 'x': digit || c|0x20 >= 'a' && c|0x20 <= 'f', 'z': c == 0,
		} {
			if !in {
				name -= 'a' - 'A'
			}
			all[name].add(c)
		}
	}
	return all
}()
