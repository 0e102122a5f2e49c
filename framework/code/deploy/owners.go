package deploy

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/code/sources/scriptpath"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/id"
)

// Claim records how a deployment changed the owners of another project's source, so that a rollback can reverse the change.
type Claim struct {
	Joined    bool     `json:"joined,omitzero"`     // the deploying project was not an owner before
	Displaced []string `json:"displaced,omitempty"` // the projects that lost the source
}

// owns reports whether the deploying project owns a source. A request without a project owns the sources that no project owns.
func (p *Plan) owns(object id.Object) bool {
	owners := p.state.Owners[object]
	return slices.Contains(owners, p.request.Project) || len(owners) == 0 && p.request.Project == ""
}

func (p *Plan) otherOwners(object id.Object) []string {
	return slices.DeleteFunc(slices.Clone(p.state.Owners[object]), func(name string) bool { return name == p.request.Project })
}

// remove plans to take a source out of service. If another project owns the source, it stays, and this project only gives up its share.
func (p *Plan) remove(path string, running sources.Served) {
	switch object := objectOf(path); {
	case len(p.otherOwners(object)) == 0:
		p.set.Remove = append(p.set.Remove, path)
	case p.owns(object) && running.Version > 0:
		p.Disowned = append(p.Disowned, Change{Object: object, Path: path, Action: Disown, Before: running.Version, After: running.Version})
	}
}

// planOwners determines the owners after the deployment, and adds a conflict for each source that it would take from another project.
func (p *Plan) planOwners() {
	p.owners, p.claims = maps.Clone(p.state.Owners), map[id.Object]Claim{}
	for _, path := range p.set.Remove {
		delete(p.owners, objectOf(path))
	}
	for i := range p.steps {
		if s := &p.steps[i]; s.Action == sources.Remove && !scriptpath.IsModule(s.Path) { // the object keeps the project's data
			p.owners[s.Object] = p.state.Owners[s.Object]
		}
	}
	for _, c := range p.Disowned {
		p.owners[c.Object] = p.otherOwners(c.Object)
	}
	mentioned := p.mentioned()
	for i := range p.steps {
		if s := &p.steps[i]; mentioned[s.Object] && s.Action != sources.Remove {
			p.claim(s)
		}
	}
	for object, c := range p.target.Claims {
		switch {
		case !p.owns(object): // it has been transferred again
		case c.Joined:
			p.owners[object] = union(p.otherOwners(object), c.Displaced...)
		default:
			p.owners[object] = union(p.owners[object], c.Displaced...)
		}
	}
}

// claim plans the ownership of a source that is part of the release.
func (p *Plan) claim(s *sources.Step) {
	others := p.otherOwners(s.Object)
	identical := s.Hash == cmp.Or(s.BeforeHash, p.state.Deployed[s.Object].Hash) && !p.Static[s.Object].changed()
	switch {
	case len(others) == 0:
	case identical && scriptpath.IsModule(s.Path):
		if !p.owns(s.Object) {
			p.claims[s.Object] = Claim{Joined: true}
		}
	case identical && (!p.request.Force || p.request.Rollback): // a script has only one owner
		if !p.request.Rollback {
			message := fmt.Sprintf("this script still belongs to the project %q, which can change or prune it; "+
				"force the deployment to transfer ownership", others[0])
			p.Warnings = model.MergeWarnings(p.Warnings, []model.Warning{{File: s.Path, Line: 1, Message: message}})
		}
		return
	default:
		p.Conflicts = append(p.Conflicts, Conflict{Object: s.Object, Path: s.Path, Owners: others})
		p.claims[s.Object] = Claim{Joined: !p.owns(s.Object), Displaced: others}
		others = nil
	}
	p.owners[s.Object] = union(others, p.request.Project)
}

// union returns the given project names sorted, without duplicates and without the empty name.
func union(names []string, more ...string) []string {
	all := slices.Concat(names, more)
	slices.Sort(all)
	return slices.DeleteFunc(slices.Compact(all), func(name string) bool { return name == "" })
}
