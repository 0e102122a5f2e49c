//go:build slow || external || browser || soak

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
	"github.com/dbbasic/station/sdk/testenv"
)

// clusterPage tracks the commands in the cluster guides that the test has not run yet.
type clusterPage struct {
	t     *testing.T
	lines []string
}

func openClusterPage(t *testing.T) *clusterPage {
	p := &clusterPage{t: t}
	for _, b := range stationtest.SectionBlocks(t, "Raft cluster guides") {
		if b.Language == "sh" {
			p.lines = append(p.lines, strings.Split(strings.TrimSpace(b.Text), "\n")...)
		}
	}
	return p
}

// run runs a documented command, with extra arguments, against a station until the command succeeds.
func (p *clusterPage) run(s *stationtest.Station, line string, more ...string) string {
	p.t.Helper()
	p.markRun(line)
	return p.retry(s, strings.Join(append([]string{line}, more...), " "))
}

// markRun marks a documented command as run.
func (p *clusterPage) markRun(line string) {
	if i := slices.Index(p.lines, line); i >= 0 {
		p.lines = slices.Delete(p.lines, i, i+1)
	}
}

// retry retries a command against a station until the command succeeds, because the cluster may need time to settle.
func (p *clusterPage) retry(s *stationtest.Station, line string) (out string) {
	p.t.Helper()
	testenv.Until(p.t, line, func() (ok bool) {
		text, err := stationtest.RunCommands(p.t, s, s.Cmd.Dir, line)
		out = text
		if err != nil {
			p.t.Logf("%s: %v %s", line, err, text)
		}
		return err == nil
	})
	return out
}

// awaitMembers waits until "station cluster members" prints the given rows, each in the form "ID ACTIVE LEADER VOTER".
func (p *clusterPage) awaitMembers(s *stationtest.Station, want ...string) {
	p.t.Helper()
	var got []string
	testenv.Until(p.t, fmt.Sprintf("the members are %q", want), func() bool {
		got = nil
		for _, row := range strings.Split(strings.TrimSpace(p.run(s, "station cluster members")), "\n")[1:] {
			if c := strings.Fields(row); len(c) > 4 {
				got = append(got, strings.Join([]string{c[0], c[2], c[3], c[4]}, " "))
			}
		}
		return slices.Equal(got, want)
	})
}

// awaitOneVoter waits until one of two stations is the only voter and the leader, and returns its ID.
func (p *clusterPage) awaitOneVoter(s *stationtest.Station) (id string) {
	p.t.Helper()
	testenv.Until(p.t, "one of two stations votes", func() bool {
		voters, rows := 0, strings.Split(strings.TrimSpace(p.run(s, "station cluster members")), "\n")[1:]
		for _, row := range rows {
			if c := strings.Fields(row); len(c) > 4 && c[4] == "yes" {
				voters++
				id = ""
				if c[3] == "yes" {
					id = c[0]
				}
			}
		}
		return len(rows) == 2 && voters == 1 && id != ""
	})
	return id
}

// machine runs "station serve" in its own folder, with free ports and the given flags.
func machine(t *testing.T, flags ...string) *stationtest.Station {
	t.Helper()
	path, err := stationtest.Binary()
	if err != nil {
		t.Fatal(err)
	}
	args := []string{"serve", "--listen", "127.0.0.1:0", "--cluster-listen", stationtest.FreeAddress(t)}
	cmd := exec.Command(path, append(args, flags...)...)
	cmd.Dir = t.TempDir()
	return stationtest.Launch(t, cmd)
}

// home returns an object's home, as printed by "station status".
func (p *clusterPage) home(s *stationtest.Station, object string) string {
	p.t.Helper()
	m := regexp.MustCompile(`(?m)^home +(\S+)$`).FindStringSubmatch(p.run(s, "station status "+object))
	if m == nil {
		p.t.Fatalf("station status %s prints no home", object)
	}
	return m[1]
}

// TestReadyAfterInit checks that a station becomes ready after "station cluster init" without a manual restart.
func TestReadyAfterInit(t *testing.T) {
	t.Parallel()
	s := machine(t)
	if out, err := stationtest.RunCommands(t, s, s.Cmd.Dir, "station cluster init"); err != nil {
		t.Fatalf("%v %s", err, out)
	}
	awaitReady(t, s)
	out, err := stationtest.RunCommands(t, s, s.Cmd.Dir, "station plugin ls -o tsv | tail -n +2 | cut -f 1")
	if err != nil || out != "storage\ncluster\ntransport\n" {
		t.Errorf("got plugins %q, %v; want one of each kind", out, err)
	}
	s.Shutdown()
}

// awaitReady waits until /health/ready returns 200.
func awaitReady(t *testing.T, s *stationtest.Station) {
	t.Helper()
	c, last := stationtest.NewClient(t), stationtest.Result{}
	defer func() {
		if t.Failed() {
			t.Logf("last response from /health/ready: %d %s", last.Status, last.Body)
		}
	}()
	testenv.Until(t, "the station is ready", func() bool {
		last = stationtest.Get(t.Context(), c, s.URL+"/health/ready")
		return last.Status == http.StatusOK
	})
}

// composeCommands identifies the documented commands that TestClusterCompose runs or simulates.
var composeCommands = []string{"station init site1", "JOIN_TOKEN=", "docker compose up"}
