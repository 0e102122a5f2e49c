package deploy

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Conflict is a file that has changed on the station since it was last deployed and would be overwritten by a deployment, or a
// source that the deployment would take from another project.
type Conflict struct {
	Object  id.Object
	Path    string
	Owners  []string // the other projects that own the source; if there are any, the fields below are zero
	Removed bool     // the script or module is no longer in service; the fields below are zero

	// The version that last changed the file.
	Version uint64
	Author  string
	Time    time.Time

	// OlderModules is set if the object was rolled back and therefore uses older versions of some modules. It lists the paths of the
	// modules whose older versions the deployment would replace.
	OlderModules []string
}

func (c *Conflict) err() error {
	if len(c.Owners) > 0 {
		return errs.New(errs.Conflict, "deployment_conflict", "Nothing was deployed because %s belongs to the project %q. "+
			`Rename the file, correct the "project" setting, or force the deployment to transfer ownership.`, c.Path, c.Owners[0])
	}
	author := cmp.Or(c.Author, "an unknown author")
	what, remedy := "changed on the station by "+author, "Pull the change"
	switch {
	case c.Removed:
		what = "removed from the station"
	case len(c.OlderModules) > 0:
		what, remedy = "rolled back to an older "+c.OlderModules[0]+" by "+author, "Revert the module in the release"
	}
	return errs.New(errs.Conflict, "deployment_conflict",
		"Nothing was deployed because %s was %s. %s, or force the deployment to overwrite the change.", c.Path, what, remedy)
}

// Pulled identifies a change made on the station that the client has already fetched. It includes the hash of the last deployed text, so it
// stops matching once a different text is deployed. If the file is later rolled back to the pulled text, the rollback counts as a new
// change.
type Pulled struct {
	Hash         string // empty if the file was removed
	DeployedHash string // empty if the file was never deployed, or was removed
}

// HashOf returns the hash of a file's text, or an empty string if there is no such file.
func HashOf(text string) string {
	if text == "" {
		return ""
	}
	return storage.Hash([]byte(text))
}

// findConflicts performs a three-way comparison of each file in a source: the last deployed text, the text on the station and the text in
// the release. A source that was never deployed has no deployed text, so overwriting a file is a conflict unless the file was seeded.
func (m *Manager) findConflicts(ctx context.Context, p *Plan, s *sources.Step, server sources.Served) ([]Conflict, error) {
	base, wasDeployed := p.state.Deployed[s.Object]
	if server.Version == 0 {
		if pulled, seen := p.request.Pulled[s.Path]; !wasDeployed || s.Action == sources.Remove || seen && pulled.Hash == "" {
			return nil, nil
		}
		if _, err := m.Sources.Lookup(s.Object); err == nil { // the source is broken rather than removed, and the release replaces it
			return nil, nil
		}
		return []Conflict{{Object: s.Object, Path: s.Path, Removed: true}}, nil
	}
	if restored, err := m.isRestored(ctx, p, server); restored || err != nil {
		return nil, err
	}
	if s.Held && server.Version != base.Version {
		c, err := m.rollbackConflict(ctx, p, server)
		if err != nil || len(c.OlderModules) > 0 {
			return []Conflict{c}, err
		}
	}
	before, err := m.deployedFiles(ctx, server, base)
	if err != nil {
		return nil, err
	}
	current, next := filesOf(s.Path, server.Text), filesOf(s.Path, nextSource(s))
	var all []Conflict
	for _, name := range differing(current, next) {
		text, exists := current[name]
		if !exists || text == before[name] || p.request.Pulled[name] == (Pulled{HashOf(text), HashOf(before[name])}) {
			continue
		}
		v, err := m.lastChange(ctx, server, name, text)
		if err != nil {
			return nil, err
		}
		if wasDeployed || v.Message != sources.SeedMessage {
			all = append(all, Conflict{Object: s.Object, Path: name, Version: v.Number, Author: v.Author, Time: v.Time})
		}
	}
	return all, nil
}

// isRestored reports whether a restore has dropped the versions that the last deployments stored, and the source is again what those
// deployments replaced without a conflict. It then has no change that the project lacks.
func (m *Manager) isRestored(ctx context.Context, p *Plan, server sources.Served) (bool, error) {
	for _, d := range p.earlier {
		i := slices.IndexFunc(d.Changes, func(c Change) bool { return c.Object == server.Object })
		if i < 0 {
			continue
		}
		c := d.Changes[i]
		if c.Forced || c.After == server.Version {
			return false, nil
		}
		if _, err := m.source(ctx, c.Object, c.After); !errs.Is(err, errs.NotFound) {
			return false, nil // the ordinary comparison reports a version that it needs and cannot read
		}
		if before, err := m.source(ctx, c.Object, c.Before); !errs.Is(err, errs.NotFound) {
			return storage.Hash(before) == server.Hash, err
		}
	}
	return false, nil
}

// rollbackConflict returns the conflict that arises when a deployment would replace the older module versions that a rolled-back object
// uses. Pulling does not resolve this conflict because a project can hold only one version of each module.
func (m *Manager) rollbackConflict(ctx context.Context, p *Plan, server sources.Served) (Conflict, error) {
	v, err := m.Sources.Reader.Stored(ctx, server.Object, server.Version)
	if err != nil {
		return Conflict{}, err
	}
	c := Conflict{Object: server.Object, Path: server.Path, Version: v.Number, Author: v.Author, Time: v.Time}
	for _, use := range v.Uses {
		if use.Skips == 0 {
			continue
		}
		older, err := m.Sources.Reader.Stored(ctx, use.Module, use.Version)
		if err != nil {
			return Conflict{}, err
		}
		next, _ := m.Sources.Lookup(use.Module) // a module that is skipped is in service
		if i := slices.IndexFunc(p.steps, func(s sources.Step) bool { return s.Object == use.Module }); i >= 0 {
			next = p.steps[i].Served
		}
		if next.Hash != older.Hash {
			c.OlderModules = append(c.OlderModules, next.Path)
		}
	}
	return c, nil
}

// deployedFiles returns the files of a source as they were last deployed. It returns nil if the source was never deployed or has since been
// deleted and recreated.
func (m *Manager) deployedFiles(ctx context.Context, server sources.Served, base deployed) (map[string]string, error) {
	if server.Hash == base.Hash {
		return filesOf(server.Path, server.Text), nil
	}
	source, err := m.source(ctx, server.Object, base.Version)
	if errs.Is(err, errs.NotFound) {
		return nil, nil
	}
	return filesOf(server.Path, source), err
}

// nextSource returns the source that a step puts into service, or nil if the step is a removal.
func nextSource(s *sources.Step) []byte {
	if s.Action == sources.Remove {
		return nil
	}
	return s.Text
}

// source returns the text of a version, or nil for version 0.
func (m *Manager) source(ctx context.Context, object id.Object, number uint64) ([]byte, error) {
	if number == 0 {
		return nil, nil
	}
	v, err := m.Sources.Reader.Stored(ctx, object, number)
	return v.Text, err
}

// lastChange returns the version that introduced a file's current text. This is not always the newest version, since later versions might
// have changed only other files or modules.
func (m *Manager) lastChange(ctx context.Context, s sources.Served, name, text string) (found storage.Version, err error) {
	const maxSearched = 100
	list, err := m.Sources.Reader.Versions(ctx, storage.VersionsQuery{Object: s.Object, Before: s.Version + 1, Limit: maxSearched})
	if err != nil {
		return found, err
	}
	for _, v := range list {
		if v.Hash != s.Hash && v.Hash != found.Hash {
			source, err := m.source(ctx, s.Object, v.Number)
			if err != nil || filesOf(s.Path, source)[name] != text {
				return found, err
			}
		}
		found = v
	}
	return found, nil
}
