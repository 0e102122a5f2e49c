// Package cli has what all commands of the program share: how they are called, how they end
// (cli.go), and how they print (output.go).
package cli

import (
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// The exit codes of the program.
const (
	OK          = 0
	Failed      = 1
	Misused     = 2
	Unreachable = 3 // no station answers
	NotFound    = 4 // the station has no such thing
	Refused     = 5 // the object answered with an error, or its script failed or does not load; or the cluster refuses the station
)

// Error is an error with which the program exits with a certain code.
type Error struct {
	error
	Code   int
	Detail string // lines that people on a terminal see below it; may be empty
}

// Unwrap gives the error itself.
func (e Error) Unwrap() error { return e.error }

// Usage gives an error in how the program was called.
func Usage(format string, args ...any) error { return Exit(Misused, fmt.Errorf(format, args...)) }

// Exit gives an error with which the program exits with a code.
func Exit(code int, err error) Error { return Error{error: err, Code: code} }

// ExitCode says how the program exits after a command that gave err.
func ExitCode(err error) int {
	if err == nil {
		return OK
	}
	if e, ok := errors.AsType[Error](err); ok {
		return e.Code
	}
	return Failed
}

// PrintError prints an error, a line for each of its problems.
func PrintError(stderr io.Writer, err error) {
	for line := range strings.Lines(err.Error()) {
		fmt.Fprintln(stderr, "station:", Visible(strings.TrimRight(line, "\n"), "\t"))
	}
	if e, ok := errors.AsType[Error](err); ok && e.Detail != "" && IsTerminal(stderr) {
		fmt.Fprintln(stderr, Visible(strings.TrimRight(e.Detail, "\n"), "\t\n"))
	}
}

// Group gives a command that only has other commands.
func Group(name, short string, commands ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{Use: name, Short: short, Args: subcommand, RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() }}
	cmd.AddCommand(commands...)
	return cmd
}

// Command gives a command that has some of all flags: those whose names it is given, of which
// NAME=VALUE has another default.
func Command(name string, all *pflag.FlagSet, flags string, run func(cmd *cobra.Command, args []string) error) *cobra.Command {
	cmd := &cobra.Command{Use: name, RunE: run}
	for flag := range strings.FieldsSeq(flags) {
		flag, absent, other := strings.Cut(flag, "=")
		f := all.Lookup(flag)
		if other {
			f.DefValue = absent
			_ = f.Value.Set(absent) // it stands in the program
		}
		cmd.Flags().AddFlag(f)
	}
	return cmd
}

// subcommand refuses a word that is no command.
func subcommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	cmd.SuggestionsMinimumDistance = 2
	meant := ""
	if near := cmd.SuggestionsFor(args[0]); len(near) > 0 {
		meant = "; did you mean " + strings.Join(near, " or ") + "?"
	}
	return Usage("there is no command %q%s (see %s --help)", args[0], meant, cmd.CommandPath())
}

// argument is one in the use line of a command, such as ID, [KEY=VALUE | KEY@FILE] or [PREFIX].
var argument = regexp.MustCompile(`\[[^]]*\]|[^ \[\].]+`)

// CheckArgs has a command and those below it refuse other arguments than their use lines name, and
// formats that there are not.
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
		err := check(cmd, args)
		if format := Text(cmd, "output"); err == nil && format != "" && !slices.Contains(Formats, format) {
			err = fmt.Errorf("--output is %q; it must be table, json or tsv", format)
		}
		if err != nil {
			return Usage("%w (see %s --help)", err, cmd.CommandPath())
		}
		return nil
	}
}

// Text gives the value of a flag that holds text. It is empty for a flag that cmd does not have.
func Text(cmd *cobra.Command, flag string) string {
	s, _ := cmd.Flags().GetString(flag)
	return s
}

// Is reports whether a flag is set that is true or false. One that cmd does not have is not.
func Is(cmd *cobra.Command, flag string) bool {
	b, _ := cmd.Flags().GetBool(flag)
	return b
}

// Size is a number of bytes as people read it: 512 bytes, 9.5 KiB, 12.0 MiB.
func Size(n int64) string {
	if n < 1<<10 {
		return fmt.Sprintf("%d bytes", n)
	}
	size, unit := float64(n)/1024, 0
	for size >= 1023.95 && unit < 3 { // it would be printed as 1024.0
		size, unit = size/1024, unit+1
	}
	return fmt.Sprintf("%.1f %ciB", size, "KMGT"[unit])
}

// Counted is a number with the words for one or for others.
func Counted(n int, one, others string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, others)
}
