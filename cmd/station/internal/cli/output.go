package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"text/tabwriter"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/term"

	"github.com/dbbasic/station/sdk/storage/text"
)

// The formats of a list: the flag -o.
const (
	Table = "table"
	JSON  = "json" // what the station answers
	TSV   = "tsv"  // with the escapes of package text
)

// Formats are all of them.
var Formats = []string{Table, JSON, TSV}

// OutputFlag adds -o to the flags of a command that prints a list.
func OutputFlag(f *pflag.FlagSet) {
	f.StringP("output", "o", Table, "`format` of the list: table, json or tsv")
}

// Rows prints a list as a table or, where -o says so, as tab-separated values.
type Rows struct {
	to  io.Writer
	tsv bool
	tab *tabwriter.Writer
}

// NewRows begins a list with its head.
func NewRows(cmd *cobra.Command, head ...string) *Rows {
	w := cmd.OutOrStdout()
	r := &Rows{to: w, tsv: Text(cmd, "output") == TSV, tab: tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)}
	if !r.tsv {
		for i := range head {
			head[i] = strings.ToUpper(strings.ReplaceAll(head[i], "_", " "))
		}
	}
	r.Add(head...)
	return r
}

// Add prints a row. What its cells hold stays in them.
func (r *Rows) Add(cells ...string) {
	for i, c := range cells {
		if r.tsv {
			c = string(text.Append(nil, c))
		}
		if !r.tsv || IsTerminal(r.to) {
			c = Visible(c, "")
		}
		cells[i] = c
	}
	line := strings.Join(cells, "\t")
	if r.tsv {
		fmt.Fprintln(r.to, line)
		return
	}
	fmt.Fprintln(r.tab, line)
}

// Flush prints the buffered rows.
func (r *Rows) Flush() error { return r.tab.Flush() }

// IsTerminal reports whether people read what is written to w.
func IsTerminal(w any) bool {
	if l, ok := w.(*ServiceLog); ok {
		w = l.to
	}
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// Visible writes out the characters that would control a terminal, or change the order in which
// text is read, but those in keep. Bytes that are no UTF-8 are written out too.
func Visible(s, keep string) string {
	var b strings.Builder
	for len(s) > 0 {
		r, n := utf8.DecodeRuneInString(s)
		switch {
		case r == utf8.RuneError && n == 1:
			fmt.Fprintf(&b, `\x%02x`, s[0])
		case (unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r)) && !strings.ContainsRune(keep, r):
			b.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		default:
			b.WriteString(s[:n])
		}
		s = s[n:]
	}
	return b.String()
}

// PrintText prints a text that others wrote: to a terminal so that it controls nothing there and
// ends its line, else as it is.
func PrintText(w io.Writer, r io.Reader) error {
	if !IsTerminal(w) {
		_, err := io.Copy(w, r)
		return err
	}
	all, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	shown := Visible(string(all), "\t\n")
	if !strings.HasSuffix(shown, "\n") && shown != "" {
		shown += "\n"
	}
	_, err = io.WriteString(w, shown)
	return err
}

// PrintJSON prints JSON: indented to a terminal, else as it is.
func PrintJSON(w io.Writer, r io.Reader) error {
	if !IsTerminal(w) {
		_, err := io.Copy(w, r)
		return err
	}
	all, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	var b bytes.Buffer
	if json.Indent(&b, all, "", "  ") == nil {
		all = b.Bytes()
	}
	return PrintText(w, bytes.NewReader(all))
}

// Paint colours text where people read it and have not set NO_COLOR.
type Paint bool

// Painting gives the Paint for what is written to w.
func Painting(w io.Writer) Paint {
	return Paint(IsTerminal(w) && os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb")
}

// Colours, as terminals number them.
const (
	Red    = "31"
	Green  = "32"
	Yellow = "33"
	Cyan   = "36"
	Grey   = "90"
)

// In gives a text in a colour.
func (p Paint) In(colour, s string) string {
	if !p || colour == "" {
		return s
	}
	return "\x1b[" + colour + "m" + s + "\x1b[0m"
}
