package api

import (
	"context"
	"net/http"
	"time"

	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/framework/cluster/membership"
	"github.com/dbbasic/station/framework/code/sources/scripttest"
	"github.com/dbbasic/station/sdk/id"
)

// metadata serves GET /api/objects/{id}.
func (x sourceHandler) metadata(ctx context.Context, object id.Object, _ args) (*apitypes.MetadataResponse, error) {
	m, err := x.Sources.Reader.Metadata(ctx, operator, object)
	if err != nil {
		return nil, err
	}
	metadata := apitypes.Metadata{
		Declared:           apitypes.ParseExtra(m.Declared),
		Methods:            orEmpty(m.Methods),
		Routes:             orNil(m.Routes),
		ObjectID:           m.Object,
		SourcePath:         m.Path,
		SourceVersion:      m.Version,
		Hash:               m.Hash,
		LogCount:           m.Entries,
		LogCountTruncated:  m.MoreEntries,
		VersionCount:       m.Versions,
		StateKeys:          orEmpty(m.Keys),
		StateKeysTruncated: m.MoreKeys,
	}
	if e := m.SourceError; e != nil {
		metadata.SourceError = &apitypes.SourceError{
			Kind:           string(e.Kind),
			Timestamp:      apitypes.Time(e.Time),
			Hash:           e.Hash,
			File:           e.File,
			Line:           e.Line,
			Message:        e.Message,
			ServingVersion: e.Serving,
		}
	}
	return &apitypes.MetadataResponse{Metadata: metadata}, nil
}

// status serves GET /api/objects/{id}/status.
func (x objectHandler) status(ctx context.Context, object id.Object, _ args) (*apitypes.ObjectStatus, error) {
	s, err := x.Kernel.Status(object)
	if err != nil {
		return nil, err
	}
	usage := map[string]apitypes.Usage{}
	for _, u := range x.Views.Usage(ctx, object) {
		usage[u.Setting] = apitypes.Usage{Used: u.Used, Limit: u.Limit}
	}
	all, err := x.instancesStatus(ctx, object)
	home := x.Cluster.Placement(ctx, object)
	condition := x.Backups.Condition(ctx, object, s.Condition)
	return &apitypes.ObjectStatus{
		ObjectID:  object,
		Condition: condition.Name,
		Remedy:    condition.Remedy,
		Running:   s.Running,
		Queued:    s.Queued,
		Warm:      s.Warm,
		Retries:   s.Retries,
		Home:      home.Station,
		HomeSince: apitypes.Time(home.Since),
		Replicas:  convertAll(home.Replicas, toReplica),
		Usage:     usage,
		Instances: all,
		Tenant:    x.tenantStatus(ctx, object),
	}, err
}

func toReplica(r *membership.Replica) apitypes.Replica {
	replica := apitypes.Replica{StationID: r.Station, IsIncomplete: r.Incomplete, IsDamaged: r.Damaged, IsUnwritable: r.Unwritable}
	if r.Known {
		replica.MissingCommits = &r.Missing
	}
	return replica
}

// test serves POST /api/objects/{id}/test. It tests the draft in the body or, without a body, the live version.
// Test failures are reported in a successful response, but a draft that would be rejected on save causes an error.
func (x sourceHandler) test(ctx context.Context, object id.Object, _ args) (*apitypes.TestReport, error) {
	if x.req.r.Method != http.MethodPost || x.req.r.ContentLength == 0 { // the alias ?test=true is a GET
		report, err := x.Sources.Runner.Test(ctx, object, x.req.scope())
		return toTestReport(&report), err
	}
	if err := x.allowSourceChange(object); err != nil { // the draft of a module is checked against other objects
		return nil, err
	}
	p, err := x.readSource(object)
	if err != nil {
		return nil, err
	}
	report, err := x.Sources.Runner.TestDraft(ctx, p, x.req.scope())
	return toTestReport(&report), err
}

func toTestReport(report *scripttest.Report) *apitypes.TestReport {
	return &apitypes.TestReport{
		ObjectID:  report.Object,
		TestCount: len(report.Tests),
		Passed:    report.Count(scripttest.Passed),
		Failed:    report.Count(scripttest.Failed),
		Skipped:   report.Count(scripttest.Skipped),
		Results:   convertAll(report.Tests, toTestResult),
		Warnings:  toWarnings(report.Warnings),
	}
}

func toTestResult(t *scripttest.Result) apitypes.TestResult {
	result := apitypes.TestResult{
		Name:       t.Name,
		Status:     string(t.Outcome),
		DurationMS: milliseconds(t.Duration, time.Microsecond),
		Code:       t.Code,
		Line:       t.Line,
		Traceback:  t.Traceback,
		Log:        convertAll(t.Log, toLogEntry),
		LogOmitted: t.Omitted,
	}
	if t.Outcome == scripttest.Failed {
		result.Error = t.Reason
	} else {
		result.Reason = t.Reason
	}
	return result
}
