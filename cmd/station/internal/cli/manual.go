package cli

import (
	_ "embed"
	"strings"

	"github.com/spf13/cobra"
)

// manual has an entry for each command: how it is called, what it does in a line, more of that, and examples.
//
//go:embed manual.txt
var manual string

// Describe gives the commands below cmd what the manual says of them.
func Describe(cmd *cobra.Command) {
	for _, c := range cmd.Commands() {
		if Describe(c); c.HasSubCommands() || c.Hidden {
			continue
		}
		_, entry, found := strings.Cut("\n"+manual, "\n# "+c.CommandPath())
		if !found {
			panic("manual.txt says nothing of " + c.CommandPath())
		}
		entry, _, _ = strings.Cut(entry, "\n# station ")
		args, entry, _ := strings.Cut(entry, "\n")
		c.Use += args
		c.Short, entry, _ = strings.Cut(entry, "\n\n")
		c.Long, c.Example, _ = strings.Cut(strings.TrimRight(entry, "\n"), "\n\nExamples:\n")
	}
}
