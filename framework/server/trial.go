package server

import (
	"context"
	"runtime"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/framework/sources"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// mostTries is how many calls are tried at the same time: half of the processors stay free for real ones.
func mostTries() int { return max(1, runtime.GOMAXPROCS(0)/2) }

// Try makes a call that changes nothing. What the call itself failed with is in Tried. Errors: errs.Source
// for a draft that would not be saved; errs.NotFound and errs.Invalid for a job that cannot run; those of RecordedCall.
func (h *Host) Try(ctx context.Context, t sources.Trial) (*model.Tried, error) {
	select {
	case h.trying <- struct{}{}:
		defer func() { <-h.trying }()
	case <-ctx.Done():
		e := errs.Wrap(errs.Busy, "kernel.Try", ctx.Err(), "Too many dry runs are in progress; try again later.")
		e.RetryAfter = time.Second
		return nil, e
	}
	trial := kernel.Trial{Call: t.Call, Job: t.Job}
	if t.Repeats != "" {
		var err error
		if trial.Call, trial.Answers, err = h.RecordedCall(t.Call.Object, t.Repeats); err != nil {
			return nil, err
		}
		trial.Call.RequestID = t.Call.RequestID
	}
	runs, _ := h.objects.Look(t.Call.Object) // the zero value for one that does not exist yet
	if t.Draft != nil {
		var err error
		if runs, err = h.draft(ctx, *t.Draft); err != nil {
			return nil, err
		}
		trial.Draft = runs.Script
	}
	for i := range t.Replies {
		trial.Replies = append(trial.Replies, replied(&t.Replies[i]))
	}
	tried := &model.Tried{Call: trial.Call, Version: runs.Version}
	if tried.Err = h.admitTrial(ctx, &trial, runs.Script); tried.Err == nil {
		tried = h.dispatch.Try(ctx, trial)
	}
	c := tried.Call
	if t.Job != "" {
		if c.Job == nil { // there is none to run
			return nil, tried.Err
		}
		c.Caller = id.Caller{Roles: []string{id.RoleOperator}} // who alone hears of jobs, and may read why one fails
	}
	if tried.Err != nil {
		tried.Err = h.outward(tried.Err, c)
	}
	if t.Repeats != "" {
		live, err := h.Declared(ctx, t.Call.Object)
		if err != nil {
			return nil, err
		}
		// A draft adds names, but cannot unmask those of the live version or of the version that failed.
		redactTried(slices.Concat(live.Redact, trial.Call.Redact, tried.Call.Redact), tried)
	}
	if t.Draft != nil {
		tried.ErrorPage = func(values []model.Field) ([]byte, error) {
			return h.errorPage(ctx, runs.Script, tried.Call.Caller, values)
		}
	}
	return tried, nil
}

// admitTrial is Admit for a trial, whose script may be a draft.
func (h *Host) admitTrial(ctx context.Context, t *kernel.Trial, draft *sources.Script) error {
	c := &t.Call
	switch {
	case !c.Visitor:
		return nil
	case t.Draft != nil:
		return h.admits(ctx, draft, c.Caller, c.Object, c.Method, c.Route)
	}
	return h.Admit(ctx, c.Caller, c.Object, c.Method, c.Route)
}

func replied(r *sources.Reply) outgoing.Response {
	answer := outgoing.Response{Status: r.Status, Header: map[string]string{}, Body: outgoing.Plain(string(r.Body)), Error: r.Error}
	for _, f := range r.Header {
		answer.Header[f.Name] = f.Value
	}
	return answer
}
