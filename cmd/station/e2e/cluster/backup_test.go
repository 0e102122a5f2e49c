//go:build slow || soak

package cluster_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestClusterBackup uses one station to back up objects that have different homes. It restores them through another station and then into a
// new cluster.
func TestClusterBackup(t *testing.T) {
	t.Parallel()
	const script = `local step = require "step" function POST() return { count = state.incr("n", step.size) } end`
	c, dir := stationtest.NewCluster(t, 3), t.TempDir()
	run := func(m *stationtest.Member, line string) (string, error) {
		return stationtest.RunCommands(t, &stationtest.Station{Process: m.Process, T: t}, dir, line)
	}
	mustRun := func(m *stationtest.Member, line string) {
		t.Helper()
		if out, err := run(m, line); err != nil {
			t.Fatalf("%s: %v\n%s", line, err, out)
		}
	}
	count := func(object string, want int) {
		t.Helper()
		var a stationtest.Result
		testenv.Until(t, "a call completes", func() bool {
			a = c.Request(http.MethodPost, c.Members[0], "/objects/"+object, "")
			return !a.Retryable() && a.Status != http.StatusNotFound // the home may not have the script yet
		})
		if a.Count != want {
			t.Fatalf("%s: got %d %s, want the count %d", object, a.Status, a.Body, want)
		}
	}
	awaitSource := func(name, want string) { // an empty want means that the script is out of service
		t.Helper()
		for _, m := range c.Members {
			testenv.Until(t, name+" is up to date on "+m.ID, func() bool {
				text, _ := c.Source(m, name)
				return text == want
			})
		}
	}
	objects := []string{"a", "b", "c"}
	c.SaveSource(t, c.Members[0], "lib_step", "return { size = 1 }")
	awaitSource("lib_step", "return { size = 1 }")
	for i, object := range append(objects, "removed") {
		c.SaveSource(t, c.Members[0], object, script)
		c.Move(t, object, c.Members[(i+1)%3])
		count(object, 1)
	}
	awaitSource("removed", script)
	mustRun(c.Members[0], "station pull --yes && station deploy --yes && rm scripts/removed.lua && station deploy --prune --yes")
	awaitSource("removed", "")
	mustRun(c.Members[2], "station backup create --to backup.tar")
	for _, object := range objects {
		count(object, 2)
		c.SaveSource(t, c.Members[0], object, script+" -- later")
	}

	checkRestored := func() {
		t.Helper()
		awaitSource("lib_step", "return { size = 1 }")
		for i, object := range objects {
			awaitSource(object, script)
			c.AwaitEqual(t, object)
			c.Move(t, object, c.Members[i%len(c.Members)])
			count(object, 2)
		}
		awaitSource("removed", "")
		c.SaveSource(t, c.Members[0], "removed", script)
		count("removed", 2)
	}
	mustRun(c.Members[1], "station restore --from backup.tar --yes")
	checkRestored()

	c.Members[2].Kill()
	out, err := run(c.Members[0], "station backup create --to partial.tar")
	complete := err == nil && strings.Contains(out, "Backed up 4 objects") // c can fail over while the backup retries it
	if !complete && (err == nil || !strings.Contains(out, "Not in the backup: c:")) {
		t.Errorf("backup without the home of c: got %v and %q, want all objects or an error that names c", err, out)
	}
	for _, m := range c.Members[:2] {
		m.Kill()
	}

	c = stationtest.NewCluster(t, 2)
	mustRun(c.Members[1], "station restore --from backup.tar")
	checkRestored()
}
