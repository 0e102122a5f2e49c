package textutil

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// HasControl reports whether s contains a control character or invalid UTF-8.
func HasControl(s string) bool {
	return strings.ContainsFunc(s, unicode.IsControl) || !utf8.ValidString(s)
}

// IsASCII reports whether s contains only ASCII characters.
func IsASCII(s string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool { return r > unicode.MaxASCII })
}
