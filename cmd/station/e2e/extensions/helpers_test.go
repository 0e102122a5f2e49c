//go:build slow || soak || external

package extensions_test

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// separateProbe returns a block that runs the extension as a separate program. The arguments are its version and the functions it lacks.
func (p *project) separateProbe(args ...string) string {
	return p.probe(fmt.Sprintf("program = %q", custom(p.t)), `args = ["probe", "`+strings.Join(args, `", "`)+`"]`)
}

// awaitCritical waits until the critical health problems of one kind, one per line, match a regular expression.
func (p *project) awaitCritical(kind, pattern string) {
	p.t.Helper()
	testenv.Eventually(p.t, "health has the expected problems of the kind "+kind, func() error {
		var summary struct {
			Problems []struct{ Kind, State, Message string }
		}
		(&stationtest.Station{Process: p.Process, T: p.t}).GetJSON("/health/summary", &summary)
		var problems []string
		for _, r := range summary.Problems {
			if r.Kind == kind && r.State == "critical" {
				problems = append(problems, r.Message)
			}
		}
		return output{p.t, strings.Join(problems, "\n")}.match(pattern)
	})
}

// wantProcesses checks that each of the plugins runs in its own process.
func (p *project) wantProcesses(plugins ...string) {
	p.t.Helper()
	running := stationtest.PluginsOf(p.t, p.Cmd.Process.Pid)
	for _, name := range plugins {
		if running[name] == 0 {
			p.t.Errorf("the plugins' processes are %v, want one for %s", running, name)
		}
	}
}

// cluster is three stations that run the custom binary, each in its own project.
type cluster struct {
	*stationtest.Cluster
	settings string
	projects []*project // in the order of Members
}

// startCluster starts a cluster without scripts. See stationtest.Cluster for flags.
func startCluster(t *testing.T, settings string, flags func(*stationtest.Member) []string) *cluster {
	t.Helper()
	c := &cluster{settings: settings, Cluster: &stationtest.Cluster{T: t, Client: stationtest.OneShotClient(), Flags: flags}}
	for range 3 {
		p := newProject(t)
		must(t, os.Remove(p.path("scripts/app.lua")))
		p.configure(settings, p.probe())
		c.Program, c.Env, c.NewDir = p.binary, p.env, func() string { return p.dir }
		p.Process = c.Add(t).Process
		c.projects = append(c.projects, p)
	}
	c.AwaitSeen(t)
	return c
}

// post sends a request to the first station, and repeats it while the object is unavailable.
func (c *cluster) post(path string) output {
	c.T.Helper()
	response := c.Retry(c.T, "POST", c.Members[0], "/objects/"+path, "")
	return output{c.T, response.Body}
}

// checkFailover kills the station on which a job is in the middle of a Writes function. It first calls beforeKill.
func (c *cluster) checkFailover(beforeKill func()) {
	t := c.T
	c.SaveSource(t, c.Members[0], "app", appScript)
	c.AwaitSource(t, "app", appScript, 1)
	var releases []func()
	for _, p := range c.projects {
		p.await("app/call/read?tag=a", `^did a$`)
		releases = append(releases, p.hang("order"))
	}
	c.post("app/send/write?tag=order&timeout=2").is("queued")
	var home int
	testenv.Until(t, "the job is running", func() bool {
		home = slices.IndexFunc(c.projects, func(p *project) bool { return len(p.calls("order")) > 0 })
		return home >= 0
	})
	beforeKill()
	c.projects[home].Kill()
	for _, release := range releases {
		release()
	}

	c.projects[(home+1)%3].await("app/done?tag=order", `^did order$`)
	var attempts []call
	for _, p := range c.projects {
		attempts = append(attempts, p.calls("order")...)
	}
	wantOneKey(t, attempts)
}

// checkDifferences restarts the last station with other extensions, which health must report.
func (c *cluster) checkDifferences() {
	last := c.projects[2]
	for _, step := range []struct{ block, problem string }{
		{last.separateProbe("1.2.4"), `^The extension probe differs between station1 and station3\.$`},
		{"", `^The extension probe is configured on station1, but not on station3\.$`},
		{last.separateProbe("1.2.3", "write"), `^The extension probe differs between station1 and station3\.$`},
		{last.separateProbe("1.2.3"), `^$`},
	} {
		must(c.T, last.Stop())
		last.configure(c.settings, step.block)
		c.Start(c.T, c.Members[2])
		last.Process = c.Members[2].Process
		c.AwaitSeen(c.T)
		c.projects[0].awaitCritical("extensions", step.problem)
		last.awaitCritical("extensions", step.problem)
	}
}
