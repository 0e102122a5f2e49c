package api

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/internal/reserved"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/events"
	"github.com/dbbasic/station/framework/services/readset"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// try serves POST /api/try. The dry run executes on the object's home station, because it needs a copy of the object's data.
func (x callHandler) try(ctx context.Context, _ id.Object, _ args) (*apitypes.DryRunResult, error) {
	var w apitypes.DryRunRequest
	sent, err := x.req.readStrictJSON("dry run", &w)
	if err != nil {
		return nil, err
	}
	object := w.ObjectID
	if err := reserved.Check(object); err != nil {
		return nil, err
	}
	if err := x.req.allow(deploy, object); err != nil {
		return nil, err
	}
	if home := x.Cluster.Elsewhere(x.Views.ReplayTarget(ctx, object, w.Replay)); home != "" {
		x.req.r.Body, x.req.r.ContentLength = io.NopCloser(bytes.NewReader(sent)), int64(len(sent))
		return nil, x.req.forward(ctx, x.Cluster, home, object)
	}
	if err := x.Cluster.AwaitHome(ctx, object); err != nil {
		return nil, err
	}
	t := sources.DryRun{
		Call:    model.Call{Object: object, RequestID: x.req.id},
		Replay:  w.Replay,
		Job:     w.Job,
		Replies: make([]sources.Reply, len(w.Replies)),
	}
	t.Draft, err = draft(object, w.Draft)
	if err != nil {
		return nil, err
	}
	for i, reply := range w.Replies {
		t.Replies[i], err = parseReply(&reply)
		if err != nil {
			return nil, err
		}
	}
	if w.Replay != "" || w.Job != "" {
		return x.runDryRun(ctx, t)
	}
	inner, c, err := x.describedCall(ctx, object, &w.ObjectRequest)
	if err != nil {
		return nil, err
	}
	t.Call = c
	defer inner.req.release()
	defer x.runner.DropUploads(&t.Call)
	inner.req.usesDraft = t.Draft != nil
	if !inner.req.usesDraft { // a draft declares its own access rules
		err = inner.req.allow(call, object)
	}
	if err == nil {
		err = inner.readCallBody(&t.Call)
	}
	if err != nil { // report the error as a real client would see it
		return x.dryRunResult(ctx, &model.DryRunResult{Call: t.Call, Err: err}), nil
	}
	return x.runDryRun(ctx, t)
}

// readStrictJSON decodes a JSON body, rejecting unknown fields, and returns the raw body.
func (x *exchange) readStrictJSON(what string, to any) (sent []byte, err error) {
	if err = x.requireUncompressed(); err == nil {
		sent, err = x.readBody()
	}
	if err == nil {
		err = jsonFields(sent, what, to)
	}
	if err == nil {
		err = checkKnownFields(sent, to)
	}
	return sent, err
}

// draft converts an unsaved source to a Publication. It returns nil if sent is nil.
func draft(object id.Object, sent *apitypes.SourceRequest) (*sources.Publication, error) {
	if sent == nil {
		return nil, nil
	}
	p, err := publication(object, sent)
	return &p, err
}

// describedCall returns a simulated exchange and a call for the request that w describes. The call has no body yet.
func (x invoker) describedCall(ctx context.Context, object id.Object, w *apitypes.ObjectRequest) (invoker, model.Call, error) {
	r, err := buildRequest(ctx, w, x.req.siteOf(string(object)))
	if err != nil {
		return invoker{}, model.Call{}, err
	}
	query, err := parseFields(r.URL.RawQuery, "query")
	if err != nil {
		return invoker{}, model.Call{}, err
	}
	if w.Passed != nil && !bytes.HasPrefix(w.Passed, []byte("{")) {
		return invoker{}, model.Call{}, errs.New(errs.Invalid, "bad_body", `The field "passed" must be a JSON object.`)
	}
	caller := x.req.Caller
	if w.Visitor {
		caller = id.Caller{}
	}
	inner := x.simulatedExchange(object, r, caller)
	inner.req.Guard.Passed = w.Passed
	return inner, inner.newCall(object, query), nil
}

// simulatedExchange returns an invoker whose exchange treats r as a request to the object's site and buffers the response.
func (x invoker) simulatedExchange(object id.Object, r *http.Request, caller id.Caller) invoker {
	inner := x
	inner.req = &exchange{
		listener: x.req.listener, w: &responseBuffer{header: http.Header{}, limit: maxBufferedResponse},
		r: r, id: x.req.id, simulated: true,
		origin: origin{Sender: sameOrigin, Caller: caller, Site: object, Client: x.req.Client, Secure: x.req.Secure},
	}
	if caller.Has(id.RoleOperator) {
		inner.req.Token = x.req.Token
	} else {
		inner.req.Proxy = "X-Forwarded-For" // selects the visitor's version of error pages
	}
	return inner
}

// requestOf reconstructs the parts of a call's request that affect the response.
func requestOf(ctx context.Context, c *model.Call) *http.Request {
	r := (&http.Request{
		Method: c.Method,
		Host:   c.Host,
		URL:    &url.URL{Path: c.Path, RawQuery: c.RawQuery},
		Header: http.Header{},
	}).WithContext(ctx)
	for _, f := range c.Header {
		r.Header.Add(f.Name, f.Value)
	}
	return r
}

// buildRequest returns the HTTP request that w describes.
func buildRequest(ctx context.Context, w *apitypes.ObjectRequest, site string) (*http.Request, error) {
	body, media, err := bodyOf(w.Body)
	if err != nil {
		return nil, err
	}
	if w.BodyBase64 != nil && body != nil {
		return nil, errs.New(errs.Invalid, "bad_body", `Set either "body" or "body_base64", not both.`)
	}
	if w.BodyBase64 != nil {
		body = w.BodyBase64
	}
	method := cmp.Or(strings.ToUpper(w.Method), http.MethodGet)
	if !slices.Contains(methods, method) {
		return nil, notAllowed(method, methods)
	}
	path, query, _ := strings.Cut(w.Path, "?")
	target := strings.TrimSuffix(site, "/") + "/" + strings.TrimPrefix(path, "/")
	if query = strings.Trim(query+"&"+w.Query, "&"); query != "" {
		target += "?" + query
	}
	if _, err := url.Parse(target); err != nil {
		return nil, errs.New(errs.Invalid, "bad_body", `The field "path" is not a valid URL path: %q.`, clip(w.Path))
	}
	r, err := http.NewRequestWithContext(ctx, method, target, bytes.NewReader(body))
	if err != nil {
		return nil, errs.Wrap(errs.Invalid, "api.try", err, "The fields do not describe a valid HTTP request.")
	}
	if media != "" {
		r.Header.Set("Content-Type", media)
	}
	for name, value := range w.Headers {
		r.Header.Set(name, value)
	}
	if host := r.Header.Get("Host"); host != "" {
		r.Host = host
		r.Header.Del("Host")
	}
	return r, nil
}

// bodyOf converts a JSON value to a body. A string is used verbatim, and any other value is kept as JSON.
func bodyOf(sent json.RawMessage) (body []byte, media string, err error) {
	if len(sent) == 0 || string(sent) == "null" {
		return nil, "", nil
	}
	if sent[0] != '"' {
		return sent, "application/json", nil
	}
	var text string
	err = json.Unmarshal(sent, &text)
	return []byte(text), "", err
}

func parseReply(w *apitypes.Reply) (sources.Reply, error) {
	if w.Status != 0 && (w.Status < 100 || w.Status > 599) {
		return sources.Reply{}, errs.New(errs.Invalid, "bad_body", `The "status" of a reply must be from 100 to 599, not %d.`, w.Status)
	}
	body, media, err := bodyOf(w.Body)
	r := sources.Reply{Status: cmp.Or(w.Status, http.StatusOK), Body: body, Error: w.Error}
	if media == "" && json.Valid(body) {
		media = "application/json" // as a real server would
	}
	if media != "" && w.Headers["Content-Type"] == "" {
		r.Header = append(r.Header, model.Field{Name: "Content-Type", Value: media})
	}
	for name, value := range w.Headers {
		r.Header = append(r.Header, model.Field{Name: http.CanonicalHeaderKey(name), Value: value})
	}
	return r, err
}

// runDryRun runs a call, discards its changes and returns the report.
func (x callHandler) runDryRun(ctx context.Context, t sources.DryRun) (*apitypes.DryRunResult, error) {
	run, err := x.Sources.Runner.DryRun(ctx, t)
	if err != nil {
		return nil, err
	}
	return x.dryRunResult(ctx, run), nil
}

func (x callHandler) dryRunResult(ctx context.Context, run *model.DryRunResult) *apitypes.DryRunResult {
	result := &apitypes.DryRunResult{
		ObjectID:       run.Call.Object,
		Version:        run.Version,
		DurationMS:     milliseconds(run.Took, time.Microsecond),
		PendingRequest: toOutgoingRequest(run.PendingRequest),
		Log: convertAll(run.Log, func(e *model.DryRunEntry) apitypes.LogEntry {
			entry := toLogEntry(&e.Entry)
			entry.ObjectID = e.Object
			return entry
		}),
		State: convertAll(run.State, func(k *model.KeyDiff) apitypes.KeyDiff {
			return apitypes.KeyDiff{
				ObjectID: k.Object, Key: k.Key, Before: orNil(k.Before), After: orNil(k.After), ExpiresAt: apitypes.Time(k.Expires),
				Erased: k.Erased,
			}
		}),
		Files: convertAll(run.Files, func(f *model.FileDiff) apitypes.FileDiff {
			return apitypes.FileDiff{ObjectID: f.Object, Name: f.Name, Before: toFileContent(f.Before), After: toFileContent(f.After)}
		}),
		Jobs: convertAll(run.Jobs, toJobDiff),
		Events: convertAll(run.Events, func(e *events.Published) apitypes.Event {
			return apitypes.Event{ObjectID: e.Object, Topic: e.Topic, Data: e.Data}
		}),
		Warnings: toWarnings(run.Warnings),
		Omitted:  run.Omitted,
	}
	if run.Err == nil {
		result.Caching = readset.Explain(&run.Call, &run.Result)
	}
	if run.PendingRequest == nil {
		result.Response = new(x.renderResponse(ctx, &run.Call, run.Result, run.Err, run))
	}
	return result
}

func toJobDiff(j *model.JobDiff) apitypes.JobDiff {
	return apitypes.JobDiff{
		ObjectID:  j.Object,
		Name:      j.Name,
		Action:    j.Action,
		Due:       apitypes.Time(j.Due),
		Cancelled: j.Cancelled,
		Payload:   orNil(j.Payload),
		Mail:      orNil(j.Mail),
		Request:   toOutgoingRequest(j.Sends),
	}
}

func toFileContent(f *storage.File) *apitypes.FileContent {
	if f == nil {
		return nil
	}
	return &apitypes.FileContent{Type: f.Type, Size: f.Size, Hash: f.Hash}
}

func toOutgoingRequest(s *model.OutgoingRequest) *apitypes.OutgoingRequest {
	if s == nil {
		return nil
	}
	headers := make(map[string]string, len(s.Header))
	for _, f := range s.Header {
		headers[f.Name] = f.Value
	}
	return &apitypes.OutgoingRequest{Method: s.Method, URL: s.URL, Headers: headers, Body: s.Body}
}

// renderResponse returns the response that a call's client would receive. dryRun supplies the dry run's files, and is nil
// for a live call.
func (x invoker) renderResponse(
	ctx context.Context, c *model.Call, r model.Result, err error, dryRun *model.DryRunResult,
) apitypes.ObjectResponse {
	inner := x.simulatedExchange(c.Object, requestOf(ctx, c), c.Caller)
	defer inner.req.release()
	inner.req.invoked, inner.req.dryRun = true, dryRun
	if c.Job != nil { // a job's return value is discarded
		r.Status = http.StatusNoContent
	}
	if err == nil {
		err = inner.sendResult(c.Object, r)
	}
	if err != nil {
		inner.req.fail(err)
	}
	a, _ := inner.req.w.(*responseBuffer)
	response := apitypes.ObjectResponse{Status: a.status, Headers: map[string]string{}, BodyTruncated: a.cut}
	if err == nil && !r.Passed {
		response.Topics = r.Topics
	}
	for name, values := range a.header {
		response.Headers[name] = strings.Join(values, "\n")
	}
	if utf8.Valid(a.body) {
		response.Body = new(string(a.body))
	} else {
		response.BodyBase64 = a.body
	}
	return response
}

// responseBuffer is an http.ResponseWriter that records the response, with up to limit bytes of the body.
type responseBuffer struct {
	header http.Header
	status int
	body   []byte
	limit  int
	cut    bool
}

const maxBufferedResponse = 4 << 20 // bytes

// Header implements http.ResponseWriter.
func (a *responseBuffer) Header() http.Header { return a.header }

// WriteHeader implements http.ResponseWriter.
func (a *responseBuffer) WriteHeader(status int) { a.status = status }

// Write implements io.Writer.
func (a *responseBuffer) Write(b []byte) (int, error) {
	room := min(len(b), a.limit-len(a.body))
	a.body = append(a.body, b[:room]...)
	a.cut = a.cut || room < len(b)
	return len(b), nil
}
