package api

import (
	"context"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// calls serves GET /api/objects/{id}/calls. There are few, so all are in one answer.
func (x *exchange) calls(ctx context.Context, object id.Object, p args) (fields, error) {
	if errors := p["errors"]; errors != "" && errors != "true" {
		return nil, errs.New(errs.Invalid, "bad_parameter", `"errors" is true, or left out.`)
	}
	requestID, one := p["request_id"]
	list, err := x.Views.Calls(ctx, object, requestID)
	if err != nil {
		return nil, err
	}
	list = slices.DeleteFunc(list, func(c model.EndedCall) bool { return p["errors"] == "true" && c.Sent == nil })
	if one && len(list) == 0 {
		_, _, err = x.Monitor.RecordedCall(object, requestID) // which says that there is none
	}
	return fields{"object_id", object, "calls", rows(list, callRow), "count", len(list)}, err
}

// makeCall serves POST /api/objects/{id}/calls. It needs a right of its own, since a repeated call acts as who made it.
func (x *exchange) makeCall(ctx context.Context, object id.Object, _ args) (fields, error) {
	var sent struct {
		wantedCall

		Repeat string `json:"repeat"`
		Again  bool   `json:"again"`
	}
	if _, err := x.readExactly("call", &sent); err != nil {
		return nil, err
	}
	if sent.Repeat == "" && sent.Method == "" {
		return nil, errs.New(errs.Invalid, "bad_body", `"repeat" is missing: the request id of the call. For a new call, send its "method".`)
	}
	if sent.Repeat == "" {
		return x.sendCall(ctx, object, &sent.wantedCall)
	}
	c, err := x.Monitor.CallToReplay(object, sent.Repeat, x.id, sent.Again)
	if err != nil {
		return nil, err
	}
	c.RequestID = x.id
	result, err := x.replayCall(ctx, &c)
	return x.madeRow(ctx, &c, result, err), nil
}

// sendCall makes the call that a client describes.
func (x *exchange) sendCall(ctx context.Context, object id.Object, w *wantedCall) (fields, error) {
	inner, c, err := x.described(ctx, object, w)
	if err != nil {
		return nil, err
	}
	defer inner.release()
	err = inner.allow(call, object)
	if err == nil {
		err = inner.readCallBody(&c)
	}
	if err != nil {
		x.Kernel.DropUploads(&c)
		return x.madeRow(ctx, &c, model.Result{}, err), nil
	}
	result, err := x.callObject(ctx, &c)
	return x.madeRow(ctx, &c, result, err), nil
}

func (x *exchange) madeRow(ctx context.Context, c *model.Call, result model.Result, err error) fields {
	return fields{"object_id", c.Object, "request_id", x.id, "answer", x.answerOf(ctx, c, result, err, nil)}
}

func callRow(c *model.EndedCall) fields {
	caller := "operator"
	if c.Visitor {
		caller = "visitor"
	} else if c.Caller != "" {
		caller = "object"
	}
	f := fields{
		"request_id", c.RequestID, "began", c.Began, "method", c.Method, "path", c.Path, "query", some(c.Query), "omitted", some(c.Omitted), "status", c.Status, "code", some(c.Code), "error", some(c.Error),
		"duration_ms", milliseconds(c.Took, time.Microsecond), "source_version", some(c.Version),
		"caller", caller, "caller_object_id", some(c.Caller), "repeatable", c.Sent != nil && c.Sent.Lost == "", "repeated_as", some(c.RepeatedAs),
	}
	if c.Sent == nil {
		return f
	}
	return append(
		f, "call_id", c.CallID, "replay_warning", some(c.Sent.Warning),
		"not_repeatable", some(c.Sent.Lost), "headers", valuesRow(c.Sent.Header),
		"body_type", some(c.Sent.Type), "body_size", some(c.Sent.Size),
		"form", valuesRow(c.Sent.Form), "body", some(c.Sent.Body),
		"uploads", rows(c.Sent.Uploads, func(u *model.Uploaded) fields {
			return fields{"field", u.Field, "name", u.Name, "type", some(u.Type), "size", u.Size}
		}),
	)
}

// valuesRow gives the values of each name, as scripts find them in call.form.
func valuesRow(all []model.Field) any {
	if len(all) == 0 {
		return nil
	}
	values := map[string][]string{}
	for _, f := range all {
		values[f.Name] = append(values[f.Name], f.Value)
	}
	return values
}
