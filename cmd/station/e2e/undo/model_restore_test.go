package undo_test

import (
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/dbbasic/station/framework/api/apitypes"
)

// This file contains the operations that back up, restore and rename tenants.

// archive is a backup, together with the part of it to restore.
type archive struct {
	contents
	tar     string // empty for a backup that a restore has saved
	query   string
	sources map[string]string // for each tenant to restore, its ID in the backup
	scripts bool              // the scripts are restored too
}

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
	for tenant := range a.lives {
		if name, ok := strings.CutPrefix(tenant, script); ok {
			a.sources[as+name] = tenant
		}
	}
	return a
}

func (s *saas) restoreTenant() {
	a := pick(s.model, s.archives...)
	tenant := pick(s.model, a.tenants()...)
	s.restoreArchive(a.one(tenant, tenant))
}

func (s *saas) restoreTenants() {
	a := pick(s.model, s.archives...)
	script := scriptOf(pick(s.model, a.tenants()...))
	s.restoreArchive(a.all(script, script))
}

func (s *saas) restoreEverything() {
	a := pick(s.model, s.archives...)
	a.sources, a.scripts = map[string]string{}, true
	for tenant := range a.lives {
		a.sources[tenant] = tenant
	}
	s.restoreArchive(a)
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

// renameTenant restores a backup of one tenant under another ID, and then usually deletes the original.
func (s *saas) renameTenant() {
	a, tenant := s.snapshot(), s.randomTenant()
	a.tar = s.send(http.MethodGet, "/api/backup/"+tenant, nil, nil).Body
	others := slices.DeleteFunc(slices.Clone(tenantIDs), func(other string) bool { return other == tenant })
	s.restoreArchive(a.one(tenant, pick(s.model, others...)))
	if !s.oneIn(3) {
		s.checkAll()
		s.deleteTenant(tenant, false)
	}
}

func (s *saas) renameTenants() {
	from, to := "team", "crew"
	if scriptOf(s.randomTenant()) == to {
		from, to = to, from
	}
	s.restoreArchive(s.backUpAll().all(from, to))
	s.checkAll()
	s.deleteTenants(from, false)
}

// reverseRestore reverses the latest restore, which may be a reversal or a rename, and may be many steps ago.
func (s *saas) reverseRestore() {
	if s.reversal == nil {
		s.restoreTenant()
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
		if s.lives[tenant] != 0 && s.lives[tenant] != a.lives[source] && (a.tar != "" || a.has(source)) {
			return true
		}
	}
	return false
}

// restoreArchive restores a selection. It uses force only after the station has refused the restore without it.
func (s *saas) restoreArchive(a archive) {
	s.note("restore %v from %v with the lives %v, over the lives %v", a.sources, a.list(""), a.lives, s.lives)
	method, path := http.MethodPut, "/api/restore?replace=true"+a.query
	if a.tar == "" {
		method = http.MethodPost
	}
	if s.needsForce(a) {
		s.wantCode("other_instance", method, path, a.tar)
		s.checkAll()
		path += "&force=true"
	}
	events := strings.Split(s.send(method, path, a.tar, nil).Body, "data: ")
	var last apitypes.RestoreEvent
	if err := json.Unmarshal([]byte(events[len(events)-1]), &last); err != nil || last.Result == nil {
		s.t.Fatalf("the restore failed: %s", events)
	}
	s.reversal = new(s.snapshot())
	s.reversal.query, s.reversal.scripts = "&backup_id="+last.Result.SavedAs, a.scripts
	if a.scripts {
		for _, script := range scriptIDs {
			s.on(script, func(m *model) { m.replaced(backup{project: project{data: a.objects[script]}}) })
		}
	}
	for _, tenant := range slices.Sorted(maps.Keys(a.sources)) {
		s.restored(a, a.sources[tenant], tenant)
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
	s.copyInstance(a, source, tenant)
	for _, room := range a.list(roomsOf(source)) {
		s.copyInstance(a, room, strings.Replace(room, roomsOf(source), roomsOf(tenant), 1))
	}
}

func (s *saas) copyInstance(a archive, from, to string) {
	d, script := a.objects[from].clone(), scriptOf(to)
	d.imported()
	switch {
	case script != scriptOf(from):
		d.renumber(func(uint64) uint64 { return 0 })
	case a.scripts:
		d.renumber(func(version uint64) uint64 { return version + s.objects[script].version - a.objects[script].version })
	}
	s.objects[to] = d
	delete(s.verified, to)
}
