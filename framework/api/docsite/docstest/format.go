package docstest

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"
)

// Count formats a number with thousands separators, as in "10,000".
func Count[N int | int64](n N) string {
	s := strconv.FormatInt(int64(n), 10)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// Size formats a byte count in the largest unit that yields a whole number, as in "512 bytes" or "64 KiB".
func Size[N int | int64](n N) string {
	units := []string{"bytes", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"}
	for n > 0 && n%1024 == 0 {
		n, units = n/1024, units[1:]
	}
	return Count(n) + " " + units[0]
}

// Duration formats a duration, as in "250 ms", "5 s" or "2 min".
func Duration(d time.Duration) string {
	switch {
	case d < time.Second:
		return fmt.Sprintf("%d ms", d.Milliseconds())
	case d%time.Minute == 0:
		return fmt.Sprintf("%g min", d.Minutes())
	}
	return fmt.Sprintf("%g s", d.Seconds())
}

// Limit is a row of a table in docs/reference/limits.md: the limit's name, its value, and what happens when it is exceeded.
// Write an error as "`code` (status)", so that it is checked against the error codes in the source.
type Limit [3]string

// Limits checks a table in docs/reference/limits.md.
func Limits(t testing.TB, section string, limits []Limit) {
	t.Helper()
	rows := [][]string{{"Limit", "Value", "When exceeded"}}
	for _, l := range limits {
		rows = append(rows, l[:])
	}
	Section(t, "docs/reference/limits.md", section, Table(rows...))
}

// literal matches the parts of plain text that should be formatted as code.
var literal = regexp.MustCompile(strings.Join([]string{
	`"station [^"]*"`,          // a quoted command
	`\w+ = "\w+"`,              // a setting with its value
	`\["[^]]*"\]`,              // a list of strings
	`\B--?[a-z][a-z-]*`,        // a flag
	`\b[a-z]+://[^\s"]*[\w/]`,  // a URL
	`\blimits\.\w+`,            // a setting in the limits block
	`\$?\b[A-Za-z]+(_[\w*]+)+`, // an identifier with an underscore
}, "|"))

var escaper = strings.NewReplacer(`\`, `\\`, "`", "\\`", "*", `\*`, "_", `\_`, "<", `\<`, "[", `\[`)

// Inline converts plain text, such as a help message, to one line of Markdown.
func Inline(text string) string {
	text = strings.Join(strings.Fields(text), " ")
	var b strings.Builder
	done := 0
	for _, at := range literal.FindAllStringIndex(text, -1) {
		b.WriteString(escaper.Replace(text[done:at[0]]))
		code := text[at[0]:at[1]]
		if code[0] == '"' {
			code = strings.Trim(code, `"`)
		}
		b.WriteString("`" + code + "`")
		done = at[1]
	}
	return b.String() + escaper.Replace(text[done:])
}

var (
	word        = regexp.MustCompile("(`[^`]*`|\\S)+")
	blockMarker = regexp.MustCompile(`^(\d+[.)]|[-+=#]+|>.*)$`) // starts a list, heading or quote at the beginning of a line
)

// Wrap breaks a line of Markdown into lines of about 120 columns. It does not break code spans.
func Wrap(markdown string) string {
	var lines []string
	for _, w := range word.FindAllString(markdown, -1) {
		last := len(lines) - 1
		if last >= 0 && (len(lines[last])+len(w) < 116 || blockMarker.MatchString(w)) {
			lines[last] += " " + w
		} else {
			lines = append(lines, w)
		}
	}
	return strings.Join(lines, "\n")
}
