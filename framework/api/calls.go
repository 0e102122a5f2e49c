package api

import (
	"bytes"
	"context"
	"io"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/observe/recorder"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// calls serves GET /api/objects/{id}/calls. The list is short, so it is not paginated.
func (x callHandler) calls(ctx context.Context, object id.Object, p args) (*apitypes.CallList, error) {
	requestID, one := p["request_id"]
	list, err := x.Views.Calls(ctx, object, requestID)
	if err != nil {
		return nil, err
	}
	list = slices.DeleteFunc(list, func(c recorder.EndedCall) bool { return p.is("errors") && c.Sent == nil })
	if one && len(list) == 0 {
		_, _, err = x.Monitor.RecordedCall(object, requestID) // returns the not-found error
	}
	return &apitypes.CallList{ObjectID: object, Calls: convertAll(list, x.toCall), Count: len(list)}, err
}

// makeCall serves POST /api/objects/{id}/calls. It requires the "deploy" right, because a replay runs as the original
// caller.
func (x callHandler) makeCall(ctx context.Context, object id.Object, _ args) (*apitypes.CallResult, error) {
	var sent apitypes.CallRequest
	body, err := x.req.readStrictJSON("call", &sent)
	if err != nil {
		return nil, err
	}
	home, done, err := x.Cluster.Route(ctx, x.Views.ReplayTarget(ctx, object, sent.Replay))
	if err != nil {
		return nil, err
	}
	defer done()
	if home != "" {
		x.req.r.Body, x.req.r.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
		return nil, x.req.forward(x.req.r.Context(), x.Cluster, home, object)
	}
	if sent.Replay == "" && sent.Method == "" {
		return nil, errs.New(errs.Invalid, "bad_body",
			`Set "replay" to the request ID of a failed call, or set "method" to make a new call.`)
	}
	if sent.Replay == "" {
		x.req.entry.Detail = sent.Method // the path might contain a secret
		return x.sendCall(ctx, object, &sent.ObjectRequest)
	}
	x.req.entry.Detail = "replay of " + sent.Replay
	c, err := x.Monitor.CallToReplay(object, sent.Replay, x.req.id, sent.Force)
	if err != nil {
		return nil, err
	}
	c.RequestID = x.req.id
	result, err := x.replayCall(ctx, &c)
	return x.callResult(ctx, &c, result, err), nil
}

// sendCall runs the call that w describes.
func (x callHandler) sendCall(ctx context.Context, object id.Object, w *apitypes.ObjectRequest) (*apitypes.CallResult, error) {
	inner, c, err := x.describedCall(ctx, object, w)
	if err != nil {
		return nil, err
	}
	defer inner.req.release()
	err = inner.req.allow(call, object)
	if err == nil {
		err = inner.readCallBody(&c)
	}
	if err != nil {
		x.runner.DropUploads(&c)
		return x.callResult(ctx, &c, model.Result{}, err), nil
	}
	result, err := x.callObject(ctx, &c)
	return x.callResult(ctx, &c, result, err), nil
}

func (x callHandler) callResult(ctx context.Context, c *model.Call, result model.Result, err error) *apitypes.CallResult {
	return &apitypes.CallResult{ObjectID: c.Object, RequestID: x.req.id, Response: x.renderResponse(ctx, c, result, err, nil)}
}

func (x callHandler) toCall(c *recorder.EndedCall) apitypes.Call {
	caller := "operator"
	switch {
	case c.Visitor:
		caller = "visitor"
	case c.Caller != "":
		caller = "object"
	case c.User != "":
		caller = "token"
	}
	call := apitypes.Call{
		RequestID:     c.RequestID,
		StartedAt:     apitypes.Time(c.Began),
		Instance:      c.Instance,
		Method:        c.Method,
		Path:          c.Path,
		Query:         c.Query,
		Omitted:       c.Omitted,
		Status:        c.Status,
		Code:          c.Code,
		Error:         c.Error,
		DurationMS:    milliseconds(c.Took, time.Microsecond),
		SourceVersion: c.Version,
		Caller:        caller,
		TokenName:     c.User,
		Replayable:    c.Sent != nil && c.Sent.Lost == "",
		ReplayedAs:    c.ReplayedAs,
	}
	if x.req.scope().Contains(c.Caller) {
		call.CallerObjectID = c.Caller
	}
	if c.Sent == nil {
		return call
	}
	call.FailedCall = &apitypes.FailedCall{
		CallID:        c.CallID,
		ReplayWarning: c.Sent.Warning,
		ReplayError:   c.Sent.Lost,
		Headers:       valuesByName(c.Sent.Header),
		BodyType:      c.Sent.Type,
		BodySize:      c.Sent.Size,
		Form:          valuesByName(c.Sent.Form),
		Body:          c.Sent.Body,
		Passed:        c.Sent.Passed,
		Uploads: convertAll(c.Sent.Uploads, func(u *model.Uploaded) apitypes.Upload {
			return apitypes.Upload{Field: u.Field, Name: u.Name, Type: u.Type, Size: u.Size}
		}),
	}
	return call
}

// valuesByName groups fields by name, as in call.form. It returns nil if there are no fields.
func valuesByName(all []model.Field) map[string][]string {
	if len(all) == 0 {
		return nil
	}
	values := map[string][]string{}
	for _, f := range all {
		values[f.Name] = append(values[f.Name], f.Value)
	}
	return values
}
