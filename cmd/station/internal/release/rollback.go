package release

import (
	"fmt"
	"maps"
	"slices"

	"github.com/dbbasic/station/cmd/station/internal/cli"
	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/sdk/id"
)

// action returns the plan's action for an object's script, or an empty string if the plan does not list it.
func (p *plan) action(object id.Object) string {
	i := slices.IndexFunc(p.Changes, func(c apitypes.DeployChange) bool { return c.ObjectID == object })
	if i < 0 {
		return ""
	}
	return p.Changes[i].Action
}

// planStaticRollback adds the static files of a rollback to its plan. It fails if the station lacks any of their contents.
func (s *Runner) planStaticRollback(p *plan) error {
	for _, object := range slices.Sorted(maps.Keys(p.Static)) {
		manifests := p.Static[object]
		c := staticChange{object: object, pending: &manifests}
		switch action := p.action(object); {
		case action == apitypes.DeployCreate: // its files are out of reach until it is back in service
		case action == apitypes.DeployPrune || manifests.Before == manifests.After:
			continue
		default:
			err := s.rollBackStatic(&c, true)
			if cli.ExitCode(err) == cli.NotFound { // the object has been deleted
				continue
			}
			if err != nil {
				return fmt.Errorf("%w\nnothing was rolled back", err)
			}
		}
		p.static = append(p.static, c)
	}
	return nil
}

// rollBackStatic carries out c.pending, if it is set, and notes the affected files in c.
func (s *Runner) rollBackStatic(c *staticChange, dryRun bool) error {
	if c.pending == nil {
		return nil
	}
	request := apitypes.RollbackStaticRequest{Before: c.pending.Before, After: c.pending.After, DryRun: dryRun}
	var done apitypes.StaticRolledBack
	if err := s.Station.Post(staticPath(c.object)+"/rollback", request, &done); err != nil {
		return fmt.Errorf("cannot roll back the static files of %s: %w", c.object, err)
	}
	c.revert, c.skip, c.remove = done.Reverted, done.Skipped, done.Obsolete
	if !dryRun {
		c.pending = nil
	}
	return nil
}

// storeManifests sends each object the manifests that a later rollback needs. The object then deletes the contents of older releases.
func (s *Runner) storeManifests(p *plan) error {
	for _, object := range slices.Sorted(maps.Keys(p.Static)) {
		if p.Rollback || p.action(object) == apitypes.DeployPrune {
			continue
		}
		request := apitypes.ManifestsRequest{Manifests: p.manifests[object]}
		if err := s.Station.Post(staticPath(object)+"/manifests", request, new(apitypes.StaticChanged)); err != nil {
			return fmt.Errorf("cannot record the static files of %s: %w", object, err)
		}
	}
	return nil
}
