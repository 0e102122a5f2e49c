package api

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/dbbasic/station/framework/api/apitypes"
	deploys "github.com/dbbasic/station/framework/code/deploy"
	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// deployTimeout is the time limit for planning or applying a deployment, including the tests of every script in the release.
const deployTimeout = 10 * time.Minute

// readDeployRequest decodes a release from the request body. It rejects unknown fields. If a misspelled "plan_id" were ignored, the station
// could apply a plan that the user has not confirmed.
func (x deploymentHandler) readDeployRequest() (deploys.Request, error) {
	media, _, err := contentType(x.req.r.Header.Get("Content-Type"))
	var c model.Call
	if err == nil && media != "multipart/form-data" {
		err = x.req.readContent(&c, media)
	}
	if err != nil {
		return deploys.Request{}, err
	}
	if !isJSON(c.Type) {
		return deploys.Request{}, errs.New(errs.Unsupported, "", `Send the release as JSON: {"files": {"shop.lua": "…"}}.`)
	}
	var sent apitypes.DeployRequest
	if err := jsonFields(c.Body, "deployment", &sent); err != nil {
		return deploys.Request{}, err
	}
	author, _ := x.req.actor()
	pulled := map[string]deploys.Pulled{}
	for path, file := range sent.Pulled {
		pulled[path] = deploys.Pulled(file)
	}
	static := map[id.Object]deploys.StaticChange{}
	for object, c := range sent.Static {
		static[object] = deploys.StaticChange(c)
	}
	return deploys.Request{
		Project:  sent.Project,
		Static:   static,
		Files:    sent.Files,
		Pulled:   pulled,
		Rollback: sent.Rollback,
		Target:   sent.DeploymentID,
		Prune:    sent.Prune,
		Force:    sent.Force,
		Discard:  sent.Discard,
		Author:   author,
		Message:  sent.Message,
		Commit:   sent.Commit,
		PlanID:   sent.PlanID,
	}, checkKnownFields(c.Body, &apitypes.DeployRequest{})
}

// planDeployment serves POST /api/deployments/plan.
func (x deploymentHandler) planDeployment(ctx context.Context, _ id.Object, _ args) (*apitypes.DeployPlan, error) {
	r, err := x.readDeployRequest()
	if err != nil {
		return nil, err
	}
	p, err := x.Deploy.Plan(ctx, r)
	if err != nil {
		return nil, err
	}
	settings, variables := x.Deploy.Sources.Settings, map[string]apitypes.DeployVariable{}
	for name, setting := range settings.Listed {
		variables[name] = apitypes.DeployVariable{Setting: setting, Set: settings.Env[name] != "" || settings.Outgoing.Secrets[name] != ""}
	}
	notes := p.Notes()
	if err := x.Backups.CheckFinished(ctx, ""); err != nil { // a refusal would block an urgent fix
		notes = append(notes, sources.Note{Warning: true, Message: errs.From(err).Text() + " A restore may replace this deployment."})
	}
	return &apitypes.DeployPlan{
		PlanID:       p.ID,
		Ready:        p.Ready(),
		Changed:      p.Changed(),
		RollsBack:    p.RollsBack,
		Changes:      convertAll(p.Items, toPlannedChange),
		Conflicts:    convertAll(p.Conflicts, toDeployConflict),
		Problems:     convertAll(p.Problems, toDeployProblem),
		ProblemCount: p.ProblemCount,
		Notes:        toNotes(notes),
		Warnings:     toWarnings(p.Warnings),
		Prunable:     orEmpty(p.Prunable),
		Disowned:     orNil(convertAll(p.Disowned, func(c *deploys.Change) string { return c.Path })),
		Static:       toStaticChanges(p.Static),
		Variables:    variables,
		TestsPassed:  p.Passed,
		TestsFailed:  p.Failed,
		TestsSkipped: p.Skipped,
	}, nil
}

// createDeployment serves POST /api/deployments.
func (x deploymentHandler) createDeployment(ctx context.Context, _ id.Object, _ args) (*apitypes.Deployed, error) {
	r, err := x.readDeployRequest()
	if err != nil {
		return nil, err
	}
	d, err := x.Deploy.Deploy(ctx, r)
	if err != nil {
		return nil, err
	}
	if d == nil {
		x.req.entry.Detail = "unchanged"
		return &apitypes.Deployed{Confirmation: confirm("No changes: the station already runs this release")}, nil
	}
	x.req.entry.Target = strconv.FormatUint(d.Number, 10)
	x.req.entry.Detail = fmt.Sprintf("changes: %d", len(d.Changes))
	if d.RollsBack > 0 {
		x.req.entry.Detail += fmt.Sprintf(", rolls back deployment %d", d.RollsBack)
	}
	if r.Force {
		x.req.entry.Detail += ", forced"
	}
	live := confirm(fmt.Sprintf("Deployment %d is live", d.Number))
	return &apitypes.Deployed{Confirmation: live, Deployment: new(toDeployment(d)), Notes: toNotes(d.Notes)}, nil
}

// deployments serves GET /api/deployments. The cursor is the number of the last deployment on the previous page.
func (x deploymentHandler) deployments(_ context.Context, _ id.Object, p args) (*apitypes.DeploymentList, error) {
	n := p.number("limit", 20)
	all, err := x.Deploy.List()
	if err != nil {
		return nil, err
	}
	if cursor, ok := p["cursor"]; ok {
		before, err := strconv.ParseUint(cursor, 10, 64)
		if err != nil {
			return nil, badCursor()
		}
		all = slices.DeleteFunc(all, func(d deploys.Deployment) bool { return d.Number >= before })
	}
	page := &apitypes.DeploymentList{}
	if len(all) > n {
		all = all[:n]
		page.NextCursor = strconv.FormatUint(all[n-1].Number, 10)
	}
	page.Deployments, page.Count = convertAll(all, toDeployment), len(all)
	return page, nil
}

// findDeployment returns the deployment specified in the request path.
func (x deploymentHandler) findDeployment() (*deploys.Deployment, error) {
	number, err := strconv.ParseUint(x.req.r.PathValue("n"), 10, 64)
	if err != nil {
		return nil, errs.New(errs.NotFound, "no_such_deployment",
			"%q is not a deployment number. Deployments are numbered from 1.", clip(x.req.r.PathValue("n")))
	}
	return x.Deploy.Get(number)
}

// deployment serves GET /api/deployments/{n}.
func (x deploymentHandler) deployment(context.Context, id.Object, args) (*apitypes.DeploymentResponse, error) {
	d, err := x.findDeployment()
	if err != nil {
		return nil, err
	}
	return &apitypes.DeploymentResponse{Deployment: toDeployment(d)}, nil
}

// deploymentDiff serves GET /api/deployments/{n}/diff.
func (x deploymentHandler) deploymentDiff(ctx context.Context, _ id.Object, _ args) error {
	d, err := x.findDeployment()
	if err != nil {
		return err
	}
	var diff bytes.Buffer
	if err := x.Deploy.Diff(ctx, &diff, d); err != nil {
		return err
	}
	x.req.sendText("text/plain; charset=utf-8", diff.Bytes())
	return nil
}

// sourceTree serves GET /api/sources.
func (x deploymentHandler) sourceTree(ctx context.Context, _ id.Object, _ args) (*apitypes.SourceTree, error) {
	t, err := x.Deploy.Tree(ctx)
	if err != nil {
		return nil, err
	}
	return &apitypes.SourceTree{Files: convertAll(t.Files, toSourceFile), Removed: orEmpty(t.Removed)}, nil
}

func toSourceFile(f *deploys.File) apitypes.SourceFile {
	return apitypes.SourceFile{
		Path:         f.Path,
		ObjectID:     f.Object,
		Owners:       orNil(f.Owners),
		Content:      f.Text,
		Hash:         deploys.HashOf(f.Text),
		DeployedHash: deploys.HashOf(f.Deployed),
	}
}

func toDeployment(d *deploys.Deployment) apitypes.Deployment {
	return apitypes.Deployment{
		DeploymentID: d.Number,
		Timestamp:    apitypes.Time(d.Time),
		Author:       d.Author,
		Message:      d.Message,
		Commit:       d.Commit,
		RollsBack:    d.RollsBack,
		RolledBackBy: d.RolledBackBy,
		Project:      d.Project,
		Static:       toStaticChanges(d.Static),
		Unfinished:   d.Unfinished,
		Changes:      convertAll(d.Changes, toDeployChange),
	}
}

func toStaticChanges(changes map[id.Object]deploys.StaticChange) map[id.Object]apitypes.StaticChange {
	all := map[id.Object]apitypes.StaticChange{}
	for object, c := range changes {
		all[object] = apitypes.StaticChange(c)
	}
	return all
}

func toDeployChange(c *deploys.Change) apitypes.DeployChange {
	return apitypes.DeployChange{
		ObjectID: c.Object,
		Path:     c.Path,
		Module:   c.IsModule(),
		Action:   string(c.Action),
		Before:   c.Before,
		After:    c.After,
	}
}

func toPlannedChange(item *deploys.Item) apitypes.DeployChange {
	c := toDeployChange(&item.Change)
	c.Files, c.Uses, c.Hosts, c.PastMigrations = orNil(item.Files), orNil(item.Uses), orNil(item.Hosts), orNil(item.PastMigrations)
	c.FinishedMigrations = item.FinishedMigrations
	if len(item.OrphanedJobs) > 0 {
		c.OrphanedJobs = item.OrphanedJobs
	}
	if len(item.OrphanedMessages) > 0 {
		c.OrphanedMessages = item.OrphanedMessages
	}
	for _, m := range item.Migrations {
		c.Migrations = append(c.Migrations, apitypes.DeployMigration(m))
	}
	return c
}

func toNotes(notes []sources.Note) []apitypes.DeployNote {
	return orNil(convertAll(notes, func(n *sources.Note) apitypes.DeployNote { return apitypes.DeployNote(*n) }))
}

func toDeployConflict(c *deploys.Conflict) apitypes.DeployConflict {
	return apitypes.DeployConflict{
		ObjectID:     c.Object,
		Path:         c.Path,
		Owners:       c.Owners,
		Removed:      c.Removed,
		Author:       c.Author,
		Timestamp:    apitypes.Time(c.Time),
		VersionID:    c.Version,
		OlderModules: c.OlderModules,
	}
}

func toDeployProblem(p *deploys.Problem) apitypes.DeployProblem {
	return apitypes.DeployProblem{Check: string(p.Check), ObjectID: p.Object, Path: p.Path, Line: p.Line, Name: p.Name, Message: p.Message}
}
