package cluster_test

import (
	"fmt"
	"net/http"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// clusterPage is CLUSTER.md: its commands that nobody has run yet.
type clusterPage struct {
	t     *testing.T
	lines []string
}

func openClusterPage(t *testing.T) *clusterPage {
	p := &clusterPage{t: t}
	for _, b := range stationtest.CodeBlocks(t, "CLUSTER.md") {
		if b.Language == "sh" {
			p.lines = append(p.lines, strings.Split(strings.TrimSpace(b.Text), "\n")...)
		}
	}
	return p
}

// run runs a command of the page, and more behind it, at a station until it works.
func (p *clusterPage) run(s *stationtest.Station, line string, more ...string) string {
	p.t.Helper()
	p.did(line)
	return p.again(s, strings.Join(append([]string{line}, more...), " "))
}

// did notes that a command of the page was run.
func (p *clusterPage) did(line string) {
	if i := slices.Index(p.lines, line); i >= 0 {
		p.lines = slices.Delete(p.lines, i, i+1)
	}
}

// again runs a command at a station until it works: the stations may need a moment.
func (p *clusterPage) again(s *stationtest.Station, line string) (out string) {
	p.t.Helper()
	stationtest.Until(p.t, line, func() (ok bool) {
		text, err := stationtest.RunCommands(p.t, s, s.Cmd.Dir, line)
		if out = text; err != nil {
			p.t.Logf("%s: %v %s", line, err, text)
		}
		return err == nil
	})
	return out
}

// awaitMembers waits until "station members" prints rows that begin so: id, active, leader, voter.
func (p *clusterPage) awaitMembers(s *stationtest.Station, want ...string) {
	p.t.Helper()
	var got []string
	stationtest.Until(p.t, fmt.Sprintf("the members are %q", want), func() bool {
		got = nil
		for _, row := range strings.Split(strings.TrimSpace(p.run(s, "station members")), "\n")[1:] {
			if c := strings.Fields(row); len(c) > 4 {
				got = append(got, strings.Join([]string{c[0], c[2], c[3], c[4]}, " "))
			}
		}
		return slices.Equal(got, want)
	})
}

// awaitOneVoter waits until one of two stations votes and leads, and gives its id.
func (p *clusterPage) awaitOneVoter(s *stationtest.Station) (id string) {
	p.t.Helper()
	stationtest.Until(p.t, "one of two stations votes", func() bool {
		voters, rows := 0, strings.Split(strings.TrimSpace(p.run(s, "station members")), "\n")[1:]
		for _, row := range rows {
			if c := strings.Fields(row); len(c) > 4 && c[4] == "yes" {
				voters++
				if id = ""; c[3] == "yes" {
					id = c[0]
				}
			}
		}
		return len(rows) == 2 && voters == 1 && id != ""
	})
	return id
}

// machine runs "station serve" as on a machine of its own, with free ports and more flags.
func machine(t *testing.T, flags ...string) *stationtest.Station {
	t.Helper()
	path, err := stationtest.Binary()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(path, append([]string{"serve", "--listen", "127.0.0.1:0", "--cluster-listen", stationtest.FreeAddress(t)}, flags...)...)
	cmd.Dir = t.TempDir()
	return stationtest.Launch(t, cmd)
}

// home gives what "station status" says of an object's home.
func (p *clusterPage) home(s *stationtest.Station, object string) string {
	p.t.Helper()
	m := regexp.MustCompile(`(?m)^home +(\S+)$`).FindStringSubmatch(p.run(s, "station status "+object))
	if m == nil {
		p.t.Fatalf("station status %s names no home", object)
	}
	return m[1]
}

// TestReadyAfterInit: a load balancer finds a station that has founded a cluster, without a restart by hand.
func TestReadyAfterInit(t *testing.T) {
	t.Parallel()
	s := machine(t)
	if out, err := stationtest.RunCommands(t, s, s.Cmd.Dir, "station cluster init"); err != nil {
		t.Fatalf("%v %s", err, out)
	}
	awaitReady(t, s)
	if out, err := stationtest.RunCommands(t, s, s.Cmd.Dir, "station plugin ls -o tsv | tail -n +2 | cut -f 1"); err != nil || out != "storage\ncluster\ntransport\n" {
		t.Errorf("the station has the plugins %q, %v; want one of each kind", out, err)
	}
	s.Shutdown()
}

// awaitReady waits until a station says that it answers calls.
func awaitReady(t *testing.T, s *stationtest.Station) {
	t.Helper()
	c, last := stationtest.NewClient(t), stationtest.Result{}
	defer func() {
		if t.Failed() {
			t.Logf("at last /health/ready said %d %s", last.Status, last.Body)
		}
	}()
	stationtest.Until(t, "the station is ready", func() bool {
		last = stationtest.Get(t.Context(), c, s.URL+"/health/ready")
		return last.Status == http.StatusOK
	})
}

// composeCommands are in the lines that TestClusterCompose runs, or stands for.
var composeCommands = []string{"station init site1", "JOIN_TOKEN=", "docker compose up"}
