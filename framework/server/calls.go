package server

import (
	"context"
	"slices"

	"github.com/dbbasic/station/framework/internal/redact"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/observe"
	"github.com/dbbasic/station/sdk/id"
)

// Calls gives the last calls of an object that runs here, the newest first, masked: all, or those with a request id or call id.
func (h *Host) Calls(ctx context.Context, object id.Object, requestID string) ([]model.EndedCall, error) {
	calls, err := h.monitor.RecentCalls(object, requestID)
	if err != nil {
		return nil, err
	}
	d, err := h.Sources.DeclaredBy(ctx, object)
	if err != nil {
		return nil, err
	}
	for i := range calls {
		c := &calls[i]
		observe.RedactCall(slices.Concat(d.Redact, c.Redact), d.Routes, c) // the call may have run on an earlier version
	}
	return calls, nil
}

// ShowPath gives the path of a request within an object, which is escaped, as people may see it.
func (h *Host) ShowPath(ctx context.Context, object id.Object, method, path string) string {
	if path == "/" {
		return path
	}
	d, err := h.Sources.DeclaredBy(ctx, object)
	if err != nil || d.Late { // nobody knows what is secret in it
		return "/" + redact.Mask
	}
	return observe.RedactPath(d.Redact, d.Routes, method, path)
}

// RecordedCall gives one of the last calls of an object that runs here, to be made again, and the answers that its script got
// from other servers. The call is the caller's to change. It has its old request id, and no deadline. Errors: errs.NotFound, also for
// a call that is not there any more; errs.Conflict if what it needs was not kept. They say why.
func (h *Host) RecordedCall(object id.Object, requestID string) (model.Call, model.Memo, error) {
	return h.monitor.RecordedCall(object, requestID)
}

// InvokeRepeated makes a call that RepeatedCall returned, and masks the response. Errors: those of Invoke.
func (h *Host) InvokeRepeated(ctx context.Context, c model.Call) (model.Result, error) {
	d, err := h.Sources.DeclaredBy(ctx, c.Object)
	if err != nil {
		return model.Result{}, err
	}
	r, err := h.invoke(ctx, c)
	r.Header, r.Body = observe.RedactMessage(slices.Concat(d.Redact, c.Redact), r.Header, r.Body)
	return r, err
}

// RepeatedCall gives a call as RecordedCall does, to be made for real with the request id as. It gives each call once, unless the
// caller insists. Errors: those of RecordedCall; errs.Conflict if the call was repeated before or already had an effect.
func (h *Host) RepeatedCall(object id.Object, requestID, as string, insists bool) (model.Call, error) {
	return h.monitor.RepeatedCall(object, requestID, as, insists)
}
