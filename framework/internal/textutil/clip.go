// Package textutil formats and shortens text for messages and logs.
package textutil

import (
	"strings"
	"unicode/utf8"
)

// Clip shortens s to at most n bytes of valid UTF-8. A shortened string ends with an ellipsis.
func Clip(s string, n int) string {
	if len(s) > n+utf8.UTFMax {
		s = s[:n+utf8.UTFMax] // the rest is cut anyway
	}
	s = strings.ToValidUTF8(s, "\uFFFD")
	if len(s) <= n {
		return s
	}
	n -= len("…")
	for n > 0 && !utf8.RuneStart(s[n]) {
		n--
	}
	return s[:n] + "…"
}
