package client

import (
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/internal/cli"
	"github.com/dbbasic/station/framework/api"
)

// TestCommandsForParameters checks that commandsFor maps only alias flags, and only to commands that exist.
func TestCommandsForParameters(t *testing.T) {
	root := cli.Group("station", "", Commands(nil)...)
	for name, command := range commandsFor {
		if !api.IsAliasFlag("GET", name, "true") {
			t.Errorf("%s is not an alias flag", name)
		}
		found, rest, err := root.Find(strings.Fields(command))
		if err == nil {
			err = found.ParseFlags(append(rest, "1"))
		}
		if err != nil || !found.Runnable() {
			t.Errorf("there is no command %q for %s: %v", command, name, err)
		}
	}
}
