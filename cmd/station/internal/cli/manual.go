package cli

import (
	_ "embed"
	"strings"

	"github.com/spf13/cobra"
)

// manual has an entry for each command: its usage line, a summary, a description and examples.
//
//go:embed manual.txt
var manual string

// Describe sets the help texts of cmd's subcommands from the manual. It panics if an entry is missing.
func Describe(cmd *cobra.Command) {
	for _, c := range cmd.Commands() {
		Describe(c)
		if c.HasSubCommands() || c.Hidden {
			continue
		}
		_, entry, found := strings.Cut(manual, "# "+c.CommandPath())
		if !found {
			panic("manual.txt has no entry for " + c.CommandPath())
		}
		entry, _, _ = strings.Cut(entry, "\n# station ")
		args, entry, _ := strings.Cut(entry, "\n")
		c.Use += args
		c.Short, entry, _ = strings.Cut(entry, "\n\n")
		c.Long, c.Example, _ = strings.Cut(strings.TrimRight(entry, "\n"), "\n\nExamples:\n")
	}
}
