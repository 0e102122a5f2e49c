//go:build slow || external || browser || soak

package undo_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/sdk/testenv"
)

// This file applies the model to tenants and their mounted instances. The model predicts every refusal, so a station cannot pass by
// refusing. After a refusal, an operation checks that nothing has changed, and then overrides the refusal if an operator could.

var tenantOperations = []operation[*saas]{
	{"create a tenant", 3, (*saas).createAnyTenant},
	{"call", 6, onInstance(func(m *model) { m.write(0) })},
	{"edit", 2, onInstance((*model).editKey)},
	{"erase", 1, onInstance((*model).eraseKeys)},
	{"undo", 3, onInstance((*model).undoChanges)},
	{"undo to a time", 2, onInstance((*model).undoToTime)},
	{"undo past a migration", 1, (*saas).undoMigration},
	{"undo in a tenant's rooms", 1, func(s *saas) { s.undoRelease(roomsOf(s.randomTenant())) }},
	{"undo in all instances", 2, func(s *saas) { s.undoRelease(s.randomScriptID() + ":") }},
	{"migrate", 2, func(s *saas) { s.on(s.randomScriptID(), (*model).addMigration) }},
	{"roll back", 2, func(s *saas) { s.changeCode(s.randomScriptID(), (*model).rollBackScript) }},
	{"go back past a migration", 1, (*saas).rollBackMigration},
	{"delete a room", 1, (*saas).deleteRoom},
	{"delete a tenant", 2, func(s *saas) { s.deleteTenant(s.randomTenant(), s.oneIn(3)) }},
	{"delete all tenants", 1, func(s *saas) { s.deleteTenants(scriptOf(s.randomTenant()), s.oneIn(3)) }},
	{"give a name to another customer", 1, (*saas).reuseName},
	{"back up", 2, func(s *saas) { s.backUpAll() }},
	{"restore a tenant", 2, func(s *saas) { s.restoreArchive(s.selectTenant()) }},
	{"restore all tenants", 1, func(s *saas) { s.restoreArchive(s.selectTenants()) }},
	{"restore everything", 1, (*saas).restoreEverything},
	{"interrupt a restore", 1, func(s *saas) { s.interruptRestore(s.selectEverything, s.selectEverything, s.selectTenants) }},
	{"interrupt a copy", 1, func(s *saas) { s.interruptRestore(s.selectCopies) }},
	{"rename a tenant", 1, (*saas).renameTenant},
	{"copy a tenant", 2, (*saas).copyTenant},
	{"move all tenants", 1, (*saas).moveTenants},
	{"reverse a restore", 2, (*saas).reverseRestore},
	{"restart", 1, (*saas).restart},
}

// The IDs are as easy to confuse as possible: one name is a prefix of the other, and two scripts mount the same rooms.
var (
	tenantIDs = []string{"crew:ada", "crew:adam", "team:ada", "team:adam"}
	roomNames = []string{"a", "b"}
	scriptIDs = []string{"room", "crew", "team"}
)

// instanceScripts holds the code that each script adds to scriptText.
var instanceScripts = map[string]string{
	"room": instanceText + `object.instances = { max = 2 }`,
	"crew": instanceText + tenantText + `object.host = "*.crew.example"`,
	"team": instanceText + tenantText + `object.host = "*.team.example"`,
}

const instanceText = `
object.access = { GET = "public" }
function setup(request) files.put("owner", request.owner) end
function PUT(request) setup(request) end
route("POST /count", function() state.set("writes", state.get("writes", 0) + 1, { ttl = 86400 }) end) -- a ttl keeps it out of the history
function GET(_, call)
  return { release = release, owner = files.get("owner"), tenant = call.tenant, customer = call.customer, state = state.all() }
end
`

const tenantText = `
object.instances = { max = 2, create = "setup", index = "a:1" }
object.mounts = { ["/rooms"] = "room" }
function object.before(_, call) call.customer = files.get("owner") end
`

// view is the response to a visitor.
type view struct {
	Release  int
	Owner    string // of the instance
	Customer string // the owner of the site, according to its guard
	Tenant   string
	State    values
}

// contents describes the scripts and instances of a station or a backup.
type contents struct {
	objects map[string]data // by ID
	// lives tells apart the tenants that have had an ID. A deleted tenant's entry stays, and becomes 0 when its name is released.
	lives map[string]int
}

func (c contents) has(object string) bool { return c.objects[object].values != nil }

// list returns the IDs with a prefix, sorted.
func (c contents) list(prefix string) (ids []string) {
	for _, object := range slices.Sorted(maps.Keys(c.objects)) {
		if strings.HasPrefix(object, prefix) {
			ids = append(ids, object)
		}
	}
	return ids
}

func (c contents) tenants() []string { return slices.Concat(c.list("crew:"), c.list("team:")) }

// remove deletes a tenant and its rooms.
func (c contents) remove(tenant string, release bool) {
	for _, object := range append(c.list(roomsOf(tenant)), tenant) {
		delete(c.objects, object)
	}
	if release && c.lives[tenant] != 0 {
		c.lives[tenant] = 0
	}
}

func scriptOf(object string) string { return strings.Split(object, ":")[0] }

// roomsOf returns the ID prefix of a tenant's rooms.
func roomsOf(tenant string) string { return "room:" + strings.Replace(tenant, ":", ".", 1) + "." }

// saas is the model of a station with tenants. The embedded model stands for one object at a time; see on.
type saas struct {
	*model
	contents
	visitor  *http.Client
	verified map[string]bool // the objects that the model has not touched since the last check
	newest   int             // the highest life so far
	archives []archive
	reversal *archive // saved by the latest restore
}

// newSaaS creates the scripts and two tenants.
func newSaaS(m *model) *saas {
	s := &saas{model: m, contents: contents{map[string]data{}, map[string]int{}}, visitor: m.hostClient(), verified: map[string]bool{}}
	for _, name := range scriptIDs {
		s.objects[name] = newData()
		s.on(name, func(m *model) { m.release(script{name: name}) })
	}
	s.createTenant("team:ada")
	s.createTenant("team:adam")
	return s
}

func runTenants(m *model) {
	s := newSaaS(m)
	s.equal("status of a visitor's write", s.visit(http.MethodPost, "team:ada", "/").Status/100, 4)
	s.backUpAll()
	for _, step := range shuffled(s.rand, tenantOperations) {
		s.note("-- %s", step.name)
		step.run(s)
		if s.oneIn(40) { // migrations and deletions may still be running
			s.restart()
		}
		s.checkAll()
		for len(s.tenants()) < 2 {
			s.createAnyTenant()
		}
	}
	hits := cacheHits(s.target)
	testenv.Until(s.t, "visitors get cached responses", func() bool {
		clear(s.verified)
		s.checkAll()
		return cacheHits(s.target) > hits
	})
}

// on runs an operation of the embedded model on a script or an instance.
func (s *saas) on(object string, run func(*model)) {
	code := s.objects[scriptOf(object)]
	s.object, s.data = object, s.objects[object].clone()
	s.script, s.version, s.versions, s.highest = code.script, code.version, slices.Clone(code.versions), code.version
	run(s.model)
	s.objects[object] = s.data
	delete(s.verified, object)
}

func onInstance(run func(*model)) func(*saas) {
	return func(s *saas) {
		object := s.randomInstance()
		if d := s.objects[object]; d.isHot() {
			s.on(scriptOf(object), func(m *model) { m.release(m.sameMigrations()) })
		}
		s.on(object, run)
	}
}

func (s *saas) randomTenant() string   { return pick(s.model, s.tenants()...) }
func (s *saas) randomScriptID() string { return scriptOf(s.randomInstance()) }

// randomInstance returns a tenant or a room. It creates the room if necessary.
func (s *saas) randomInstance() string {
	if s.oneIn(2) {
		return s.randomTenant()
	}
	return s.randomRoom(s.randomTenant())
}

func (s *saas) randomRoom(tenant string) string {
	room := roomsOf(tenant) + pick(s.model, roomNames...)
	if !s.has(room) {
		s.create(room, http.MethodPut, "/objects/"+room, s.objects[tenant].owner)
		s.checkAll()
	}
	return room
}

// create sends the request that creates an instance, and then writes a few keys.
func (s *saas) create(object, method, path, owner string) {
	s.send(method, path, values{"owner": owner}, nil)
	s.objects[object] = newData()
	s.on(object, func(m *model) {
		m.owner = owner
		m.migrate() // on empty state, this only sets the markers
		m.addMoment()
		time.Sleep(time.Millisecond) // the resolution of an undo to a time
		m.write(0)
	})
}

func (s *saas) createAnyTenant() { s.createTenant(pick(s.model, tenantIDs...)) }

// createTenant creates a tenant with one room for a new customer, unless the tenant exists. It releases a retired name.
func (s *saas) createTenant(tenant string) {
	path, intruder := "/api/objects/"+tenant+"/create", values{"owner": "intruder"}
	if s.has(tenant) {
		s.wantCode("object_exists", http.MethodPost, path, intruder)
		return
	}
	if s.lives[tenant] != 0 {
		s.wantCode("name_retired", http.MethodPost, path, intruder)
		s.checkAll()
		s.deleteTenant(tenant, true)
	}
	s.newest++
	s.lives[tenant] = s.newest
	s.create(tenant, http.MethodPost, path, fmt.Sprint("customer ", s.newest))
	s.randomRoom(tenant)
}

func (s *saas) deleteRoom() {
	room := s.randomRoom(s.randomTenant())
	s.send(http.MethodDelete, "/api/objects/"+room, nil, nil)
	delete(s.objects, room)
}

func releaseQuery(release bool) string {
	if release {
		return "?release=true"
	}
	return ""
}

func (s *saas) deleteTenant(tenant string, release bool) {
	s.send(http.MethodDelete, "/api/objects/"+tenant+releaseQuery(release), nil, nil)
	s.remove(tenant, release)
}

func (s *saas) deleteTenants(script string, release bool) {
	var done apitypes.InstancesVisited
	s.send(http.MethodDelete, "/api/objects/"+script+"/instances"+releaseQuery(release), nil, &done)
	s.equal("refusals in "+encode(done), done.Refused, 0)
	for _, tenant := range tenantIDs {
		if scriptOf(tenant) == script {
			s.remove(tenant, release)
		}
	}
}

// changeCode is like on, but first waits for the script's background update, during which a refusal has another error code.
func (s *saas) changeCode(script string, run func(*model)) {
	testenv.Until(s.t, "the instances of "+script+" are up to date", func() bool {
		var status struct{ Instances apitypes.InstancesStatus }
		s.send(http.MethodGet, "/api/objects/"+script+"/status", nil, &status)
		return !status.Instances.Updating && status.Instances.Failed == 0
	})
	s.on(script, run)
}

func (s *saas) rollBackMigration() {
	script := s.randomScriptID()
	s.on(script, (*model).addMigration)
	s.checkAll()
	s.changeCode(script, func(m *model) { m.rollBackTo(m.beforeMigration()) })
}

// undoMigration takes one instance back to before a new migration, which must then run again without a call.
func (s *saas) undoMigration() {
	object := s.randomInstance()
	before := s.objects[object].moments
	s.on(scriptOf(object), (*model).addMigration)
	s.checkAll()
	s.on(object, func(m *model) { m.undoTo(before[len(before)-1], scope{}, false) })
}

// undoRelease lets a new version write to all instances of a script, rolls it back, and undoes it in those with an ID prefix. If later
// changes conflict in all of them, it starts over.
func (s *saas) undoRelease(prefix string) {
	script := scriptOf(prefix)
	for len(s.list(prefix)) == 0 {
		s.randomInstance()
	}
	var done apitypes.InstancesVisited
	for done.Changed == 0 {
		s.on(script, func(m *model) { m.release(m.sameMigrations()) })
		bad := s.version
		for _, object := range s.list(script + ":") {
			s.on(object, func(m *model) { m.write(0) })
		}
		s.on(script, func(m *model) { m.rollBackTo(m.versions[len(m.versions)-2]) })
		s.on(pick(s.model, s.list(prefix)...), (*model).editKey)
		s.checkAll()
		done = s.undoAll(prefix, fmt.Sprint("version=", bad), func(c change) bool { return c.Version == bad })
	}
	if s.oneIn(2) {
		s.checkAll()
		s.undoAll(prefix, "request_id="+done.RequestID, func(c change) bool { return c.RequestID == done.RequestID })
	}
}

// undoAll undoes changes in the instances with an ID prefix. Exactly those with a conflict must be refused.
func (s *saas) undoAll(prefix, query string, selects func(change) bool) (done apitypes.InstancesVisited) {
	script, names, _ := strings.Cut(prefix, ":")
	s.send(http.MethodPost, "/api/objects/"+script+"/instances/undo?name_prefix="+names+"&"+query, nil, &done)
	changed, refused := 0, 0
	for _, object := range s.list(prefix) {
		s.on(object, func(m *model) {
			edits, conflicts := m.plan("", m.undone("", selects))
			switch {
			case len(conflicts) > 0, m.splits(selects):
				refused++
			case len(edits) > 0:
				changed++
				m.commit(author{RequestID: done.RequestID, Actor: "operator"}, edits...)
			}
		})
	}
	s.equal("changed and refused instances in "+encode(done), []int{done.Changed, done.Refused}, []int{changed, refused})
	return done
}

// checkAll compares every page with the model, and the operator's view of each object that the model has touched.
func (s *saas) checkAll() {
	for _, script := range scriptIDs {
		for _, object := range s.list(script + ":") {
			if !s.verified[object] || !s.verified[script] {
				s.on(object, (*model).checkInstance)
			}
		}
		if !s.verified[script] {
			s.on(script, (*model).checkSource)
		}
		s.checkList(script)
	}
	for _, tenant := range tenantIDs {
		s.checkPage(tenant, tenant, "/")
		for _, name := range roomNames {
			s.checkPage(tenant, roomsOf(tenant)+name, "/rooms/"+name+"/")
		}
	}
	for object := range s.objects {
		s.verified[object] = true
	}
	time.Sleep(time.Millisecond) // the resolution of an undo to a time
}

func (m *model) checkInstance() {
	m.awaitBackgroundWork()
	m.checkState()
	m.checkHistory()
	m.addMoment()
}

// checkList checks which instances of a script exist, and waits until the index of tenants matches them.
func (s *saas) checkList(script string) {
	var page struct {
		Objects []struct {
			ID string `json:"object_id"`
		}
	}
	s.send(http.MethodGet, "/api/objects?prefix="+script+":", nil, &page)
	var ids []string
	index := values{}
	for _, o := range page.Objects {
		ids = append(ids, o.ID)
		index = withField(index, strings.TrimPrefix(o.ID, script+":"), s.objects[o.ID].values["a:1"])
	}
	s.equal("instances", ids, s.list(script+":"))
	if script != "room" {
		s.object = script
		testenv.Until(s.t, "the index of "+script+" is "+encode(index), func() bool { return reflect.DeepEqual(s.state(), index) })
	}
}

// checkPage checks what a visitor of a tenant's site sees of an instance. It leaves the response in the cache for the next step.
func (s *saas) checkPage(tenant, object, path string) {
	if !s.has(tenant) {
		s.equal("status of "+object, s.visit(http.MethodGet, tenant, path).Status, http.StatusNotFound)
		return
	}
	d := s.objects[object]
	want := view{Release: s.objects[scriptOf(object)].script.release, Owner: d.owner, Customer: s.objects[tenant].owner, State: values{}}
	maps.Copy(want.State, d.values)
	if object != tenant {
		want.Tenant = tenant
	}
	if s.has(object) && !s.verified[object] { // only a repeated request is cached
		s.checkView(object, s.visit(http.MethodGet, tenant, path), want)
	}
	s.checkView(object, s.visit(http.MethodGet, tenant, path), want)
}

func (s *saas) checkView(object string, r stationtest.Response, want view) {
	var got view
	if err := json.Unmarshal([]byte(r.Body), &got); err != nil || r.Status != http.StatusOK {
		s.t.Fatalf("page of %s: %s", object, r)
	}
	s.equal("page of "+object, got, want)
}

// visit sends a request to a tenant's site. The request is cross-site, so it has only a visitor's rights.
func (s *saas) visit(method, tenant, path string) stationtest.Response {
	script, name, _ := strings.Cut(tenant, ":")
	_, port, _ := strings.Cut(strings.TrimPrefix(s.url, "http://"), ":") // keeps the client from reusing a connection after a restart
	url := fmt.Sprintf("http://%s.%s.localhost:%s%s", name, script, port, path)
	return stationtest.Send(s.t, s.visitor, method, url, "", map[string]string{"Sec-Fetch-Site": "cross-site"})
}
