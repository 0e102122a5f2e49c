package main_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// copyFolder copies all that a machine has, as a backup or a cloned machine does. Its station does not run.
func (c *members) copyFolder(t *testing.T, m *member) (dir string) {
	t.Helper()
	dir = filepath.Join(c.t.TempDir(), "copy")
	if err := os.CopyFS(dir, os.DirFS(m.dir)); err != nil {
		t.Fatal(err)
	}
	return dir
}

// startCloned starts a station that runs already, on a copy of its machine.
func startCloned(t *testing.T, c *members) {
	m := c.all[1]
	if err := m.stop(); err != nil {
		t.Error(err)
	}
	dir := c.copyFolder(t, m)
	c.start(t, m)
	c.awaitSeen(t)
	path, err := binary()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(path, "serve", "--listen", "127.0.0.1:0", "--cluster-listen", freePort(t))
	cmd.Dir = dir
	clone, err := run(cmd)
	if err == nil {
		clone.kill()
		t.Fatal("a second machine with the same key serves")
	}
	if cmd.ProcessState.ExitCode() != 5 || !strings.Contains(err.Error(), "at "+m.address) || !strings.Contains(err.Error(), filepath.Join(dir, "data")) {
		t.Errorf("the second machine says: %v", err)
	}
	if said := m.logs.String(); !m.isUp() || !strings.Contains(said, "another machine runs with this station's key") {
		t.Errorf("the first machine says: %s", said)
	}
}

// forgetVotes has one of two stations forget that they have agreed on a source. It must not decide otherwise with the
// third one, which never knew.
func forgetVotes(t *testing.T, c *members) {
	knows, forgets, away := c.all[0], c.all[1], c.all[2]
	if err := forgets.stop(); err != nil {
		t.Error(err)
	}
	older := c.copyFolder(t, forgets)
	c.start(t, forgets)
	c.awaitSeen(t)
	away.kill()
	c.save(t, knows, "agreed", counting)
	knows.kill()
	forgets.kill()
	forgets.dir = older
	c.start(t, away)
	c.start(t, forgets)
	until(t, "the station notices that it has forgotten something", func() bool {
		return strings.Contains(forgets.logs.String(), "has forgotten what it had stored for the votes")
	})
	c.start(t, knows)
	c.awaitSource(t, "agreed", counting, 1)
	c.awaitWhole(t)
}

// forgetChanges has a home forget its last changes and go on alone. The others still have them: they are set aside, since both sides
// have counted on.
func forgetChanges(t *testing.T, c *members) {
	home := c.all[0]
	object := c.objectAt(t, home, "forgetful")
	c.post(0, object)
	if err := home.stop(); err != nil {
		t.Error(err)
	}
	older := c.copyFolder(t, home)
	c.start(t, home)
	before := c.post(0, object).count
	c.awaitEqual(t, object)
	for _, m := range c.all {
		m.kill()
	}
	home.dir = older
	c.start(t, home)
	until(t, "it goes on alone", func() bool { return c.post(0, object).count == before })
	c.post(0, object)
	for _, m := range c.all[1:] {
		c.start(t, m)
	}
	c.awaitWhole(t)
	var out string
	until(t, "what was forgotten is set aside", func() bool {
		out = c.station(t, &station{home.running, t}, "aside ls -o tsv")
		return strings.Contains(out, "\t"+object+"\t")
	})
	c.awaitEqual(t, object)
	for _, m := range c.all {
		until(t, m.id+" stores the conflict", func() bool {
			files, err := filepath.Glob(filepath.Join(m.dir, "data", "cluster", "aside", object+".*.tar"))
			return err == nil && len(files) > 0
		})
	}
	if log := c.station(t, &station{home.running, t}, "logs "+object); !strings.Contains(log, "changes that only one station had were set aside") {
		t.Errorf("the log of the object has no word of %s: %s", out, log)
	}
}
