package cli

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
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

// Output formats for the -o flag.
const (
	Table = "table"
	JSON  = "json" // the station's response
	TSV   = "tsv"  // escaped as in package text
	CSV   = "csv"  // only for commands that call AllowCSV
)

// Formats lists the output formats that all list commands support.
var Formats = []string{Table, JSON, TSV}

// OutputFlag adds -o to the flags of a command that prints a list.
func OutputFlag(f *pflag.FlagSet) {
	f.StringP("output", "o", Table, "output `format`: table, json or tsv")
}

// AllowCSV adds CSV to the formats that a command's -o flag accepts. The command must print that format itself.
func AllowCSV(cmd *cobra.Command) {
	f := cmd.Flag("output")
	f.Usage = "output `format`: table, json, tsv or csv"
	f.Annotations = map[string][]string{moreFormats: {CSV}}
}

// moreFormats is the flag annotation that lists a command's additional output formats.
const moreFormats = "formats"

// checkFormat returns an error if the command has an -o flag with an unsupported value.
func checkFormat(cmd *cobra.Command) error {
	format := Text(cmd, "output")
	if format == "" {
		return nil
	}
	all := slices.Concat(Formats, cmd.Flag("output").Annotations[moreFormats])
	if slices.Contains(all, format) {
		return nil
	}
	last := len(all) - 1
	return fmt.Errorf("--output must be %s or %s, not %q", strings.Join(all[:last], ", "), all[last], format)
}

// Rows prints a list as a table or, with -o tsv, as tab-separated values.
type Rows struct {
	to  io.Writer
	tsv bool
	tab *tabwriter.Writer
}

// NewRows starts a list with the given column headings.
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

// Add prints a row. It escapes the cells, so that their contents cannot break the layout.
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

// IsTerminal reports whether w is a terminal.
func IsTerminal(w any) bool {
	if l, ok := w.(*ServiceLog); ok {
		w = l.to
	}
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// Visible escapes invalid UTF-8, control characters and bidirectional formatting characters in s, except those in keep.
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

// PrintText prints untrusted text. On a terminal it escapes control characters and adds a missing final newline;
// otherwise it copies the text unchanged.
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

// PrintLines is like PrintText on a terminal, but prints each line as soon as it arrives.
func PrintLines(w io.Writer, r io.Reader) error {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, math.MaxInt)
	for lines.Scan() {
		if _, err := fmt.Fprintln(w, Visible(lines.Text(), "\t")); err != nil {
			return err
		}
	}
	return lines.Err()
}

// PrintJSON prints JSON. It indents the JSON on a terminal, and copies it unchanged otherwise.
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

// Paint colors text. If the Paint value is false, the text is left unchanged.
type Paint bool

// Painting returns the Paint for w. Color is enabled on a terminal, unless NO_COLOR is set or TERM is "dumb".
func Painting(w io.Writer) Paint {
	return Paint(IsTerminal(w) && os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb")
}

// ANSI color codes.
const (
	Red    = "31"
	Green  = "32"
	Yellow = "33"
	Cyan   = "36"
	Gray   = "90"
)

// In returns s in the given color, or unchanged if color is disabled.
func (p Paint) In(color, s string) string {
	if !p || color == "" {
		return s
	}
	return "\x1b[" + color + "m" + s + "\x1b[0m"
}
