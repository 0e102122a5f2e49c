//go:build slow || soak

package cluster_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// TestClusterPage follows the cluster guides with three machines. One loses its disk, one is removed, and one fails permanently.
func TestClusterPage(t *testing.T) {
	t.Parallel()
	p := openClusterPage(t)
	one := machine(t)
	out := p.run(one, "station cluster init")
	want := documentedOutput(t, "station cluster init")
	want.Text = strings.ReplaceAll(want.Text, "192.168.1.20:8002", "…")
	stationtest.CompareOutput(t, "station cluster init", out, want)
	join := regexp.MustCompile(`station serve (--join \S+ --join-token (\S+))\n`).FindStringSubmatch(out)
	if join == nil {
		t.Fatalf("the output has no join command: %s", out)
	}
	if token := p.retry(one, "station cluster token"); token != join[2]+"\n" {
		t.Errorf("got token %q, but init printed %q", token, join[2])
	}
	two, three := machine(t, strings.Fields(join[1])...), machine(t, strings.Fields(join[1])...)
	p.awaitMembers(two, "station1 yes yes yes", "station2 yes no yes", "station3 yes no yes")
	if log := two.Logs.String(); strings.Contains(log, "before it joined") || strings.Contains(log, "bundled") {
		t.Errorf("a new station that joined logs messages about earlier objects:\n%s", log)
	}

	p.run(one, `echo 'function GET() return state.incr("visits") end' > visits.lua`)
	p.run(one, "station save visits visits.lua")
	for i, s := range []*stationtest.Station{one, two, three} {
		if got := strings.TrimSpace(p.run(s, "station run visits")); got != fmt.Sprint(i+1) {
			t.Errorf("visit %d: got count %s", i+1, got)
		}
	}
	p.retry(two, `echo 'function GET() end' | station save visits -`)
	p.run(three, "station rollback visits 1 --yes")

	for _, command := range []string{"station cluster members", "station status visits", "station cluster conflicts ls"} {
		got, _, _ := strings.Cut(p.run(one, command), "\n")
		want, _, _ := strings.Cut(documentedOutput(t, command).Text, "\n")
		if !slices.Equal(strings.Fields(got), strings.Fields(want)) {
			t.Errorf("%s: got the columns %q, want %q as documented", command, got, want)
		}
	}

	p.run(two, "station cluster move visits station3")
	if home := p.home(one, "visits"); home != "station3" {
		t.Errorf("got home %s after the move, want station3", home)
	}
	p.run(one, "station cluster drain station2")
	for _, object := range strings.Fields(p.retry(one, "station ls -o tsv | tail -n +2 | cut -f 1")) {
		if home := p.home(one, object); home == "station2" {
			t.Errorf("%s is on station2, which was drained", object)
		}
	}
	p.run(one, "station cluster drain station2 --undo")
	if out := p.run(one, "station cluster conflicts ls"); strings.Count(out, "\n") != 1 {
		t.Errorf("unexpected conflicts: %s", out)
	}

	three.Kill() // its disk is lost
	p.markRun(`station serve --join 192.168.1.20:8002 --join-token "$TOKEN" --replace station3`)
	three = machine(t, append(strings.Fields(join[1]), "--replace", "station3")...)
	p.awaitMembers(two, "station1 yes yes yes", "station2 yes no yes", "station3 yes no yes")
	if got := strings.TrimSpace(p.retry(three, "station run visits")); got != "4" {
		t.Errorf("after losing a disk: got count %s, want 4", got)
	}
	three.Shutdown()
	p.run(one, "station cluster remove station3")
	voter, left := one, two
	if p.awaitOneVoter(two) == "station2" {
		voter, left = two, one
	}
	out, err := stationtest.RunCommands(t, left, left.Cmd.Dir, "station cluster recover --yes")
	if err == nil || !strings.Contains(out, "nothing to recover") {
		t.Errorf("recovering a cluster that has a leader: got %v %s, want a refusal", err, out)
	}
	voter.Kill()
	p.run(left, "station cluster recover", "--yes")
	p.awaitOneVoter(left)
	awaitReady(t, left)
	if got := strings.TrimSpace(p.retry(left, "station run visits")); got != "5" {
		t.Errorf("after losing two stations: got count %s, want 5", got)
	}
	p.retry(left, `echo 'function GET() end' | station save recovered -`)
	left.Shutdown()

	for _, line := range p.lines {
		if !slices.ContainsFunc(composeCommands, func(c string) bool { return strings.Contains(line, c) }) {
			t.Errorf("no test runs %q from the cluster guides", line)
		}
	}
}

// documentedOutput returns the block that follows a command in the cluster guides.
func documentedOutput(t *testing.T, command string) stationtest.CodeBlock {
	t.Helper()
	blocks := stationtest.SectionBlocks(t, "Raft cluster guides")
	i := slices.Index(blocks, stationtest.CodeBlock{Language: "sh", Text: command + "\n"})
	if i < 0 || i+1 == len(blocks) {
		t.Fatalf("the cluster guides show no output for %q", command)
	}
	return blocks[i+1]
}

// TestClusterCompose starts the stations of the documented Compose file all at once, as plain processes with the same variables.
func TestClusterCompose(t *testing.T) {
	t.Parallel()
	path, err := stationtest.Binary()
	if err != nil {
		t.Fatal(err)
	}
	file := ""
	for _, b := range stationtest.CodeBlocks(t, "docs/how-to/create-cluster.md") {
		if b.Language == "yaml" {
			file = b.Text
		}
	}
	_, services, _ := strings.Cut(file, "services:\n")
	names := regexp.MustCompile(`(?m)^  (station\d):$`).FindAllStringSubmatch(services, -1)
	if len(names) != 3 {
		t.Fatalf("got stations %q in the Compose file, want 3", names)
	}
	work := t.TempDir()
	addresses := []string{"${JOIN_TOKEN}", "0123456789abcdef0123456789abcdef"}
	for _, n := range names {
		addresses = append(addresses, n[1]+":8002", stationtest.FreeAddress(t))
	}
	here := strings.NewReplacer(addresses...)
	var all []*stationtest.Process
	var ready []chan string
	for i, service := range regexp.MustCompile(`(?m)^  station\d:$`).Split(services, -1)[1:] {
		site := filepath.Join(work, fmt.Sprintf("site%d", i+1))
		if out, err := exec.Command(path, "init", site).CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		cmd := exec.Command(path, "serve", "--listen", "127.0.0.1:0", "--cluster-listen", addresses[2*i+3])
		cmd.Dir, cmd.Env = site, os.Environ()
		for _, v := range regexp.MustCompile(`(STATION_\w+): (.+)`).FindAllStringSubmatch(service, -1) {
			cmd.Env = append(cmd.Env, v[1]+"="+here.Replace(v[2]))
		}
		r, at, err := stationtest.Spawn(cmd)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			r.Kill()
			if t.Failed() {
				t.Logf("the log of station%d:\n%s", i+1, r.Logs)
			}
		})
		all, ready = append(all, r), append(ready, at)
	}
	for i, r := range all {
		select {
		case r.URL = <-ready[i]:
		case <-r.Done:
			t.Fatalf("station%d exited", i+1)
		}
	}
	p := &clusterPage{t: t}
	p.awaitMembers(&stationtest.Station{Process: all[2], T: t}, "station1 yes yes yes", "station2 yes no yes", "station3 yes no yes")
	for _, r := range all {
		if err := r.Signal(syscall.SIGTERM); err != nil {
			t.Error(err)
		}
	}
}
