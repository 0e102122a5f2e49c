package config

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/agext/levenshtein"
	"github.com/hashicorp/hcl/v2"
)

// Problem is one thing that is wrong.
type Problem struct {
	At           string // the file, or the variable or flag
	Line, Column int    // in a file; 0 where it is about all of it
	Text         string // a sentence
	Usage        bool   // it is in how the program was called
}

// String gives the problem on one line, FILE:LINE,COLUMN: text.
func (p Problem) String() string {
	if p.Line == 0 {
		return p.At + ": " + p.Text
	}
	return fmt.Sprintf("%s:%d,%d: %s", p.At, p.Line, p.Column, p.Text)
}

// Error is all that is wrong, in the order of the file.
type Error []Problem

// Error gives a line for each problem.
func (e Error) Error() string {
	lines := make([]string, len(e))
	for i, p := range e {
		lines[i] = p.String()
	}
	return strings.Join(lines, "\n")
}

// Usage reports whether nothing is wrong but how the program was called.
func (e Error) Usage() bool {
	return !slices.ContainsFunc(e, func(p Problem) bool { return !p.Usage })
}

func (l *loader) sorted() Error {
	slices.SortStableFunc(l.problems, func(a, b Problem) int {
		return cmp.Or(cmp.Compare(a.Line, b.Line), cmp.Compare(a.Column, b.Column))
	})
	return l.problems
}

// wrong notes a problem at a place in the file.
func (l *loader) wrong(at hcl.Range, format string, args ...any) {
	l.problems = append(l.problems, Problem{At: cmp.Or(l.src.File, "configuration"), Line: at.Start.Line, Column: at.Start.Column, Text: oneLine(format, args...)})
}

// fault notes that a value is not one that its setting can have.
func (l *loader) fault(s Setting, format string, args ...any) {
	if s.From == File {
		l.wrong(s.value, format, args...)
		return
	}
	l.problems = append(l.problems, Problem{At: s.At, Text: oneLine(format, args...), Usage: true})
}

func oneLine(format string, args ...any) string {
	return strings.Join(strings.Fields(fmt.Sprintf(format, args...)), " ")
}

// meant gives " Did you mean …?" where one of the names is close to what was
// written, else nothing.
func meant(written string, names []string) string {
	best, least := "", min(3, len(written))
	if len(written) <= 64 { // no name is longer
		for _, name := range names {
			if d := levenshtein.Distance(written, name, nil); d < least {
				best, least = name, d
			}
		}
	}
	if best == "" {
		return ""
	}
	return fmt.Sprintf(" Did you mean %q?", best)
}

// cut keeps what a file holds from filling a message.
func cut(s string) string {
	if len(s) > 64 {
		return strings.ToValidUTF8(s[:64], "") + "…"
	}
	return s
}

// listed writes names as people do: "a, b and c".
func listed(names []string) string {
	if len(names) < 2 {
		return strings.Join(names, "")
	}
	end := len(names) - 1
	return strings.Join(names[:end], ", ") + " and " + names[end]
}
