package query

import (
	"unicode"
	"unicode/utf8"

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
}}

// appendFolded appends s in lowercase and without accents, in Unicode normalization form KC. In decomposed form, a search would
// match part of a Japanese or Korean character, and Korean text would be up to three times as long.
func appendFolded(b []byte, s string) []byte {
	start := len(b)
	for _, r := range norm.NFKD.String(s) {
		switch {
		case 'A' <= r && r <= 'Z':
			b = append(b, byte(r-'A'+'a'))
		case r < utf8.RuneSelf:
			b = append(b, byte(r))
		case !unicode.Is(ignored, r):
			r = unicode.ToLower(unicode.ToUpper(r)) // also unifies letters with two lowercase forms, such as σ and ς
			if plain, ok := replacements[r]; ok {
				b = append(b, plain...)
			} else {
				b = utf8.AppendRune(b, r)
			}
		}
	}
	if norm.NFC.QuickSpan(b[start:]) == len(b)-start {
		return b
	}
	return append(b[:start], norm.NFC.Bytes(b[start:])...)
}
