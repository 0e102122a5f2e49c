package main_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestAside sees and makes changes that were set aside, by way of another station. They are kept as
// an export has them. A file that only one station has, as in a data folder of an earlier version, is replicated.
func TestAside(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 2)
	home, other := c.all[0], c.all[1]
	object := c.objectAt(t, home, "visits")
	c.save(t, home, object, counting+"\nobject = { schedules = { { cron = '0 3 1 1 *', run = 'POST' } } }") // whose key is nobody's business
	until(t, "the object has a job", func() bool {
		return strings.Contains(c.ask(http.MethodGet, home, "/objects/"+object+"?jobs=true", "").body, `"waiting":1`)
	})
	before := c.post(0, object).count
	change := object + ".station9.1-3"
	folder := filepath.Join(home.dir, "data", "cluster", "aside")
	if err := os.MkdirAll(folder, 0o700); err != nil {
		t.Fatal(err)
	}
	run := func(line string) string {
		t.Helper()
		out, err := sh(t, &station{other.running, t}, folder, line)
		if err != nil {
			t.Fatalf("%s: %v %s", line, err, out)
		}
		return out
	}
	create := func(change string) {
		t.Helper()
		run(fmt.Sprintf("station export %s export && mv export %s.tar", object, change))
		until(t, "the other station stores the conflict", func() bool {
			_, err := os.Stat(filepath.Join(other.dir, "data", "cluster", "aside", change+".tar"))
			return err == nil
		})
	}
	create(change)
	if after := c.post(0, object).count; after != before+1 {
		t.Fatalf("%s counts %d after %d", object, after, before)
	}

	if out := run("station aside ls -o tsv"); !strings.HasSuffix(out, fmt.Sprintf("\n%s\t%s\tstation9\t%s\n", change, object, home.id)) {
		t.Errorf("station aside ls: %s", out)
	}
	if out := run("station aside show " + change); !strings.Contains(out, fmt.Sprintf(`"state":{"count":%d}`, before)) {
		t.Errorf("station aside show: %s", out)
	}
	run("station aside apply --yes " + change)
	if got := c.post(0, object).count; got != before+1 {
		t.Errorf("%s has %d, and the changes that were applied had %d before that call", object, got, before)
	}
	if out := run("station aside ls -o tsv"); strings.Count(out, "\n") != 1 {
		t.Errorf("what was applied is still aside: %s", out)
	}
	if a := c.ask(http.MethodGet, other, "/cluster/aside?change="+change, ""); a.status != http.StatusNotFound {
		t.Errorf("what was applied can still be shown: %d %s", a.status, a.body)
	}
	second := object + ".station9.1-4"
	create(second)
	run("station aside discard --yes " + second)
	for _, m := range c.all {
		until(t, m.id+" deletes the resolved conflicts", func() bool {
			files, err := filepath.Glob(filepath.Join(m.dir, "data", "cluster", "aside", "*.tar"))
			return err == nil && len(files) == 0
		})
	}
	if out := run("station logs " + object); !strings.Contains(out, change) {
		t.Errorf("the log of %s does not name what was applied: %s", object, out)
	}
}
