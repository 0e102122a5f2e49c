package deploy

import (
	"context"
	"maps"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// StaticChange identifies an object's static files before and after a deployment. See model.Manifest.Hash.
type StaticChange struct {
	Before string `json:"before"`
	After  string `json:"after"`
}

func (c StaticChange) changed() bool { return c.Before != c.After }

// planStatic sets p.Static. The recorded manifest takes precedence over the files that the client found, because an interrupted deployment
// may have replaced some of them.
func (p *Plan) planStatic() error {
	p.Static = map[id.Object]StaticChange{}
	mentioned := p.mentioned()
	for object := range mentioned {
		if current, recorded := p.state.Static[object]; recorded {
			p.Static[object] = StaticChange{current, current}
		}
	}
	for object, c := range p.request.Static {
		if !mentioned[object] || !isManifest(c.Before) || !isManifest(c.After) {
			return badBundle("The static files of %q need a script in the release and valid manifest hashes.", object)
		}
		if current, recorded := p.state.Static[object]; recorded {
			c.Before = current
		}
		if c != (StaticChange{}) {
			p.Static[object] = c
		}
	}
	for object, c := range p.target.Static {
		if len(p.otherOwners(object)) == 0 || mentioned[object] {
			p.Static[object] = StaticChange{p.state.Static[object], c.Before}
		}
	}
	return nil
}

func isManifest(hash string) bool { return hash == "" || storage.IsHash(hash) }

// staticChanges returns the entries of p.Static in which the manifest changes.
func (p *Plan) staticChanges() map[id.Object]StaticChange {
	changes := maps.Clone(p.Static)
	maps.DeleteFunc(changes, func(_ id.Object, c StaticChange) bool { return !c.changed() })
	return changes
}

// inEffect reports whether d is neither a rollback nor rolled back.
func (d *Deployment) inEffect() bool { return d.RollsBack == 0 && d.RolledBackBy == 0 }

// reversible returns, by number, the deployments that the next model.KeptReleases rollbacks of each project would reverse.
func (h *history) reversible() map[uint64]Deployment {
	found, counts := map[uint64]Deployment{}, map[string]int{}
	for _, d := range h.Deployments {
		if d.inEffect() && counts[d.Project] < model.KeptReleases {
			counts[d.Project]++
			found[d.Number] = d
		}
	}
	return found
}

// Manifests returns the hashes of the manifests that an object must keep: its current one, and those that a rollback can go back to.
func (m *Manager) Manifests(ctx context.Context, object id.Object) ([]string, error) {
	h, err := m.current(ctx, nil)
	if err != nil {
		return nil, err
	}
	hashes := []string{h.State.Static[object]}
	for _, d := range h.reversible() {
		hashes = append(hashes, d.Static[object].Before)
	}
	return hashes, nil
}
