package api

import (
	"context"
	"net/http"
	"time"

	"github.com/dbbasic/station/framework/cluster/membership"
	"github.com/dbbasic/station/framework/sources/scripttest"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// metadata serves GET /api/objects/{id}: what the script declares, then what the station knows.
func (x *exchange) metadata(ctx context.Context, object id.Object, _ args) (fields, error) {
	m, err := x.Sources.Metadata(ctx, x.Caller, object)
	if err != nil {
		return nil, err
	}
	var trouble, routes any
	if len(m.Routes) > 0 {
		routes = m.Routes
	}
	if t := m.SourceError; t != nil {
		trouble = fields{
			"kind", t.Kind, "timestamp", t.Time, "hash", some(t.Hash), "file", some(t.File), "line", some(t.Line),
			"message", t.Message, "serving_version", t.Serving,
		}
	}
	known := fields{
		"methods", append([]string{}, m.Methods...), "routes", routes, "object_id", m.Object, "source_path", m.Path, "source_version", m.Version, "hash", m.Hash,
		"log_count", m.Entries, "log_count_cut", some(m.MoreEntries), "version_count", m.Versions,
		"state_keys", append([]string{}, m.Keys...), "state_keys_cut", some(m.MoreKeys), "trouble", trouble,
	}
	return fields{"metadata", append(known.others(m.Declared), known...)}, nil
}

// status serves GET /api/objects/{id}/status.
func (x *exchange) status(ctx context.Context, object id.Object, _ args) (fields, error) {
	s, err := x.Kernel.Status(object)
	if err != nil {
		return nil, err
	}
	home := x.Cluster.Placement(ctx, object)
	return fields{
		"object_id", object, "running", s.Running, "queued", s.Queued, "warm", s.Warm, "ran_twice", s.Twice, "home", home.Station, "home_since", some(home.Since),
		"copies", rows(home.Replicas, func(c *membership.Replica) fields {
			if !c.Known {
				return fields{"station_id", c.Station}
			}
			return fields{"station_id", c.Station, "missing_commits", c.Missing}
		}),
	}, nil
}

// test serves POST /api/objects/{id}/test. It runs the tests of the draft in the body or, without a body, of the live version.
// Failed tests are part of a successful response, but a draft that could not be saved is an error.
func (x *exchange) test(ctx context.Context, object id.Object, _ args) (fields, error) {
	if x.r.Method != http.MethodPost || x.r.ContentLength == 0 { // the alias ?test=true is a GET
		report, err := x.Sources.Test(ctx, object)
		return reportFields(&report), err
	}
	p, err := x.sentSource(object)
	if err != nil {
		return nil, err
	}
	report, err := x.Sources.TestDraft(ctx, p)
	return reportFields(&report), err
}

func reportFields(report *scripttest.Report) fields {
	return fields{
		"object_id", report.Object, "test_count", len(report.Tests), "passed", report.Count(scripttest.Passed),
		"failed", report.Count(scripttest.Failed), "skipped", report.Count(scripttest.Skipped), "results", rows(report.Tests, testRow),
	}
}

func testRow(t *scripttest.Result) fields {
	why := "reason"
	if t.Outcome == scripttest.Failed {
		why = "error"
	}
	return fields{
		"name", t.Name, "status", t.Outcome, "duration_ms", milliseconds(t.Duration, time.Microsecond),
		why, some(t.Reason), "code", some(t.Code), "line", some(t.Line), "traceback", some(t.Traceback),
		"log", rows(t.Log, func(e *storage.Entry) fields {
			own := fields{"timestamp", e.Time, "level", e.Level, "message", e.Message}
			return append(own, own.others(e.Fields)...)
		}), "log_omitted", some(t.Omitted),
	}
}
