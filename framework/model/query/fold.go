package query

import (
	"slices"
	"sync"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/collate"
	"golang.org/x/text/language"
	"golang.org/x/text/unicode/norm"
)

// replacements lists the characters that users expect to match an ASCII spelling, but that Unicode does not decompose.
var replacements = map[rune]string{
	'ß': "ss", 'æ': "ae", 'œ': "oe", 'ø': "o", 'ł': "l", 'đ': "d", 'ð': "d", 'ħ': "h", 'þ': "th",
	'‘': "'", '’': "'", '“': `"`, '”': `"`, '‐': "-", '–': "-",
}

// ignored contains the accents of Latin, Greek and Cyrillic letters, the optional vowel marks of Hebrew and Arabic, and the invisible
// characters that pasted text often contains. Other combining marks are significant: in Hindi, for example, they are the vowels.
var ignored = &unicode.RangeTable{LatinOffset: 1, R16: []unicode.Range16{
	{Lo: 0x00ad, Hi: 0x00ad, Stride: 1},
	{Lo: 0x0300, Hi: 0x036f, Stride: 1},
	{Lo: 0x0591, Hi: 0x05bd, Stride: 1},
	{Lo: 0x05c1, Hi: 0x05c2, Stride: 1},
	{Lo: 0x064b, Hi: 0x065f, Stride: 1},
	{Lo: 0x200b, Hi: 0x200f, Stride: 1},
	{Lo: 0x202a, Hi: 0x202e, Stride: 1},
	{Lo: 0x2060, Hi: 0x2069, Stride: 1},
	{Lo: 0xfe00, Hi: 0xfe0f, Stride: 1},
	{Lo: 0xfeff, Hi: 0xfeff, Stride: 1},
}, R32: []unicode.Range32{
	{Lo: 0x1d165, Hi: 0x1d172, Stride: 1}, // the stems of musical notes, which NFC would split off
}}

// appendFolded appends s in lowercase and without accents, replacing ligatures and width variants with their ordinary forms. The result is
// composed (NFC) so that a search cannot match part of a Japanese or Korean character.
//
// The result is at most twice as long as s, so that a column of folded text always fits in the cache. To stay within this bound,
// appendFolded does not expand characters that stand for a whole phrase, such as U+FDFA.
func appendFolded(b []byte, s string) []byte {
	start := len(b)
	for i, r := range s {
		var parts []byte
		if r >= utf8.RuneSelf {
			parts = norm.NFKD.PropertiesString(s[i:]).Decomposition()
		}
		if parts == nil {
			b = appendFoldedRune(b, r)
			continue
		}
		before := len(b)
		for _, part := range string(parts) {
			b = appendFoldedRune(b, part)
		}
		if len(b)-before > 2*utf8.RuneLen(r) {
			b = utf8.AppendRune(b[:before], r)
		}
	}
	if norm.NFC.QuickSpan(b[start:]) == len(b)-start {
		return b
	}
	return append(b[:start], norm.NFC.Bytes(b[start:])...)
}

// appendFoldedRune is like appendFolded, but for a character that has no decomposition.
func appendFoldedRune(b []byte, r rune) []byte {
	switch {
	case 'A' <= r && r <= 'Z':
		return append(b, byte(r-'A'+'a'))
	case r < utf8.RuneSelf:
		return append(b, byte(r))
	case unicode.Is(ignored, r):
		return b
	}
	r = unicode.ToLower(unicode.ToUpper(r)) // also unifies letters with two lowercase forms, such as σ and ς
	if plain, ok := replacements[r]; ok {
		return append(b, plain...)
	}
	return utf8.AppendRune(b, r)
}

// appendSortKey appends s in a form whose byte order is alphabetical. The result is as long as that of appendFolded.
func appendSortKey(b []byte, s string) []byte {
	i := len(b)
	b = appendFolded(b, s)
	for i < len(b) {
		r, size := utf8.DecodeRune(b[i:])
		if size == 2 {
			utf8.EncodeRune(b[i:], alphabetical()[r])
		}
		i += size
	}
	return b
}

// alphabetical returns a permutation that puts the characters with a two-byte encoding in the order of Unicode's default collation. They
// include the Cyrillic and Arabic alphabets, whose code points are not in alphabetical order.
var alphabetical = sync.OnceValue(func() []rune {
	const first, end = utf8.RuneSelf, 0x800
	var sorted []rune
	for r := rune(first); r < end; r++ {
		sorted = append(sorted, r)
	}
	collator := collate.New(language.Und)
	slices.SortStableFunc(sorted, func(a, b rune) int { return collator.CompareString(string(a), string(b)) })
	table := make([]rune, end)
	for rank, r := range sorted {
		table[r] = first + rune(rank)
	}
	return table
})
