package sources

import (
	"context"
	"runtime"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/observe"
	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// DryRun is a request to run a call on copies of the objects, so that nothing changes.
type DryRun struct {
	Call    model.Call   // for a replay or a job, only Object and RequestID are used
	Job     string       // name of a job to run as if it were due, instead of Call
	Replay  string       // request ID of a recorded call to run, instead of Call
	Draft   *Publication // if not nil, Draft.Text and Draft.Files replace the object's source
	Replies []Reply      // responses for http.fetch, in the order of the requests
}

// Reply is a canned response to a request that a dry run does not send.
type Reply struct {
	Status int
	Header []model.Field
	Body   []byte
	Error  string // if set, the request fails and the other fields are ignored
}

// maxDryRuns returns the maximum number of concurrent dry runs. Half of the CPUs stay free for real calls.
func maxDryRuns() int { return max(1, runtime.GOMAXPROCS(0)/2) }

// DryRun runs a call without changing anything. If the call itself fails, its error is reported in the result. DryRun returns
// errs.Source for a draft that could not be saved, errs.NotFound or errs.Invalid for a job that cannot run, and any error
// from Options.RecordedCall.
func (r *Runner) DryRun(ctx context.Context, t DryRun) (*model.DryRunResult, error) {
	select {
	case r.dryRuns <- struct{}{}:
		defer func() { <-r.dryRuns }()
	case <-ctx.Done():
		e := errs.Wrap(errs.Busy, "sources.DryRun", ctx.Err(), "Too many dry runs are in progress. Try again later.")
		e.RetryAfter = time.Second
		return nil, e
	}
	run := kernel.DryRun{Call: t.Call, Job: t.Job}
	if t.Replay != "" {
		var err error
		run.Call, run.Memo, err = r.m.RecordedCall(t.Call.Object, t.Replay)
		if err != nil {
			return nil, err
		}
		run.Call.RequestID = t.Call.RequestID
	}
	runs, _ := r.m.Lookup(t.Call.Object.Script()) // zero for a new object
	if t.Draft != nil {
		var err error
		t.Draft.Object = t.Draft.Object.Script()
		if runs, err = r.loadDraft(ctx, *t.Draft); err != nil {
			return nil, err
		}
		run.Draft = runs.Script
	}
	for i := range t.Replies {
		run.Responses = append(run.Responses, replyResponse(&t.Replies[i]))
	}
	result := &model.DryRunResult{Call: run.Call, Version: runs.Version}
	result.Err = r.admitDryRun(ctx, &run, runs.Script)
	if result.Err == nil {
		result = r.m.Kernel.Try(ctx, run)
	}
	c := result.Call
	if t.Job != "" {
		if c.Job == nil { // there is no job to run
			return nil, result.Err
		}
		c.Caller = id.Caller{Roles: []string{id.RoleOperator}} // only operators can dry-run jobs
	}
	if result.Err != nil {
		result.Err = r.m.Access.CallerError(result.Err, c)
	}
	if t.Replay != "" {
		live, err := r.m.Access.DeclaredBy(ctx, t.Call.Object)
		if err != nil {
			return nil, err
		}
		// A draft can mask more names, but cannot unmask names that the live version or the failed version masks.
		observe.RedactDryRun(slices.Concat(live.Redact, run.Call.Redact, result.Call.Redact), result)
	}
	if t.Draft != nil {
		result.Warnings = runs.Script.Warnings()
		result.ErrorPage = func(values []model.Field) ([]byte, error) {
			return r.m.Access.ErrorPageOf(ctx, runs.Script, result.Call.Caller, values)
		}
	}
	return result, nil
}

// admitDryRun is like Admit, but for a dry run, whose script may be a draft.
func (r *Runner) admitDryRun(ctx context.Context, t *kernel.DryRun, draft *Script) error {
	c := &t.Call
	switch {
	case !c.Visitor, c.Guard:
		return nil
	case t.Draft != nil:
		return r.m.Access.AdmitScript(ctx, draft, c.Caller, c.Object, c.Method, c.Route)
	}
	return r.m.Access.Admit(ctx, c.Caller, c.Object, c.Method, c.Route)
}

func replyResponse(r *Reply) outgoing.Response {
	response := outgoing.Response{Status: r.Status, Header: map[string]string{}, Body: outgoing.Plain(string(r.Body)), Error: r.Error}
	for _, f := range r.Header {
		response.Header[f.Name] = f.Value
	}
	return response
}
