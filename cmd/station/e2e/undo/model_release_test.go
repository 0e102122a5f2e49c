//go:build slow || external || browser || soak

package undo_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"

	"github.com/dbbasic/station/framework/api/apitypes"
)

// This file contains the operations on an object's script.

// project is everything that a backup contains.
type project struct {
	data
	deployed script       // differs from the live script after a hotfix
	records  []deployment // including the rollbacks, oldest first
	undoable []int        // indexes in records
}

type deployment struct {
	before, after savedVersion
	forced        bool // it overwrote a hotfix
}

func (p project) cloneProject() project {
	return project{p.clone(), p.deployed, slices.Clone(p.records), slices.Clone(p.undoable)}
}

func (p project) live() savedVersion { return savedVersion{p.version, p.script} }

// hasHotfix reports whether the live script has a change that no deployment made. A restore that only took back deployments is none.
func (p project) hasHotfix() bool {
	if p.script == p.deployed {
		return false
	}
	for _, d := range slices.Backward(p.records) {
		if d.forced || slices.Contains(p.versions, d.after) {
			break
		}
		if slices.Contains(p.versions, d.before) {
			return d.before.script != p.script
		}
	}
	return true
}

// sameMigrations returns a new script that has the same migrations and behavior as the live one.
func (m *model) sameMigrations() script {
	m.releases++
	return script{m.releases, m.script.migrations, m.script.broken, m.script.name}
}

// workingScript returns a new script, which sometimes has an additional migration. That migration is never broken.
func (m *model) workingScript() script {
	s := m.sameMigrations()
	s.broken = false
	if s.migrations < maxMigrations && m.oneIn(3) {
		s.migrations++
	}
	return s
}

// randomScript is like workingScript, but an added migration may be broken.
func (m *model) randomScript() script {
	s := m.workingScript()
	s.broken = s.migrations > m.script.migrations && m.oneIn(3)
	return s
}

func (m *model) saveScript() { m.release(m.randomScript()) }

func (m *model) release(s script) {
	m.save(s.text())
	m.wentLive(s)
}

// wentLive records in the model that a new script went live.
func (m *model) wentLive(s script) {
	if s != m.script || m.version == 0 {
		m.script = s
		m.newVersion()
	}
}

// newVersion checks that the model's script is live under a version number that was never used before.
func (m *model) newVersion() {
	m.awaitLive(m.script.text())
	var source apitypes.Source
	m.api(http.MethodGet, "/source", nil, &source)
	if source.Version <= m.highest {
		m.t.Fatalf("version %d is live, but the station has already had version %d", source.Version, m.highest)
	}
	m.version, m.highest = source.Version, source.Version
	m.versions = append(m.versions, savedVersion{m.version, m.script})
	m.note("version %d is %+v", m.version, m.script)
	m.endStream()
}

// addMigration releases a working script with one more migration, unless the live script has all of them.
func (m *model) addMigration() {
	s := m.sameMigrations()
	s.migrations, s.broken = min(s.migrations+1, maxMigrations), false
	m.release(s)
}

func (m *model) rollBackScript() {
	v := pickRecent(m, m.versions)
	if v.script == m.script {
		m.release(m.sameMigrations())
	}
	m.rollBackTo(v)
}

// goBackPastMigration rolls back to the newest version that lacks one of the live script's migrations.
func (m *model) goBackPastMigration() {
	if m.script.migrations == 0 {
		m.addMigration()
		m.check()
	}
	m.rollBackTo(m.beforeMigration())
}

func (m *model) beforeMigration() (newest savedVersion) {
	for _, v := range m.versions {
		if v.script.migrations < m.script.migrations && !v.script.broken {
			newest = v
		}
	}
	return newest
}

// rollBackTo rolls back to a version. If that goes back past a migration, every way to change the code must be refused without force.
func (m *model) rollBackTo(v savedVersion) {
	r := apitypes.RollbackRequest{VersionID: json.Number(fmt.Sprint(v.number))}
	if v.script.migrations < m.script.migrations {
		m.wantCode("past_migration", http.MethodPost, m.path("/rollback"), r)
		m.wantCode("past_migration", http.MethodPut, m.path("/source"), apitypes.SourceRequest{Code: new(v.script.text())})
		m.wantCode("past_migration", http.MethodPost, "/api/deployments", apitypes.DeployRequest{Files: m.files(v.script)})
		m.checkSource()
		r.Force = true
	}
	if !m.canRun(v.script) {
		m.wantCode("checks_failed", http.MethodPost, m.path("/rollback"), r)
		return
	}
	m.api(http.MethodPost, "/rollback", r, nil)
	m.wentLive(v.script)
}

func (m *model) files(s script) map[string]string {
	return map[string]string{m.object + ".lua": s.text()}
}

func (m *model) deployFirst() {
	m.deployed = m.sameMigrations()
	m.send(http.MethodPost, "/api/deployments", apitypes.DeployRequest{Files: m.files(m.deployed)}, nil)
	m.wentLive(m.deployed)
}

// deploy sends a request to make a script live and reports whether the deployment took place. It checks that the station rejects the
// request when it should.
func (m *model) deploy(r apitypes.DeployRequest, s script) bool {
	code, d := "", deployment{before: m.live(), forced: m.hasHotfix() && m.script != s}
	switch {
	case !r.Force && s.migrations < m.script.migrations:
		code = "past_migration"
	case !r.Force && d.forced:
		code = "deployment_conflict"
	case !m.canRun(s):
		code = "checks_failed"
	}
	m.note("deploy %+v", s)
	m.wantCode(code, http.MethodPost, "/api/deployments", r)
	if code == "" {
		m.wentLive(s)
		m.record(d)
	}
	return code == ""
}

// record adds a deployment that has just ended to the model, unless it changed nothing.
func (m *model) record(d deployment) {
	d.after = m.live()
	if d.after != d.before {
		m.records = append(m.records, d)
	}
}

func (m *model) deployScript() {
	s := m.randomScript()
	if m.deploy(apitypes.DeployRequest{Files: m.files(s), Force: !m.oneIn(4)}, s) {
		m.deployed, m.undoable = s, append(m.undoable, len(m.records)-1)
	}
}

func (m *model) rollBackDeployment() {
	if len(m.undoable) == 0 {
		return
	}
	last := len(m.undoable) - 1
	d := m.records[m.undoable[last]]
	r := apitypes.DeployRequest{Rollback: true, Force: m.oneIn(2)}
	if !slices.Contains(m.versions, d.before) { // a restore has dropped the version
		m.wantCode("nothing_to_roll_back", http.MethodPost, "/api/deployments", r)
		return
	}
	if !m.deploy(r, d.before.script) {
		return
	}
	m.undoable = m.undoable[:last]
	if !d.forced {
		m.deployed = d.before.script
	}
}

// pruneScript takes the object out of service and then rolls back that deployment.
func (m *model) pruneScript() {
	if !m.canRun(m.script) { // the undo would fail its checks
		return
	}
	if m.script != m.deployed {
		m.send(http.MethodPost, "/api/deployments", apitypes.DeployRequest{Files: m.files(m.script)}, nil)
		m.deployed = m.script
	}
	other := map[string]string{"other.lua": "function GET() end"}
	m.send(http.MethodPost, "/api/deployments", apitypes.DeployRequest{Files: other, Prune: true}, nil)
	if m.oneIn(3) {
		m.restart()
	}
	m.wantCode("not_found", http.MethodPost, "/objects/"+m.object, m.randomInput())
	// The data may have the marker of a migration that the script has dropped.
	m.send(http.MethodPost, "/api/deployments", apitypes.DeployRequest{Rollback: true, Force: true}, nil)
	d := deployment{before: m.live()}
	m.newVersion()
	m.record(d)
}
