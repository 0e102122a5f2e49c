//go:build slow || soak

package cluster_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// copyFolder copies a member's folder, as a backup or a cloned machine would. The station must be stopped.
func copyFolder(c *stationtest.Cluster, t *testing.T, m *stationtest.Member) (dir string) {
	t.Helper()
	dir = filepath.Join(c.T.TempDir(), "copy")
	if err := os.CopyFS(dir, os.DirFS(m.Dir)); err != nil {
		t.Fatal(err)
	}
	return dir
}

// startCloned starts a second instance of a running station from a copy of its folder.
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
		t.Fatal("a second machine with the same key started serving")
	}
	explained := strings.Contains(err.Error(), "at "+m.Address) && strings.Contains(err.Error(), filepath.Join(dir, "data"))
	if cmd.ProcessState.ExitCode() != 5 || !explained {
		t.Errorf("the clone failed with %v; want exit code 5, the original's address and the data folder", err)
	}
	if said := m.Logs.String(); !m.IsUp() || !strings.Contains(said, "another machine is using this station's key") {
		t.Errorf("the original must keep running and warn about the clone; its log: %s", said)
	}
}

// restoreOldVoter commits a script on two of three stations, and then restores one of the two from an older backup. The restored station
// must not undo the commit by forming a majority with the third station, which never saw the script.
func restoreOldVoter(t *testing.T, c *stationtest.Cluster) {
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
	testenv.Until(t, "the station detects its outdated Raft log", func() bool {
		return strings.Contains(forgets.Logs.String(), "has lost part of its Raft log")
	})
	c.Start(t, knows)
	c.AwaitSource(t, "agreed", stationtest.CounterScript, 1)
	c.AwaitAllVoting(t)
}

// restoreOldHome restores a home from an older backup and lets it run alone. The other stations still have the lost changes, which become
// a conflict because the two histories have diverged.
func restoreOldHome(t *testing.T, c *stationtest.Cluster) {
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
	testenv.Until(t, "the home serves calls alone", func() bool { return post(c, 0, object).Count == before })
	post(c, 0, object)
	for _, m := range c.Members[1:] {
		c.Start(t, m)
	}
	c.AwaitAllVoting(t)
	testenv.Until(t, "the lost changes become a conflict", func() bool {
		out := runStation(c, t, &stationtest.Station{Process: home.Process, T: t}, "cluster conflicts ls -o tsv")
		return strings.Contains(out, "\t"+object+"\t")
	})
	c.AwaitEqual(t, object)
}
