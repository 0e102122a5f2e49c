package main

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/dbbasic/station/cmd/station/internal/cli"
)

// retired maps the commands and flags of version 0.1.0 that no longer exist to their replacements.
var retired = map[string]string{
	"deploy --undo":  `"station rollback"`,
	"export":         `"station backup create ID --to FILE"`,
	"import":         `"station restore --from FILE [--as ID]"`,
	"backup run":     `"station backup create"`,
	"backup restore": `"station restore [SELECTOR] --from FILE" or "station restore [SELECTOR] --backup TIME|latest|ID"`,
	"restore --at": `"station undo ID --to TIME" to take back recent writes, ` +
		`or "station restore ID --backup TIME" to replace the object with a backup`,
}

// retiredError returns the usage error for a retired command line, such as "station backup run", or nil.
func retiredError(line string) error {
	if replacement, found := retired[strings.TrimPrefix(line, "station ")]; found {
		return cli.Usage("%q was removed; use %s", line, replacement)
	}
	return nil
}

// addRetired adds a hidden command for each retired one. flagError handles the retired flags.
func addRetired(root *cobra.Command) {
	for line := range retired {
		if strings.Contains(line, "--") {
			continue
		}
		parent, name, _ := root.Find(strings.Fields(line)) // the last word is unknown, and is returned as an argument
		parent.AddCommand(&cobra.Command{
			Use:                name[0],
			Hidden:             true,
			DisableFlagParsing: true,
			Args:               cobra.ArbitraryArgs,
			RunE:               func(cmd *cobra.Command, _ []string) error { return retiredError(cmd.CommandPath()) },
		})
	}
}
