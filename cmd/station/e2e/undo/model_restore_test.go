//go:build slow || external || browser || soak

package undo_test

import (
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/dbbasic/station/framework/api/apitypes"
)

// This file contains the operations that back up, restore and copy tenants.

// archive is a backup, together with the part of it to restore.
type archive struct {
	contents
	tar     string // empty for a backup that a restore has saved
	query   string
	sources map[string]string // for each tenant to restore, its ID in the backup
	scripts bool              // the scripts are restored too
	covers  []string          // the scripts whose other tenants are deleted
}

func (a archive) isReversal() bool { return a.tar == "" }

func (s *saas) snapshot() archive {
	return archive{contents: contents{maps.Clone(s.objects), maps.Clone(s.lives)}, sources: map[string]string{}}
}

func (s *saas) backUpAll() archive {
	a := s.snapshot()
	a.tar = s.send(http.MethodGet, "/api/backup", nil, nil).Body
	s.archives = append(s.archives, a)
	s.note("backup of %v with the lives %v", a.list(""), a.lives)
	return a
}

// one selects a tenant, and the ID to restore it under.
func (a archive) one(tenant, as string) archive {
	a.sources, a.query = map[string]string{as: tenant}, "&object="+tenant
	if as != tenant {
		a.query += "&as=" + as
	}
	return a
}

// all selects a script's tenants, including the deleted ones, and the script to restore them under.
func (a archive) all(script, as string) archive {
	a = a.one(script+":*", as+":*")
	clear(a.sources)
	if as == script {
		a.covers = []string{script}
	}
	for tenant := range a.lives {
		if name, ok := strings.CutPrefix(tenant, script); ok {
			a.sources[as+name] = tenant
		}
	}
	return a
}

func (s *saas) selectTenant() archive {
	a := pick(s.model, s.archives...)
	tenant := pick(s.model, a.tenants()...)
	return a.one(tenant, tenant)
}

func (s *saas) selectTenants() archive {
	a := pick(s.model, s.archives...)
	script := scriptOf(pick(s.model, a.tenants()...))
	return a.all(script, script)
}

func (s *saas) selectEverything() archive {
	a := pick(s.model, s.archives...)
	a.sources, a.scripts, a.covers = map[string]string{}, true, scriptIDs
	for tenant := range a.lives {
		a.sources[tenant] = tenant
	}
	return a
}

func (s *saas) restoreEverything() {
	s.restoreArchive(s.selectEverything())
	if s.oneIn(2) {
		s.checkAll()
		s.reverseRestore()
	}
}

// reuseName gives a deleted tenant's name to a new customer, whom a restore of the earlier one must not replace.
func (s *saas) reuseName() {
	a, tenant := s.backUpAll(), s.randomTenant()
	s.deleteTenant(tenant, false)
	s.createTenant(tenant)
	s.wantCode("other_instance", http.MethodPut, "/api/restore?replace=true&object="+tenant, a.tar)
	for _, room := range a.list(roomsOf(tenant)) {
		s.wantCode("other_instance", http.MethodPut, "/api/restore?replace=true&force=true&object="+room, a.tar)
	}
}

// copyTenant restores a backup of one tenant under another ID, and then usually deletes the original.
func (s *saas) copyTenant() {
	a, tenant := s.snapshot(), s.randomTenant()
	a.tar = s.send(http.MethodGet, "/api/backup/"+tenant, nil, nil).Body
	others := slices.DeleteFunc(slices.Clone(tenantIDs), func(other string) bool { return other == tenant })
	s.restoreArchive(a.one(tenant, pick(s.model, others...)))
	if !s.oneIn(3) {
		s.checkAll()
		s.deleteTenant(tenant, false)
	}
}

var otherScript = map[string]string{"crew": "team", "team": "crew"}

// selectCopies selects a script's current tenants, to be restored under the other script. It frees the names there, so no force is needed.
func (s *saas) selectCopies() archive {
	from := scriptOf(s.randomTenant())
	s.deleteTenants(otherScript[from], true)
	return s.backUpAll().all(from, otherScript[from])
}

func (s *saas) moveTenants() {
	from := scriptOf(s.randomTenant())
	s.restoreArchive(s.backUpAll().all(from, otherScript[from]))
	s.checkAll()
	s.deleteTenants(from, false)
}

// reverseRestore reverses the latest restore, which may be a reversal or a copy, and may be many steps ago.
func (s *saas) reverseRestore() {
	if s.reversal == nil {
		s.restoreArchive(s.selectTenant())
		s.checkAll()
	}
	s.restoreArchive(*s.reversal)
}

// restart is like model.restart. A station that takes over with an empty disk lacks the backups that restores have saved.
func (s *saas) restart() {
	folder := s.folder
	s.model.restart()
	if s.folder != folder {
		s.reversal = nil
	}
}

// needsForce reports whether a restore would take a name from another tenant. A reversal may delete a tenant without force.
func (s *saas) needsForce(a archive) bool {
	for tenant, source := range a.sources {
		if s.lives[tenant] != 0 && s.lives[tenant] != a.lives[source] && (!a.isReversal() || a.has(source)) {
			return true
		}
	}
	return false
}

// restoreRequest returns the request that restores a selection. It uses force only after the station has refused the restore without it.
func (s *saas) restoreRequest(a archive) (method, path string) {
	s.note("restore %v from %v with the lives %v, over the lives %v", a.sources, a.list(""), a.lives, s.lives)
	method, path = http.MethodPut, "/api/restore?replace=true"+a.query
	if a.isReversal() {
		method = http.MethodPost
	}
	if s.needsForce(a) {
		s.wantCode("other_instance", method, path, a.tar)
		s.checkAll()
		path += "&force=true"
	}
	return method, path
}

func (s *saas) restoreArchive(a archive) {
	method, path := s.restoreRequest(a)
	s.restoredArchive(a, s.sendRestore(method, path, a.tar).SavedAs)
}

// maxAttempts limits how often a step is repeated because the station finished before the test could interfere.
const maxAttempts = 30

// interruptRestore stops or kills the station after a restore has changed some objects, reruns the restore, and sometimes reverses it.
func (s *saas) interruptRestore(selections ...func() archive) {
	for range maxAttempts {
		interrupted := s.tryToInterrupt(pick(s.model, selections...)())
		s.checkAll()
		if !interrupted {
			continue
		}
		if s.reversal != nil && s.oneIn(2) {
			s.reverseRestore()
		}
		return
	}
	s.t.Fatalf("none of %d restores was left unfinished", maxAttempts)
}

var firstReversal = regexp.MustCompile(`An earlier restore had not finished.*"station restore --backup ([^"]+)"`)

// tryToInterrupt restores a selection across a restart. It reports whether that took a second run.
func (s *saas) tryToInterrupt(a archive) bool {
	method, path := s.restoreRequest(a)
	folder, share := s.folder, s.rand.Float64()
	stop := sync.OnceFunc(s.stopOrKill)
	last := s.watchRestore(method, path, a.tar, func(e apitypes.RestoreEvent) {
		if !e.Saving && e.Done > int(share*float64(e.Total-1)) {
			stop()
		}
	})
	s.note("the last event was %.300s", encode(last))
	s.equal("the restore has changed objects", !last.Saving && last.Done > 0, true)
	s.startAgain()
	unfinished, saved := s.hasUnfinishedRestore(), ""
	if last.Result != nil || last.Error != nil { // otherwise the station may have got further than it reported
		s.equal("a restore is unfinished", unfinished, last.Error != nil)
	}
	if unfinished {
		warnings := strings.Join(s.sendRestore(method, path, a.tar).Warnings, "\n")
		match := firstReversal.FindStringSubmatch(warnings)
		if match == nil {
			s.t.Fatalf("the rerun does not name the first run's reversal: %s", warnings)
		}
		saved = match[1]
		s.equal("a restore is unfinished after the rerun", s.hasUnfinishedRestore(), false)
	}
	s.restoredArchive(a, saved)
	if saved == "" || s.folder != folder { // see restart
		s.reversal = nil
	}
	return unfinished
}

// restoredArchive records a finished restore in the model. saved is the ID of the backup that reverses it.
func (s *saas) restoredArchive(a archive, saved string) {
	s.reversal = new(s.snapshot())
	s.reversal.query, s.reversal.scripts, s.reversal.covers = "&backup_id="+saved, a.scripts, a.covers
	for _, tenant := range s.tenants() {
		if a.sources[tenant] == "" && slices.Contains(a.covers, scriptOf(tenant)) {
			s.reversal.sources[tenant] = tenant
			s.remove(tenant, false)
		}
	}
	for _, tenant := range slices.Sorted(maps.Keys(a.sources)) {
		s.restored(a, a.sources[tenant], tenant)
	}
	if !a.scripts {
		return
	}
	for _, script := range scriptIDs {
		var renumber func(uint64) uint64
		s.on(script, func(m *model) { renumber = m.replaced(a.objects[script], a.isReversal()) })
		for _, object := range s.list(script + ":") {
			s.on(object, func(m *model) { m.renumber(renumber) })
		}
	}
}

// restored records in the model that a tenant and its rooms were replaced by those of source.
func (s *saas) restored(a archive, source, tenant string) {
	life, stored := a.lives[source]
	if !stored && !s.has(tenant) {
		return
	}
	s.reversal.sources[tenant] = tenant
	s.remove(tenant, false)
	s.lives[tenant] = life
	if !a.has(source) {
		return
	}
	if source != tenant { // a copy is a tenant of its own
		s.newest++
		s.lives[tenant] = s.newest
	}
	s.copyWithRooms(a, source, tenant)
}

func (s *saas) copyWithRooms(a archive, source, tenant string) {
	s.copyInstance(a, source, tenant)
	for _, room := range a.list(roomsOf(source)) {
		s.copyInstance(a, room, strings.Replace(room, roomsOf(source), roomsOf(tenant), 1))
	}
}

func (s *saas) copyInstance(a archive, from, to string) {
	d := a.objects[from].clone()
	if scriptOf(to) != scriptOf(from) {
		d.renumber(func(uint64) uint64 { return 0 })
	}
	s.objects[to] = d
	delete(s.verified, to)
}
