package kernel

import (
	"context"

	"github.com/dbbasic/station/framework/host"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/luahost/routes"
	"github.com/dbbasic/station/framework/recent"
	"github.com/dbbasic/station/sdk/id"
)

// Calls gives the last calls of an object that runs here, the newest first, as people may see them: all, or those with a request id.
func (h *Host) Calls(ctx context.Context, object id.Object, requestID string) ([]host.EndedCall, error) {
	calls, err := h.dispatch.RecentCalls(object, requestID)
	if err != nil {
		return nil, err
	}
	s, err := h.objects.Find(object)
	if err != nil {
		return nil, err
	}
	d, err := h.objects.Declared(ctx, s.Script)
	if err != nil {
		return nil, err
	}
	for i := range calls {
		c := &calls[i]
		if values, found := valuesIn(d.Routes, c.Method, c.Path); found || d.Routes != nil && c.Version == s.Version {
			recent.HidePath(c, values)
		} else {
			recent.HideWholePath(c) // an earlier version may have had a route with a secret
		}
	}
	return calls, nil
}

// ShowPath gives the path of a request within an object, which is escaped, as people may see it.
func (h *Host) ShowPath(ctx context.Context, object id.Object, method, path string) string {
	if path == "/" {
		return path
	}
	d, err := h.Declared(ctx, object)
	if err != nil || d.Late { // nobody knows what is secret in it
		return "/" + recent.Hidden
	}
	values, _ := valuesIn(d.Routes, method, path)
	return recent.ShowPath(path, values)
}

// valuesIn gives what the wildcards stand for in a path, also if its route has another method, and says whether there is a route.
func valuesIn(t *routes.Table, method, path string) (values []host.Field, found bool) {
	if t == nil {
		return nil, false
	}
	for _, method := range append([]string{method}, routes.Methods...) {
		m := t.Match(method, path)
		if m.Moved != "" {
			m = t.Match(method, m.Moved)
		}
		if m.Pattern != "" {
			return m.Values, true
		}
	}
	return nil, false
}

// RecordedCall gives one of the last calls of an object that runs here, to be made again, and the answers that its script got
// from other servers. The call is the caller's to change. It has its old request id, and no deadline. Errors: errs.NotFound, also for
// a call that is not there any more; errs.Conflict if what it needs was not kept. They say why.
func (h *Host) RecordedCall(object id.Object, requestID string) (host.Call, luahost.Answers, error) {
	return h.dispatch.RecordedCall(object, requestID)
}

// InvokeRepeated makes a call that RepeatedCall gave. What came of it is for whoever repeats it, who may not see the credentials of who
// made the call first. Errors: those of Invoke.
func (h *Host) InvokeRepeated(ctx context.Context, c host.Call) (host.Result, error) {
	r, err := h.Invoke(ctx, c)
	return recent.HideAnswer(&c, r, err)
}

// RepeatedCall gives a call as RecordedCall does, to be made for real with the request id as. It gives each call once, unless the
// caller insists. Errors: those of RecordedCall; errs.Conflict if the call was repeated before, which says when and as what.
func (h *Host) RepeatedCall(object id.Object, requestID, as string, insists bool) (host.Call, error) {
	return h.dispatch.RepeatedCall(object, requestID, as, insists)
}
