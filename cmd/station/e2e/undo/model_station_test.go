//go:build slow || external || browser || soak

package undo_test

import (
	"bufio"
	"encoding/json"
	"io"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/sdk/testenv"
)

// This file contains the operations on the whole station.

// storage is an empty storage backend for one station.
type storage struct {
	flags []string
	// freeLease lets the next station take over without waiting. It is nil unless the storage is shared.
	freeLease func()
}

func (m *model) startEmpty() {
	m.storage, m.folder = m.newStorage(m.t), m.t.TempDir()
	m.start()
}

func (m *model) start() {
	m.station = launch(m.t, m.folder, m.storage.flags...)
	m.url = m.station.URL
}

// restart stops or kills the station and starts it again.
func (m *model) restart() {
	if m.listener != nil && !m.listener.ended {
		m.receiveEvents() // a station that stops may drop them
	}
	m.stopOrKill()
	m.startAgain()
}

func (m *model) stopOrKill() {
	if m.oneIn(2) {
		m.note("stop")
		m.station.Shutdown()
	} else {
		m.note("kill")
		m.station.Kill()
	}
}

// startAgain restarts the station after it has exited. On shared storage, it sometimes starts a station with an empty disk instead, which
// takes over.
func (m *model) startAgain() {
	if m.storage.freeLease != nil {
		m.storage.freeLease()
		if m.oneIn(2) {
			m.note("take over")
			m.folder = m.t.TempDir()
		}
	}
	m.endStream()
	m.start()
}

// token is a current or revoked token.
type token struct {
	name, secret string
	revoked      bool
}

// randomToken returns either a valid token or the identity of the local operator, which needs no secret.
func (m *model) randomToken() token {
	valid := slices.DeleteFunc(slices.Clone(m.tokens), func(t token) bool { return t.revoked })
	return pick(m, append(valid, token{name: "operator"})...)
}

// toggleToken revokes a token or creates a new one, possibly reusing the name of a revoked token.
func (m *model) toggleToken() {
	name := pick(m, "ann", "ann", "bob")
	i := slices.IndexFunc(m.tokens, func(t token) bool { return t.name == name && !t.revoked })
	if i < 0 {
		var created apitypes.NewToken
		m.send(http.MethodPost, "/api/tokens", apitypes.TokenRequest{Name: name, Can: []string{"call", "write"}}, &created)
		m.tokens = append(m.tokens, token{name: name, secret: created.Secret})
		return
	}
	m.send(http.MethodDelete, "/api/tokens/"+name, nil, nil)
	m.tokens[i].revoked = true
	if m.listener != nil && m.listener.token == name {
		m.endStream()
		m.checkStreamEnded()
	}
}

// backup holds a whole backup and a backup of the object that were taken at the same time.
type backup struct {
	project
	backup, selection string
}

// backUp backs up the station and the object, usually while one key is about to expire.
func (m *model) backUp() {
	m.write(50 * time.Millisecond)
	m.backups = append(m.backups, backup{
		project:   m.cloneProject(),
		backup:    m.send(http.MethodGet, "/api/backup", nil, nil).Body,
		selection: m.send(http.MethodGet, "/api/backup/"+m.object, nil, nil).Body,
	})
	m.note("backup of commit %d", m.commits)
}

func (m *model) randomBackup() backup {
	if len(m.backups) == 0 {
		m.backUp()
		m.check()
	}
	b := pick(m, m.backups...)
	m.note("use the backup of commit %d", b.commits)
	return b
}

// replaced records in the model that a restore has replaced the object, and returns the mapping of the backup's version numbers. A version
// keeps its number if the station has it, or if the restore is a reversal. If all of them do, the restore adds a copy of the newest.
func (m *model) replaced(from data, reversal bool) (renumber func(uint64) uint64) {
	var kept uint64
	for _, v := range from.versions {
		if reversal || slices.Contains(m.versions, v) {
			kept = v.number
		}
	}
	m.data = from.clone()
	m.newVersion()
	added := m.version - from.version
	renumber = func(version uint64) uint64 {
		if version <= kept {
			return version
		}
		return version + added
	}
	if kept < from.version {
		m.versions = m.versions[:len(from.versions)]
		m.renumber(renumber)
	}
	m.checkVersions()
	return renumber
}

// restoreDeleted deletes the object, and restores it from a backup that holds nothing else.
func (m *model) restoreDeleted() {
	b := m.randomBackup()
	m.wantCode("object_exists", http.MethodPut, "/api/restore", b.selection)
	m.api(http.MethodDelete, "", nil, nil)
	m.versions = nil
	b.backup = b.selection
	m.restore(b, "")
}

// restoreBackup restores either the whole backup or only the object. Restoring only the object leaves the deployment records unchanged.
func (m *model) restoreBackup() {
	b := m.randomBackup()
	if m.oneIn(2) {
		m.restoreAll(b)
	} else {
		m.restore(b, "&object="+m.object)
	}
}

func (m *model) restoreAll(b backup) {
	renumber := m.restore(b, "")
	m.deployed = b.deployed
	for i, d := range b.records { // the deployments in the backup can be undone again
		d.before.number, d.after.number = renumber(d.before.number), renumber(d.after.number)
		m.records[i] = d
	}
}

// restore restores a backup. An undo can then reach all of the backup's moments, but not the time between the backup and the restore.
func (m *model) restore(b backup, query string) (renumber func(uint64) uint64) {
	uncovered := time.Now().UTC().Format(time.RFC3339Nano)
	time.Sleep(time.Millisecond) // the resolution of an undo to a time
	m.sendRestore(http.MethodPut, "/api/restore?replace=true"+query, b.backup)
	m.wantCode("before_history", http.MethodGet, m.path("/history/undo?to="+uncovered), nil)
	return m.replaced(b.data, false)
}

// sendRestore sends a restore request that must succeed.
func (m *model) sendRestore(method, path, tar string) *apitypes.RestoreResult {
	last := lastEvent(strings.NewReader(m.send(method, path, tar, nil).Body), func(apitypes.RestoreEvent) {})
	if last.Result == nil {
		m.t.Fatalf("the restore failed: %s", encode(last))
	}
	return last.Result
}

// watchRestore sends a restore request, passes each event to watch as it arrives, and returns the last one.
func (m *model) watchRestore(method, path, tar string, watch func(apitypes.RestoreEvent)) apitypes.RestoreEvent {
	request, err := http.NewRequestWithContext(m.t.Context(), method, m.url+path, strings.NewReader(tar))
	m.equal("error", err, nil)
	response, err := m.client.Do(request)
	m.equal("error", err, nil)
	defer response.Body.Close() //nolint:errcheck // read-only
	m.note("%s %s: %d", method, path, response.StatusCode)
	m.equal("status of the restore", response.StatusCode, http.StatusOK)
	return lastEvent(response.Body, watch)
}

// lastEvent passes each event of a restore to watch, and returns the last one. The stream may be cut off.
func lastEvent(stream io.Reader, watch func(apitypes.RestoreEvent)) (last apitypes.RestoreEvent) {
	events := listener{lines: bufio.NewScanner(stream)}
	for {
		var e apitypes.RestoreEvent
		if !events.next(&e) {
			return last
		}
		watch(e)
		last = e
	}
}

// interruptRestore kills the station during a restore. The object must then be either unchanged or fully restored, and a second restore
// must succeed.
func (m *model) interruptRestore() {
	b := m.randomBackup()
	delay := time.Duration(m.rand.IntN(1 << m.rand.IntN(16)))
	m.note("kill %d µs into a restore", delay)
	m.watchRestore(http.MethodPut, "/api/restore?replace=true", b.backup, func(e apitypes.RestoreEvent) {
		if e.Preview != nil {
			time.Sleep(delay * time.Microsecond)
			m.station.Kill()
		}
	})
	m.startAgain()

	var page struct{ State values }
	testenv.Until(m.t, "the object is back", func() bool {
		r := m.request(http.MethodGet, m.path("/state"), nil)
		return r.Status == http.StatusOK && json.Unmarshal([]byte(r.Body), &page) == nil
	})
	if !reflect.DeepEqual(page.State, m.values) {
		m.equal("state after an interrupted restore", page.State, b.values)
	}
	m.restoreAll(b)
	m.equal("a restore is unfinished", m.hasUnfinishedRestore(), false)
}

// rebuildStation discards the station and restores a backup on a new one, which has no tokens.
func (m *model) rebuildStation() {
	b := m.randomBackup()
	m.station.Kill()
	m.startEmpty()
	m.highest, m.versions = 0, nil
	m.restore(b, "")
	m.equal("live version", m.version, b.version)
	m.project, m.backups = b.cloneProject(), []backup{b}
	for i := range m.tokens {
		m.tokens[i].revoked = true
	}
}
