// Package release implements "station deploy", "station rollback", "station pull" and "station deployments".
//
// The station plans, checks and applies a release (see package deploy). This package reads the project, shows the plan, uploads static
// files and monitors migrations. It treats the station's responses as untrusted: it escapes the text that it prints and validates the paths
// that it writes to.
package release

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"github.com/dbbasic/station/cmd/station/internal/cli"
	"github.com/dbbasic/station/framework/api/apitypes"
)

// Station sends requests to a station's API and decodes each JSON response into result. Its errors carry exit codes.
type Station interface {
	Get(path string, result any) error
	Post(path string, body, result any) error
	PostTar(path string, archive io.Reader, result any) error
}

// Runner holds what one run of a command needs to communicate with the station and with the user.
type Runner struct {
	Station Station
	Address string // the station's address, for messages
	Flags   string // the flags that select this station in a suggested command, each after a space
	Project Project

	Out io.Writer
	Err io.Writer // receives progress bars

	// Confirm asks the user a question. It returns cli.ErrDeclined if the answer is no, or another error if it cannot prompt the user.
	Confirm func(question string) error
	// WithFlags adds Flags to the commands that a message suggests.
	WithFlags func(message string) string
}

// printf prints a line, escaping any control characters in it.
func (s *Runner) printf(format string, args ...any) {
	fmt.Fprintln(s.Out, cli.Visible(fmt.Sprintf(format, args...), "\n"))
}

// PrintReverse prints the commands that reverse an operation, if there are any.
func (s *Runner) PrintReverse(commands ...string) {
	if len(commands) > 0 {
		s.printf("To reverse this, run:")
	}
	for _, command := range commands {
		s.printf("  %s%s", command, s.Flags)
	}
}

// row is a line of a plan: an action, the file that it applies to, and optional notes.
type row struct {
	action string
	path   string
	notes  []string
}

// Actions besides those of apitypes.DeployChange.
const (
	actionUpload = "upload"
	actionDelete = "delete"
	actionRevert = "revert"
	actionKeep   = "keep"
)

var actionColors = map[string]string{
	apitypes.DeployCreate: cli.Green,
	apitypes.DeployUpdate: cli.Yellow,
	apitypes.DeployRelink: cli.Cyan,
	apitypes.DeployPrune:  cli.Red,
	actionUpload:          cli.Green,
	actionRevert:          cli.Green,
	actionDelete:          cli.Red,
}

// printRows prints rows as an indented table with a blank line before and after it.
func (s *Runner) printRows(rows []row) {
	if len(rows) == 0 {
		return
	}
	var table strings.Builder
	w := tabwriter.NewWriter(&table, 0, 0, 2, ' ', 0)
	width := len(actionUpload)
	for _, r := range rows {
		width = max(width, len(r.action))
		fmt.Fprintf(w, "%s\t%s\n", cli.Visible(r.path, ""), cli.Visible(strings.Join(r.notes, "; "), ""))
	}
	_ = w.Flush() // a strings.Builder never fails
	paint := cli.Painting(s.Out)
	lines := strings.Split(table.String(), "\n")
	fmt.Fprintln(s.Out)
	for i, r := range rows {
		action := fmt.Sprintf("%-*s", width, cli.Visible(r.action, ""))
		fmt.Fprintf(s.Out, "  %s  %s\n", paint.In(actionColors[r.action], action), strings.TrimRight(lines[i], " "))
	}
	fmt.Fprintln(s.Out)
}
