package undo_test

import (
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
	if m.oneIn(2) {
		m.note("stop")
		m.station.Shutdown()
	} else {
		m.note("kill")
		m.station.Kill()
	}
	m.startAgain()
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

// replaced records in the model that the object was deleted and then recreated from a backup.
func (m *model) replaced(b backup) {
	m.data = b.clone()
	m.imported()
	m.newVersion()
	m.versions = m.versions[:len(b.versions)] // the restore adds none
	m.renumber(func(version uint64) uint64 { return version + m.version - b.version })
	for i := range m.undoable { // the records remain, but their versions are gone
		m.undoable[i].before = script{}
	}
}

// restoreDeleted deletes the object, and restores it from a backup that holds nothing else.
func (m *model) restoreDeleted() {
	b := m.randomBackup()
	m.wantCode("object_exists", http.MethodPut, "/api/restore", b.selection)
	m.api(http.MethodDelete, "", nil, nil)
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
	m.restore(b, "")
	m.deployed = b.deployed
	for i := range min(len(m.undoable), len(b.undoable)) { // the deployments in the backup can be undone again
		if m.undoable[i].id == b.undoable[i].id {
			m.undoable[i] = b.undoable[i]
		}
	}
}

func (m *model) restore(b backup, query string) {
	events := m.send(http.MethodPut, "/api/restore?replace=true"+query, b.backup, nil).Body
	if !strings.Contains(events, `"result"`) {
		m.t.Fatalf("the restore failed: %s", events)
	}
	m.replaced(b)
}

// interruptRestore kills the station during a restore. The object must then be either unchanged or fully restored, and a second restore
// must succeed.
func (m *model) interruptRestore() {
	b := m.randomBackup()
	body := strings.NewReader(b.backup)
	request, err := http.NewRequestWithContext(m.t.Context(), http.MethodPut, m.url+"/api/restore?replace=true", body)
	m.equal("error", err, nil)
	response, err := m.client.Do(request) // the response begins once the backup has been checked
	m.equal("error", err, nil)
	delay := time.Duration(m.rand.IntN(1 << m.rand.IntN(16)))
	m.note("kill %d µs into a restore", delay)
	time.Sleep(delay * time.Microsecond)
	m.station.Kill()
	_, _ = io.Copy(io.Discard, response.Body) // the stream may be cut off
	_ = response.Body.Close()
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
}

// rebuildStation discards the station and restores a backup on a new one, which has no tokens.
func (m *model) rebuildStation() {
	b := m.randomBackup()
	m.station.Kill()
	m.startEmpty()
	m.highest = 0
	m.restore(b, "")
	m.equal("live version", m.version, b.version)
	m.project, m.backups = b.cloneProject(), []backup{b}
	m.imported()
	for i := range m.tokens {
		m.tokens[i].revoked = true
	}
}
