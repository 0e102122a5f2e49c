//go:build slow || soak

package cluster_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// copyFolder copies all that a machine has, as a backup or a cloned machine does. Its station does not run.
func copyFolder(c *stationtest.Cluster, t *testing.T, m *stationtest.Member) (dir string) {
	t.Helper()
	dir = filepath.Join(c.T.TempDir(), "copy")
	if err := os.CopyFS(dir, os.DirFS(m.Dir)); err != nil {
		t.Fatal(err)
	}
	return dir
}

// startCloned starts a station that runs already, on a copy of its machine.
func startCloned(t *testing.T, c *stationtest.Cluster) {
	m := c.Members[1]
	if err := m.Stop(); err != nil {
		t.Error(err)
	}
	dir := copyFolder(c, t, m)
	c.Start(t, m)
	c.AwaitSeen(t)
	path, err := stationtest.Binary()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(path, "serve", "--listen", "127.0.0.1:0", "--cluster-listen", stationtest.FreeAddress(t))
	cmd.Dir = dir
	clone, err := stationtest.Run(cmd)
	if err == nil {
		clone.Kill()
		t.Fatal("a second machine with the same key serves")
	}
	if cmd.ProcessState.ExitCode() != 5 || !strings.Contains(err.Error(), "at "+m.Address) || !strings.Contains(err.Error(), filepath.Join(dir, "data")) {
		t.Errorf("the second machine says: %v", err)
	}
	if said := m.Logs.String(); !m.IsUp() || !strings.Contains(said, "another machine runs with this station's key") {
		t.Errorf("the first machine says: %s", said)
	}
}

// forgetVotes has one of two stations forget that they have agreed on a source. It must not decide otherwise with the
// third one, which never knew.
func forgetVotes(t *testing.T, c *stationtest.Cluster) {
	knows, forgets, away := c.Members[0], c.Members[1], c.Members[2]
	if err := forgets.Stop(); err != nil {
		t.Error(err)
	}
	older := copyFolder(c, t, forgets)
	c.Start(t, forgets)
	c.AwaitSeen(t)
	away.Kill()
	c.SaveSource(t, knows, "agreed", stationtest.CounterScript)
	knows.Kill()
	forgets.Kill()
	forgets.Dir = older
	c.Start(t, away)
	c.Start(t, forgets)
	stationtest.Until(t, "the station notices that it has forgotten something", func() bool {
		return strings.Contains(forgets.Logs.String(), "has lost part of its Raft log")
	})
	c.Start(t, knows)
	c.AwaitSource(t, "agreed", stationtest.CounterScript, 1)
	c.AwaitAllVoting(t)
}

// forgetChanges has a home forget its last changes and go on alone. The others still have them: they become a conflict, since both sides
// have counted on.
func forgetChanges(t *testing.T, c *stationtest.Cluster) {
	home := c.Members[0]
	object := c.CreateCounterAt(t, home, "forgetful")
	post(c, 0, object)
	if err := home.Stop(); err != nil {
		t.Error(err)
	}
	older := copyFolder(c, t, home)
	c.Start(t, home)
	before := post(c, 0, object).Count
	c.AwaitEqual(t, object)
	for _, m := range c.Members {
		m.Kill()
	}
	home.Dir = older
	c.Start(t, home)
	stationtest.Until(t, "it goes on alone", func() bool { return post(c, 0, object).Count == before })
	post(c, 0, object)
	for _, m := range c.Members[1:] {
		c.Start(t, m)
	}
	c.AwaitAllVoting(t)
	var out string
	stationtest.Until(t, "the lost changes become a conflict", func() bool {
		out = stationRow(c, t, &stationtest.Station{Process: home.Process, T: t}, "conflicts ls -o tsv")
		return strings.Contains(out, "\t"+object+"\t")
	})
	c.AwaitEqual(t, object)
	for _, m := range c.Members {
		stationtest.Until(t, m.ID+" stores the conflict", func() bool {
			files, err := filepath.Glob(filepath.Join(m.Dir, "data", "cluster", "aside", object+".*.tar"))
			return err == nil && len(files) > 0
		})
	}
	if log := stationRow(c, t, &stationtest.Station{Process: home.Process, T: t}, "logs "+object); !strings.Contains(log, "changes that only one station had became a conflict") {
		t.Errorf("the log of the object has no word of %s: %s", out, log)
	}
}
