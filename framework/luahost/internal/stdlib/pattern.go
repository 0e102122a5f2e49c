package stdlib

import (
	"slices"
	"strings"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/luahost/internal/engine"
)

const (
	// maxCaptures is the maximum number of captures in a pattern, as in Lua 5.1.
	maxCaptures = 32
	// maxPatternDepth limits the recursion depth of a match, as in Lua 5.2, and thus the matcher's Go stack usage. Each
	// quantifier adds one level.
	maxPatternDepth = 200
)

// A piece is one item of a pattern: a byte set with an optional quantifier, or a special item such as a capture.
type piece struct {
	kind       byte // '(' or ')' for a capture, '@' for (), '1' for %1, 'b', 'f', '$', or 0 for a byte set
	quantifier byte // * + - or ?, 0 for none
	capture    byte // zero-based capture index
	end        byte // closing byte of %b; the opening byte is in set
	set        *set
}

// pattern is a parsed pattern.
type pattern struct {
	pieces   []piece
	anchored bool
	captures int
}

// matcher matches one pattern against one string. Matching steps are charged to the call, so no pattern can evade the
// limits.
//
// Patterns have no alternation, so every path to a piece passes through all earlier captures. Backtracking therefore
// does not need to undo captures.
type matcher struct {
	pattern
	L       *lua.LState
	text    string
	steps   int                                   // steps not charged yet
	capture [maxCaptures]struct{ start, end int } // end is -1 for a position capture
}

func newMatcher(L *lua.LState, text, pattern string) matcher {
	return matcher{pattern: readPattern(L, pattern), L: L, text: text}
}

// readPattern parses a pattern. It raises an error if the pattern is malformed.
func readPattern(L *lua.LState, text string) (p pattern) {
	engine.Charge(L, len(text)/8)
	engine.Reserve(L, 16*len(text))
	text, p.anchored = strings.CutPrefix(text, "^")
	p.pieces = make([]piece, 0, min(len(text), 16))
	var open []byte // indexes of unclosed captures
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

// escape parses the item after a % and returns that item and the rest of the pattern. captures is the number of captures
// started so far, and open lists the captures that have not been closed yet.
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

// next finds the first match that starts at or after the given offset. An anchored pattern matches only at that offset.
func (m *matcher) next(from int) (start, end int, ok bool) {
	end = -1
	for start = from; start <= len(m.text); start++ {
		if end = m.match(start, 0, 0); end >= 0 || m.anchored {
			break
		}
	}
	m.chargeSteps()
	return start, end, end >= 0
}

// step counts n steps and charges for them in batches.
func (m *matcher) step(n int) {
	m.steps += n
	if m.steps >= 64 {
		m.chargeSteps()
	}
}

//go:noinline // so that step is inlined
func (m *matcher) chargeSteps() {
	n := m.steps
	m.steps = 0
	engine.Charge(m.L, n)
}

// match matches the pieces from index i on, starting at offset s of the text. It returns the end of the match, or -1.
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

// at returns the byte at offset s, or 0 if s is outside the text.
func (m *matcher) at(s int) byte {
	if s < 0 || s >= len(m.text) {
		return 0
	}
	return m.text[s]
}

// repeated matches piece i and the rest of the pattern. It repeats the piece greedily, or lazily for the - quantifier.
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

// balanced implements %b. It returns the end of the balanced text that starts at s, or -1.
func (m *matcher) balanced(s int, b *piece) int {
	if s == len(m.text) || !b.set.has(m.text[s]) {
		return -1
	}
	depth := 1
	for s++; s < len(m.text); s++ {
		m.step(1)
		if m.text[s] == b.end {
			depth--
			if depth == 0 {
				return s + 1
			}
		} else if b.set.has(m.text[s]) {
			depth++
		}
	}
	return -1
}

// again matches a backreference. A backreference to a position capture never matches.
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

// set is a bitmap of byte values.
type set [4]uint64

func (s *set) has(c byte) bool { return s[c>>6]&(1<<(c&63)) != 0 }
func (s *set) add(c byte)      { s[c>>6] |= 1 << (c & 63) }

var (
	anyByte = set{^uint64(0), ^uint64(0), ^uint64(0), ^uint64(0)}
	only    = func() (t [256]set) { // only[c] contains just c
		for c := range t {
			t[c].add(byte(c))
		}
		return t
	}()
)

// readSet parses the set that follows a "[", and returns the set and the rest of the pattern.
func readSet(L *lua.LState, pattern string) (*set, string) {
	pattern, negated := strings.CutPrefix(pattern, "^")
	end := 0
	for end == 0 || end < len(pattern) && pattern[end] != ']' { // a leading ] is a member of the set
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

// classes maps the letter of a character class, such as the "a" in %a, to the bytes in that class, using C's ASCII definitions.
// An uppercase letter maps to the complement of the class. Any other byte matches itself.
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
