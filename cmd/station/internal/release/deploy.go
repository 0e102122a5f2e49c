package release

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/dbbasic/station/cmd/station/internal/cli"
	"github.com/dbbasic/station/framework/api/apitypes"
)

// DeploymentsPath is the API path of a station's deployments.
const DeploymentsPath = "/api/deployments"

// Options holds the flags of "station deploy" and "station rollback".
type Options struct {
	DryRun   bool
	Prune    bool
	Force    bool
	Discard  bool
	Rollback bool
	Target   uint64 // see apitypes.DeployRequest.DeploymentID
	Message  string
}

// Deploy shows the plan for deploying the project or rolling back a deployment. If the checks pass and the user confirms, it applies the
// plan and waits for the migrations to finish.
func (s *Runner) Deploy(ctx context.Context, o Options) error {
	request, project, err := s.newRequest(ctx, o)
	if err != nil {
		return err
	}
	if o.Rollback {
		s.printf("Roll back on %s", s.Address)
	} else {
		s.printf("Deploy to %s", s.Address)
	}
	p := &plan{Options: o}
	if err := s.planStatic(project, p, request); err != nil {
		return err
	}
	if err := s.Station.Post(DeploymentsPath+"/plan", request, &p.DeployPlan); err != nil {
		return err
	}
	if p.Ready && o.Rollback {
		if err := s.planStaticRollback(p); err != nil {
			return err
		}
	}
	s.printPlan(p)
	switch {
	case !p.Ready:
		return p.refusal()
	case !p.Changed && len(p.static) == 0:
		s.printf("Nothing to deploy: the station is up to date.")
	case o.DryRun:
		s.printf("This was a dry run. Nothing was changed.")
	case o.Rollback:
		err = s.Confirm(fmt.Sprintf("Roll back deployment %d?", p.RollsBack))
	default:
		err = s.Confirm("Deploy?")
	}
	if err != nil || o.DryRun {
		return err
	}
	request.PlanID = p.PlanID
	err = s.apply(ctx, request, p)
	if o.Rollback && p.recorded > 0 {
		s.PrintReverse(fmt.Sprintf("station rollback --deployment %d", p.recorded))
	}
	return err
}

// newRequest returns the request for a deployment, and the project's contents. A rollback does not read the project.
func (s *Runner) newRequest(ctx context.Context, o Options) (*apitypes.DeployRequest, *contents, error) {
	request := &apitypes.DeployRequest{Project: s.Project.Name, Prune: o.Prune, Force: o.Force, Discard: o.Discard, Message: o.Message}
	if o.Rollback {
		request.Rollback, request.DeploymentID = true, o.Target
		return request, &contents{}, nil
	}
	project, err := s.Project.read()
	if err != nil {
		return nil, nil, err
	}
	request.Files, request.Pulled = project.sources, project.pulled
	var subject string
	request.Commit, subject = s.Project.gitCommit(ctx)
	if request.Message == "" {
		request.Message = subject
	}
	return request, project, nil
}

// apply carries out a confirmed plan. It does so even if the plan has no changes, because the station must still record that the project is
// up to date, and migrations from an earlier deployment may still be running.
func (s *Runner) apply(ctx context.Context, request *apitypes.DeployRequest, p *plan) error {
	for i := range p.static {
		c := &p.static[i]
		err := s.uploadStatic(c.object, c.early, p.Force)
		if err == nil && p.action(c.object) != apitypes.DeployCreate {
			err = s.rollBackStatic(c, false) // before the switch, so that repeating an interrupted rollback does not go back further
		}
		if isMigrating(err) { // this release may be the fix for a migration that never finishes
			c.early, c.late = nil, c.uploads()
		} else if err != nil {
			return fmt.Errorf("%w\nno script was changed", err)
		}
	}
	if err := s.switchScripts(request, p); err != nil {
		return err
	}
	// The remaining files are uploaded after the migrations because an object accepts no other changes while it is migrating.
	migrationErr := s.awaitMigrations(ctx, p.Changes)
	if err := s.finishFiles(p); err != nil {
		advice := `run "station deploy" again`
		if p.Rollback {
			advice = "deploy the earlier release from your project, because another rollback would go back further"
		}
		return errors.Join(migrationErr, fmt.Errorf("%w\nthe scripts are live, but not all static files are; %s", err, advice))
	}
	return migrationErr
}

// finishFiles completes the static files of all objects and prints the totals.
func (s *Runner) finishFiles(p *plan) error {
	if err := s.storeManifests(p); err != nil {
		return err
	}
	if err := s.planLeftovers(p); err != nil {
		return err
	}
	stored, deleted := 0, 0
	for _, c := range p.static {
		if err := s.finishStatic(&c, p.Force); err != nil {
			return err
		}
		stored += len(c.uploads()) + len(c.revert)
		deleted += len(c.remove)
	}
	switch {
	case stored+deleted == 0:
	case p.Rollback:
		s.printf("Static files: %d reverted, %d deleted.", stored, deleted)
	default:
		s.printf("Static files: %d uploaded, %d deleted.", stored, deleted)
	}
	return nil
}

// switchScripts makes the release's scripts live.
func (s *Runner) switchScripts(request *apitypes.DeployRequest, p *plan) error {
	var done apitypes.Deployed
	err := s.Station.Post(DeploymentsPath, request, &done)
	if cli.ExitCode(err) == cli.Unreachable || errors.Is(err, context.Canceled) {
		return fmt.Errorf("%w\nthe station applies either all of the release or none of it; "+
			"run \"station deployments\" to see whether it was applied", err)
	}
	if err != nil {
		return err
	}
	switch d := done.Deployment; {
	case d == nil:
		return nil
	case d.RollsBack > 0:
		p.recorded = d.DeploymentID
		s.printf("Deployment %d is live. It rolls back deployment %d.", d.DeploymentID, d.RollsBack)
	default:
		s.printf("Deployment %d is live.", d.DeploymentID)
	}
	s.PrintNotes(done.Notes)
	var hosts []string
	for _, c := range p.Changes {
		if c.Action != apitypes.DeployUnchanged && !c.Module && len(c.Hosts) > 0 {
			hosts = append(hosts, c.Hosts[0])
		}
	}
	if len(hosts) > 0 {
		s.printf("Updated sites: %s", summarize(hosts))
	}
	return nil
}

// maxNamed is the maximum number of items that a summary lists by name.
const maxNamed = 5

// summarize joins items with commas, abbreviating the list if it is long.
func summarize(items []string) string {
	if len(items) > maxNamed {
		items = append(slices.Clone(items[:maxNamed]), fmt.Sprintf("and %d more", len(items)-maxNamed))
	}
	return strings.Join(items, ", ")
}
