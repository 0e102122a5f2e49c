package api

import (
	"context"

	"github.com/dbbasic/station/framework/observe/health"
	"github.com/dbbasic/station/sdk/id"
)

// plugins serves GET /api/plugins.
func (x *exchange) plugins(context.Context, id.Object, args) (fields, error) {
	list := x.Plugins.Plugins()
	all := make([]fields, len(list))
	for i := range list {
		p := &list[i]
		all[i] = fields{
			"kind", p.Spec.Kind, "name", p.Spec.Name, "version", p.Info.Version, "healthy", p.Healthy(), "pid", some(p.PID), "up_since", some(p.Since),
			"problem", some(p.Problem), "restarts", p.Restarts, "last_problem", some(p.LastProblem), "last_problem_time", some(p.LastSeen),
		}
	}
	return fields{"plugins", all, "count", len(all)}, nil
}

// metrics answers /metrics, in the text format of Prometheus.
func (x *exchange) metrics(ctx context.Context, _ id.Object, _ args) (fields, error) {
	text, err := x.Views.Metrics(ctx)
	if err == nil {
		x.sendText("text/plain; version=0.0.4; charset=utf-8", text)
	}
	return nil, err
}

// ready answers as health does, but with 503 where something is missing.
func (x *exchange) ready(ctx context.Context, object id.Object, p args) (fields, error) {
	if err := x.checks().Ready(); err != nil {
		return nil, err
	}
	return x.health(ctx, object, p)
}

// health answers with 200 as long as the kernel answers, whatever is missing.
func (x *exchange) health(context.Context, id.Object, args) (fields, error) {
	h := x.checks()
	return fields{"station_id", x.station, "ready", h.Ready() == nil, "checks", rows(h.Checks, func(c *health.Check) fields {
		return fields{"name", c.Name, "ok", c.Problem == "", "problem", some(c.Problem)}
	})}, nil
}

// summary answers /health/summary, for the whole cluster.
func (x *exchange) summary(ctx context.Context, _ id.Object, _ args) (fields, error) {
	s := x.Views.Summary(ctx)
	return fields{"state", s.Grade, "sentence", s.Sentence, "reasons", rows(s.Reasons, func(r *health.Reason) fields {
		return fields{"kind", r.Kind, "state", r.Grade, "object_id", some(r.Object), "station_id", r.Station,
			"problem", r.Problem, "advice", some(r.Advice), "since", some(r.Since)}
	}), "others", s.Others}, nil
}

// checks says how the station is. Load balancers learn which check fails; the reason may quote
// logs and paths, and is for operators.
func (x *exchange) checks() health.Health {
	h := x.Views.Health()
	for i := range h.Checks {
		if h.Checks[i].Problem != "" && x.allow(read, "") != nil {
			h.Checks[i].Problem = "The operator of the station can see why."
		}
	}
	return h
}
