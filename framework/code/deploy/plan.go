package deploy

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/code/sources/scriptpath"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Size limits, in bytes, for the strings in a Request.
const (
	MaxMessage = 1024
	MaxCommit  = 128
	MaxProject = 255
)

// Request describes a release. Paths are relative to the scripts folder.
type Request struct {
	Project string                     // the name of the project; if empty, the release claims no sources
	Static  map[id.Object]StaticChange // the static files on the station and in the release; other objects keep theirs

	Files  map[string]string // scripts, modules and embedded files by path; empty for a rollback
	Pulled map[string]Pulled // the station's files that the client has seen, by path

	Rollback bool   // go back to the sources from before the project's newest deployment that is in effect
	Target   uint64 // if not 0, the deployment to roll back instead; it must be the project's last one, and can be a rollback
	Prune    bool   // take sources out of service that the project deployed earlier but that are not in Files
	Force    bool   // overwrite conflicts, and see sources.Publication
	Discard  bool   // see sources.Publication

	Author  string
	Message string
	Commit  string
	PlanID  string // if not empty, the ID that the plan must have
}

// Plan describes what a Request would change, along with the results of the checks.
type Plan struct {
	ID        string // identifies the changes and the state of the station that they are based on
	RollsBack uint64 // the deployment that a rollback reverses
	Items     []Item // sorted by path
	Conflicts []Conflict
	Problems  []Problem
	Warnings  []model.Warning // likely mistakes, which do not stop the deployment; not set for a rollback
	Prunable  []string        // without Request.Prune, the paths that it would take out of service

	Disowned []Change                   // shared modules that the project gives up
	Static   map[id.Object]StaticChange // includes unchanged manifests

	Passed, Failed, Skipped int // numbers of tests
	ProblemCount            int // includes the problems that did not fit in Problems

	request     Request
	set         sources.ChangeSet
	steps       sources.Plan // in the same order as Items
	earlier     []Deployment // newest first
	state       state        // the state before the deployment
	fingerprint string       // the station's sources before the deployment

	target Deployment             // the deployment that a rollback reverses; otherwise zero
	owners map[id.Object][]string // state.Owners after the deployment
	claims map[id.Object]Claim

	// hotfixes holds the sources that a rollback reverts to a version that was edited directly on the station. These sources are not
	// recorded as deployed, so the next deployment again reports a conflict instead of silently overwriting the edit.
	hotfixes map[id.Object]bool
}

// Item is a planned Change.
type Item struct {
	Change
	*sources.Impact
	Files []string // for Create and Update, the paths of the script and embedded files that are new or differ
	Uses  []string // paths of the changed modules that the object uses
	Hosts []string // host names that the new version declares
}

// Plan returns what Deploy would do, without changing anything or blocking saves. Conflicts and failed checks are part of the
// plan. Plan returns errs.Invalid or errs.TooLarge for a malformed request, errs.Conflict if there is nothing to roll back, and
// errs.Unavailable while an earlier deployment is unfinished or the cluster has no leader.
func (m *Manager) Plan(ctx context.Context, r Request) (*Plan, error) { return m.plan(ctx, r, false) }

// plan implements Plan. If reuse is set, it skips the tests and dry runs that the plan identified by r.PlanID has recently passed.
func (m *Manager) plan(ctx context.Context, r Request, reuse bool) (*Plan, error) {
	if err := r.validate(); err != nil {
		return nil, err
	}
	if err := acquire(ctx, m.checking); err != nil {
		return nil, err
	}
	defer func() { <-m.checking }()
	p := &Plan{request: r}
	if err := m.compare(ctx, p); err != nil {
		return nil, err
	}
	if r.PlanID != "" && r.PlanID != p.ID {
		return nil, errPlanChanged
	}
	passed := reuse && m.reusePassed(p)
	if !passed && !r.Rollback {
		for i := range p.steps {
			p.Warnings = model.MergeWarnings(p.Warnings, p.steps[i].Warnings())
		}
	}
	if passed || !p.Ready() {
		return p, nil
	}
	if err := m.dryRun(ctx, p); err != nil {
		return nil, err
	}
	if !p.Ready() {
		return p, nil
	}
	if err := m.test(ctx, p); err != nil {
		return nil, err
	}
	if p.Ready() {
		m.setPassed(p)
	}
	return p, nil
}

func (r *Request) validate() error {
	switch {
	case len(r.Message) > MaxMessage || !utf8.ValidString(r.Message):
		return badBundle("The deployment's message must be valid UTF-8 and at most %d bytes long.", MaxMessage)
	case len(r.Commit) > MaxCommit || !utf8.ValidString(r.Commit):
		return badBundle("The deployment's commit must be valid UTF-8 and at most %d bytes long.", MaxCommit)
	case len(r.Project) > MaxProject || !utf8.ValidString(r.Project):
		return badBundle("The project's name must be valid UTF-8 and at most %d bytes long.", MaxProject)
	case r.Rollback && (len(r.Files) > 0 || len(r.Static) > 0 || r.Prune):
		return badBundle("A rollback request cannot include files or set prune. It only uses sources that are already on the station.")
	case !r.Rollback && r.Target != 0:
		return badBundle("Only a rollback request can name a deployment.")
	}
	return nil
}

// current returns the up-to-date deployment records. In a cluster, it first waits until this station has applied the registry's changes to
// the deployed sources, all modules and the given files.
func (m *Manager) current(ctx context.Context, files []sources.File) (*history, error) {
	if m.Registry == nil {
		if err := m.checkFinished(); err != nil {
			return nil, err
		}
		return m.history()
	}
	if err := m.Registry.Sync(ctx); err != nil {
		return nil, err
	}
	h, err := m.history()
	if err != nil {
		return nil, err
	}
	objects := slices.Collect(maps.Keys(h.State.Deployed))
	if len(h.Deployments) > 0 {
		objects = append(objects, h.Deployments[0].objects()...)
	}
	for _, f := range files {
		objects = append(objects, objectOf(f.Path))
	}
	for _, s := range m.Registry.Sources() {
		if scriptpath.IsModule(s.Path) {
			objects = append(objects, s.Object)
		}
	}
	if behind := m.catchUp(ctx, objects); behind != "" {
		return nil, errs.New(errs.Unavailable, "", "This station has not applied the newest version of %q yet. Try again.", behind)
	}
	return h, nil
}

func objectOf(path string) id.Object {
	object, _, _ := scriptpath.Name(path) // the path has been validated
	return object
}

// compare fills in the parts of a plan that need no tests or dry runs: the changes, the conflicts and the guard's refusals.
func (m *Manager) compare(ctx context.Context, p *Plan) (err error) {
	if !p.request.Rollback {
		if p.set.Files, err = parseBundle(p.request.Files); err != nil {
			return err
		}
	}
	server, h, err := m.snapshot(ctx, p)
	if err != nil {
		return err
	}
	if p.request.Rollback {
		err = m.reverse(ctx, p, h, server)
	} else {
		p.findPrunable(server)
	}
	if err != nil {
		return err
	}
	p.set.Message = p.request.Message
	p.set.Force = p.request.Force
	p.set.Preview = true
	if p.steps, err = m.Sources.Check(ctx, p.set); err != nil {
		return err
	}
	if m.Sources.Fingerprint() != p.fingerprint {
		return errPlanChanged
	}
	slices.SortFunc(p.steps, func(a, b sources.Step) int { return cmp.Compare(a.Path, b.Path) })
	if err := p.planStatic(); err != nil {
		return err
	}
	p.planOwners()
	mentioned := p.mentioned()
	for i := range p.steps {
		s := &p.steps[i]
		if err := m.addItem(ctx, p, s, server[s.Object], mentioned[s.Object]); err != nil {
			return err
		}
	}
	p.ID = p.hash()
	return nil
}

// addItem adds a step to a plan, along with the step's refusal and conflicts. running is the source that the step replaces.
func (m *Manager) addItem(ctx context.Context, p *Plan, s *sources.Step, running sources.Served, mentioned bool) (err error) {
	item := newItem(s)
	if s.Err != nil {
		check := LoadCheck
		if errors.Is(s.Err, sources.ErrNeedsForce) {
			check = DataCheck
		}
		p.addProblem(check, s, "", errs.From(s.Err).Text(), errs.From(s.Err).Line)
	}
	var conflicts []Conflict
	if mentioned && s.Action != sources.Keep {
		conflicts, err = m.findConflicts(ctx, p, s, running)
	}
	item.Forced = len(conflicts) > 0
	p.Items = append(p.Items, item)
	p.Conflicts = append(p.Conflicts, conflicts...)
	return err
}

// snapshot returns the sources in service and the deployment records, and saves them in p as the state on which the plan is based. If a
// deployment is being applied, snapshot waits for it to finish.
func (m *Manager) snapshot(ctx context.Context, p *Plan) (map[id.Object]sources.Served, *history, error) {
	if err := acquire(ctx, m.applying); err != nil {
		return nil, nil, err
	}
	defer func() { <-m.applying }()
	h, err := m.current(ctx, p.set.Files)
	if err != nil {
		return nil, nil, err
	}
	p.state, p.earlier, p.fingerprint = h.State, h.Deployments, m.Sources.Fingerprint()
	server := map[id.Object]sources.Served{}
	for _, s := range m.Sources.All() {
		server[s.Object] = s
	}
	return server, h, nil
}

// mentioned returns the objects and modules that the release saves or removes, as opposed to those that it only relinks.
func (p *Plan) mentioned() map[id.Object]bool {
	all := map[id.Object]bool{}
	for _, f := range p.set.Files {
		all[objectOf(f.Path)] = true
	}
	for _, path := range p.set.Remove {
		all[objectOf(path)] = true
	}
	return all
}

// findPrunable finds the project's deployed sources that are no longer part of the release.
func (p *Plan) findPrunable(server map[id.Object]sources.Served) {
	inRelease := p.mentioned()
	for _, object := range slices.Sorted(maps.Keys(p.state.Deployed)) {
		s, inService := server[object]
		switch {
		case inRelease[object] || !p.owns(object):
		case p.request.Prune:
			p.remove(p.state.Deployed[object].Path, s)
		case inService:
			p.Prunable = append(p.Prunable, s.Path)
		}
	}
}

// reverse finds the deployment to roll back and sets the plan's sources to the versions that preceded it.
func (m *Manager) reverse(ctx context.Context, p *Plan, h *history, server map[id.Object]sources.Served) error {
	r := &p.request
	i := slices.IndexFunc(h.Deployments, func(d Deployment) bool { return d.Project == r.Project && (d.inEffect() || r.Target != 0) })
	if i < 0 {
		return errs.New(errs.Conflict, "nothing_to_roll_back",
			`There is no deployment to roll back in the project %q. Check the "project" setting against "station deployments".`, r.Project)
	}
	d := &h.Deployments[i]
	if r.Target != 0 && r.Target != d.Number {
		return errs.New(errs.Conflict, "nothing_to_roll_back", "Only the project's last deployment, %d, can be rolled back.", d.Number)
	}
	p.RollsBack, p.target, p.hotfixes = d.Number, *d, map[id.Object]bool{}
	for _, c := range d.Changes {
		p.hotfixes[c.Object] = c.Forced
		if c.Action == Create {
			p.remove(c.Path, server[c.Object])
			continue
		}
		v, err := m.Sources.Reader.Stored(ctx, c.Object, c.Before)
		switch {
		case errs.Is(err, errs.NotFound) && c.Action == Relink: // the object has been deleted
		case errs.Is(err, errs.NotFound):
			return errs.New(errs.Conflict, "nothing_to_roll_back",
				"Deployment %d cannot be rolled back because the earlier version of %s is no longer stored. "+
					"Deploy the earlier release from your project instead.", d.Number, c.Path)
		case err != nil:
			return err
		case slices.ContainsFunc(v.Uses, func(u storage.Use) bool { return u.Skips > 0 }): // the object had been rolled back
			p.set.Files = append(p.set.Files, sources.File{Path: c.Path, Source: v.Text, Holds: v.Uses})
			p.hotfixes[c.Object] = true
		case c.Action != Relink: // reverting the modules relinks their users
			p.set.Files = append(p.set.Files, sources.File{Path: c.Path, Source: v.Text})
		}
	}
	return nil
}

var actions = map[sources.Action]Action{
	sources.Create: Create,
	sources.Update: Update,
	sources.Relink: Relink,
	sources.Remove: Prune,
	sources.Keep:   Unchanged,
}

func newItem(s *sources.Step) Item {
	item := Item{Change: Change{Object: s.Object, Path: s.Path, Action: actions[s.Action], Before: s.Before, After: s.Version}}
	item.Impact = &s.Impact
	if s.Action == sources.Create || s.Action == sources.Update {
		item.Files = differing(filesOf(s.Path, s.BeforeText), filesOf(s.Path, s.Text))
	}
	if s.Action == sources.Update || s.Action == sources.Relink {
		item.Uses = s.Modules
	}
	item.Hosts = s.Hosts()
	return item
}

// hash returns the plan's ID. Any save on the station changes the ID because the save could affect the results of the checks.
func (p *Plan) hash() string {
	parts := []any{p.fingerprint, p.state.Last, p.RollsBack, p.request.Project, p.state.Owners, p.Disowned, p.Static}
	for i := range p.steps {
		parts = append(parts, p.Items[i].Change, p.steps[i].Hash)
	}
	return storage.Hash(mustMarshal(parts))
}

// Changed reports whether Deploy would record a deployment. A rollback is recorded even if it changes no sources, because otherwise the
// next rollback would select the same deployment instead of the one before it.
func (p *Plan) Changed() bool {
	return p.RollsBack > 0 || len(p.Disowned) > 0 || len(p.Conflicts) > 0 || len(p.staticChanges()) > 0 ||
		slices.ContainsFunc(p.Items, func(item Item) bool { return item.Action != Unchanged })
}

// Ready reports whether the plan can be applied.
func (p *Plan) Ready() bool { return p.obstacle() == nil }

// Notes describes the effects of the plan on migrations, jobs and messages.
func (p *Plan) Notes() []sources.Note { return p.steps.Notes(p.Ready()) }

// obstacle returns the first reason why the plan cannot be applied, or nil.
func (p *Plan) obstacle() error {
	if err := p.steps.Err(); err != nil {
		return err
	}
	if len(p.Problems) > 0 {
		return errs.New(errs.Conflict, "checks_failed", "Nothing was changed, because a check failed. %s", &p.Problems[0])
	}
	if len(p.Conflicts) > 0 && !p.request.Force {
		return p.Conflicts[0].err()
	}
	return nil
}

// deployment returns the record for the plan, or nil if nothing changes.
func (p *Plan) deployment() *Deployment {
	if !p.Changed() {
		return nil
	}
	d := &Deployment{
		Number:    p.state.Last + 1,
		Time:      time.Now().UTC().Truncate(time.Microsecond),
		Author:    p.request.Author,
		Message:   p.request.Message,
		Commit:    p.request.Commit,
		RollsBack: p.RollsBack,
		Project:   p.request.Project,
		Changes:   slices.Clone(p.Disowned),
		Static:    p.staticChanges(),
		Claims:    p.claims,
	}
	for _, item := range p.Items {
		if item.Action != Unchanged {
			d.Changes = append(d.Changes, item.Change)
		}
	}
	slices.SortFunc(d.Changes, func(a, b Change) int { return cmp.Compare(a.Path, b.Path) })
	return d
}

// record returns a table update that marks the release's sources as deployed and adds d if it is not nil. The update fails if another
// deployment was recorded after the plan was made.
func (p *Plan) record(d *Deployment) func(records) (records, error) {
	return func(old records) (records, error) {
		h, err := decodeHistory(old)
		if err != nil {
			return nil, err
		}
		if h.State.Last != p.state.Last || !maps.EqualFunc(h.State.Owners, p.state.Owners, slices.Equal) {
			return nil, errPlanChanged
		}
		h.State.Owners = p.owners
		for object, c := range p.Static {
			h.State.Static[object] = c.After
		}
		mentioned := p.mentioned()
		maps.DeleteFunc(mentioned, func(object id.Object, _ bool) bool { return p.hotfixes[object] })
		for object := range mentioned {
			delete(h.State.Deployed, object)
		}
		for _, s := range p.steps {
			if mentioned[s.Object] && s.Action != sources.Remove {
				h.State.Deployed[s.Object] = deployed{Path: s.Path, Version: s.Version, Hash: s.Hash}
			}
		}
		if d != nil {
			h.State.Last = d.Number
			h.Deployments = slices.Insert(h.Deployments, 0, *d)
			h.sort()
		}
		return h.encode(old), nil
	}
}
