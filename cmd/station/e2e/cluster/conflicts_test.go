//go:build slow || soak

package cluster_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// TestConflicts lists, shows, applies and discards conflicts through another station. Conflicts are stored in the export format. If only
// one station has a conflict file, as can happen with a data folder from an earlier version, that file must be replicated.
func TestConflicts(t *testing.T) {
	t.Parallel()
	c := stationtest.NewCluster(t, 2)
	home, other := c.Members[0], c.Members[1]
	object := c.CreateCounterAt(t, home, "visits")
	// The schedule adds an internal key, which the conflict must not show.
	c.SaveSource(t, home, object, stationtest.CounterScript+"\nobject = { schedules = { { cron = '0 3 1 1 *', run = 'POST' } } }")
	stationtest.Until(t, "the object has a job", func() bool {
		return strings.Contains(c.Request(http.MethodGet, home, "/api/objects/"+object+"/jobs", "").Body, `"waiting":1`)
	})
	before := post(c, 0, object).Count
	change := object + ".station9.1-3"
	folder := filepath.Join(home.Dir, "data", "cluster", "conflicts")
	if err := os.MkdirAll(folder, 0o700); err != nil {
		t.Fatal(err)
	}
	run := func(line string) string {
		t.Helper()
		out, err := stationtest.RunCommands(t, &stationtest.Station{Process: other.Process, T: t}, folder, line)
		if err != nil {
			t.Fatalf("%s: %v %s", line, err, out)
		}
		return out
	}
	create := func(change string) {
		t.Helper()
		run(fmt.Sprintf("station export %s export && mv export %s.tar", object, change))
		stationtest.Until(t, "the other station stores the conflict", func() bool {
			_, err := os.Stat(filepath.Join(other.Dir, "data", "cluster", "conflicts", change+".tar"))
			return err == nil
		})
	}
	create(change)
	if after := post(c, 0, object).Count; after != before+1 {
		t.Fatalf("%s: got count %d, want %d", object, after, before+1)
	}

	if out := run("station cluster conflicts ls -o tsv"); !strings.HasSuffix(out, fmt.Sprintf("\n%s\t%s\tstation9\n", change, object)) {
		t.Errorf("station cluster conflicts ls: %s", out)
	}
	if out := run("station cluster conflicts show " + change); !strings.Contains(out, fmt.Sprintf(`"state":{"count":%d}`, before)) {
		t.Errorf("station cluster conflicts show: %s", out)
	}
	run("station cluster conflicts apply --yes " + change)
	if got := post(c, 0, object).Count; got != before+1 {
		t.Errorf("%s after applying the conflict: got count %d, want %d", object, got, before+1)
	}
	if out := run("station cluster conflicts ls -o tsv"); strings.Count(out, "\n") != 1 {
		t.Errorf("the applied conflict is still listed: %s", out)
	}
	if a := c.Request(http.MethodGet, other, "/api/cluster/conflicts/"+change, ""); a.Status != http.StatusNotFound {
		t.Errorf("the applied conflict can still be shown: %d %s", a.Status, a.Body)
	}
	second := object + ".station9.1-4"
	create(second)
	run("station cluster conflicts discard --yes " + second)
	for _, m := range c.Members {
		stationtest.Until(t, m.ID+" deletes the resolved conflicts", func() bool {
			files, err := filepath.Glob(filepath.Join(m.Dir, "data", "cluster", "conflicts", "*.tar"))
			return err == nil && len(files) == 0
		})
	}
	if out := run("station logs " + object); !strings.Contains(out, change) {
		t.Errorf("the log of %s does not mention the applied conflict: %s", object, out)
	}
}
