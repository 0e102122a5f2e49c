//go:build slow || soak

package releases_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// TestClusterCommands runs the deploy, pull and deployments commands through each station in turn. The object's home does not change, so
// most requests for static files are forwarded.
func TestClusterCommands(t *testing.T) {
	t.Parallel()
	c := stationtest.NewCluster(t, 3)
	project := t.TempDir()
	run := func(member int, want string, lines ...string) {
		t.Helper()
		commands := strings.Join(lines, " && ")
		out, err := stationtest.RunCommands(t, &stationtest.Station{Process: c.Members[member%3].Process, T: t}, project, commands)
		if err != nil || !strings.Contains(out, want) {
			t.Fatalf("%s: got error %v, want %q in the output:\n%s", commands, err, want, out)
		}
	}
	run(0, "Static files: 1 uploaded, 0 deleted.",
		"mkdir -p scripts/lib files/shop",
		`echo 'local m = require "m" function GET() return m end' >scripts/shop.lua`,
		`echo 'return "first"' >scripts/lib/m.lua`,
		"echo logo >files/shop/0.txt",
		"station deploy --yes")
	for i := range 3 {
		run(i, "Static files: 1 uploaded, 1 deleted.",
			fmt.Sprintf("mv files/shop/%d.txt files/shop/%d.txt", i, i+1),
			fmt.Sprintf(`echo 'return "release%d"' >scripts/lib/m.lua`, i),
			"station deploy --yes")
		run(i+1, "Nothing to deploy", "station deploy --yes")
	}
	run(0, "Deployment 5 is live. It rolls back deployment 4.", "station rollback --yes")
	run(1, "release1", "station pull --yes", "cat scripts/lib/m.lua") // pull waits until its station has the last deployment
	run(1, "rolled back by 5", "station deployments")
	run(2, "logo", "station files get shop 2.txt -")
}
