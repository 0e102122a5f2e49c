// Package cli provides the code that all commands share: argument handling, exit codes and output formatting.
package cli

import (
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// The program's exit codes.
const (
	OK          = 0
	Failed      = 1
	Misused     = 2
	Unreachable = 3 // the station did not respond
	NotFound    = 4 // the station has no such resource
	Refused     = 5 // the object returned an error, its script failed or does not load, or the cluster rejected the station
	Denied      = 6 // the token is missing, invalid or too narrow
)

// ErrDeclined means that the user answered no to a confirmation prompt.
var ErrDeclined = errors.New("nothing was changed")

// Error is an error with an exit code.
type Error struct {
	error
	Code   int
	Detail string // optional lines printed below the message on a terminal
}

// Unwrap returns the underlying error.
func (e Error) Unwrap() error { return e.error }

// Usage returns an error with the exit code Misused.
func Usage(format string, args ...any) error { return Exit(Misused, fmt.Errorf(format, args...)) }

// Exit wraps err with an exit code.
func Exit(code int, err error) Error { return Error{error: err, Code: code} }

// ExitCode returns the exit code for a command that returned err.
func ExitCode(err error) int {
	if err == nil {
		return OK
	}
	if e, ok := errors.AsType[Error](err); ok {
		return e.Code
	}
	return Failed
}

// PrintError prints each line of err with the program's name as a prefix. err must not be nil.
func PrintError(stderr io.Writer, err error) {
	for line := range strings.Lines(err.Error()) {
		fmt.Fprintln(stderr, "station:", Visible(strings.TrimRight(line, "\n"), "\t"))
	}
	if e, ok := errors.AsType[Error](err); ok && e.Detail != "" && IsTerminal(stderr) {
		fmt.Fprintln(stderr, Visible(strings.TrimRight(e.Detail, "\n"), "\t\n"))
	}
}

// Group returns a command that only groups subcommands.
func Group(name, short string, commands ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{Use: name, Short: short, Args: subcommand, RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() }}
	cmd.AddCommand(commands...)
	return cmd
}

// Command returns a command that uses a subset of the flag set all. The flags argument lists the flag names, separated by
// spaces. An entry of the form NAME=VALUE overrides that flag's default.
//
// Commands built from the same flag set share their flag values, so only one of them may be executed. Building a separate set for each
// command would slow down program startup.
func Command(name string, all *pflag.FlagSet, flags string, run func(cmd *cobra.Command, args []string) error) *cobra.Command {
	cmd := &cobra.Command{Use: name, RunE: run}
	var overridden []*pflag.Flag
	for entry := range strings.FieldsSeq(flags) {
		flag, value, hasDefault := strings.Cut(entry, "=")
		f := *all.Lookup(flag) // a copy, so that the command can have its own help text and default
		if hasDefault {
			f.DefValue = value
			overridden = append(overridden, &f)
		}
		cmd.Flags().AddFlag(&f)
	}
	cmd.PreRun = func(*cobra.Command, []string) {
		for _, f := range overridden {
			if !f.Changed {
				_ = f.Value.Set(f.DefValue) // the value is a constant in the program
			}
		}
	}
	return cmd
}

// subcommand rejects an unknown subcommand and suggests similar ones.
func subcommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	cmd.SuggestionsMinimumDistance = 2
	meant := ""
	if near := cmd.SuggestionsFor(args[0]); len(near) > 0 {
		meant = "; did you mean " + strings.Join(near, " or ") + "?"
	}
	return Usage("unknown command %q%s (see %s --help)", args[0], meant, cmd.CommandPath())
}

// argument matches one argument in a usage line, such as ID, [KEY=VALUE | KEY@FILE] or [PREFIX].
var argument = regexp.MustCompile(`\[[^]]*\]|[^ \[\].]+`)

// CheckArgs makes cmd and its subcommands validate the number of arguments against their usage lines, and reject
// unknown output formats.
func CheckArgs(cmd *cobra.Command) {
	for _, c := range cmd.Commands() {
		CheckArgs(c)
	}
	if cmd.Args != nil {
		return
	}
	words := argument.FindAllString(cmd.Use, -1)[1:]
	least := 0
	for _, w := range words {
		if w[0] != '[' {
			least++
		}
	}
	check := cobra.RangeArgs(least, len(words))
	if least == len(words) {
		check = cobra.ExactArgs(least)
	}
	if strings.HasSuffix(cmd.Use, "...") {
		check = cobra.MinimumNArgs(least)
	}
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		var err error
		if check(cmd, args) != nil {
			err = fmt.Errorf("wrong number of arguments; usage: %s %s", cmd.Parent().CommandPath(), cmd.Use)
		}
		if err == nil {
			err = checkFormat(cmd)
		}
		if err != nil {
			return Usage("%w (see %s --help)", err, cmd.CommandPath())
		}
		return nil
	}
}

// Text returns the value of a string flag, or "" if cmd has no such flag.
func Text(cmd *cobra.Command, flag string) string {
	s, _ := cmd.Flags().GetString(flag)
	return s
}

// Is returns the value of a boolean flag, or false if cmd has no such flag.
func Is(cmd *cobra.Command, flag string) bool {
	b, _ := cmd.Flags().GetBool(flag)
	return b
}

// Size formats a number of bytes, as in "512 bytes", "9.5 KiB" or "12.0 MiB".
func Size(n int64) string {
	if n < 1<<10 {
		return fmt.Sprintf("%d bytes", n)
	}
	size, unit := float64(n)/1024, 0
	for size >= 1023.95 && unit < 3 { // avoid printing 1024.0
		size, unit = size/1024, unit+1
	}
	return fmt.Sprintf("%.1f %ciB", size, "KMGT"[unit])
}

// Counted formats n followed by the singular or plural form.
func Counted(n int, one, others string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, others)
}
