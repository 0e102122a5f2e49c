package cli

import (
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"
)

// FuzzVisible checks that no control character reaches a terminal and that all other text is left unchanged.
func FuzzVisible(f *testing.F) {
	for _, seed := range []string{"José \ufffd", "\x1b]52;c;eA==\a", "\u009b2J", "\x9b2J", "a\rb\x7f", "\u202egpj.exe"} {
		f.Add(seed)
	}
	isSafe := func(s string) bool {
		return utf8.ValidString(s) && !strings.ContainsFunc(s, func(r rune) bool { return unicode.In(r, unicode.Cc, unicode.Bidi_Control) })
	}
	f.Fuzz(func(t *testing.T, text string) {
		if got := Visible(text, ""); !isSafe(got) || isSafe(text) && got != text {
			t.Errorf("%q is shown as %q", text, got)
		}
	})
}
