package observe

import (
	"context"
	"slices"

	"github.com/dbbasic/station/framework/luahost/routes"
	"github.com/dbbasic/station/framework/model/redact"
	"github.com/dbbasic/station/framework/observe/recorder"
	"github.com/dbbasic/station/sdk/id"
)

// Redaction holds the redaction rules that an object's script declares.
type Redaction struct {
	Names   redact.Names  // masked in addition to the built-in names
	Routes  *routes.Table // provides the path parameter names; nil if the script fails to load
	Unknown bool          // the script did not load in time
}

// Calls returns the recent calls to an object, redacted and newest first. If requestID is not empty, it returns
// only the calls with that request ID or call ID.
func (v *Views) Calls(ctx context.Context, object id.Object, requestID string) ([]recorder.EndedCall, error) {
	calls, err := v.Monitor.RecentCalls(object, requestID)
	if err != nil {
		return nil, err
	}
	if v.Shared {
		calls = v.sharedCalls(ctx, callsRequest{object, requestID})
	}
	rules, err := v.Redaction(ctx, object)
	if err != nil {
		return nil, err
	}
	for i := range calls {
		c := &calls[i]
		redactCall(slices.Concat(rules.Names, c.Redact), rules.Routes, c) // the call may have run on an earlier version
	}
	return calls, nil
}

// RedactedPath masks the secrets in an escaped request path within an object.
func (v *Views) RedactedPath(ctx context.Context, object id.Object, method, path string) string {
	if path == "/" {
		return path
	}
	rules, err := v.Redaction(ctx, object)
	if err != nil || rules.Unknown {
		return "/" + redact.Mask
	}
	return redactPath(rules.Names, rules.Routes, method, path)
}
