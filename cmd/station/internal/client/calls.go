package client

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/dbbasic/station/cmd/station/internal/cli"
	"github.com/dbbasic/station/framework/api/apitypes"
)

// printCalls lists an object's recent calls or, given a request ID, shows the matching calls in full.
func printCalls(c *call) error {
	path := c.withSwitches(c.object+"/calls", "errors")
	if c.arg(1) != "" {
		path = query(path, "request_id", c.arg(1))
	}
	if c.text("output") == cli.JSON {
		return c.show(path)
	}
	var list apitypes.CallList
	if err := c.getJSON(path, &list); err != nil {
		return err
	}
	if c.arg(1) != "" {
		r := cli.NewRows(c.Command, "field", "value")
		for i := range list.Calls {
			showCall(r, &list.Calls[i])
		}
		return r.Flush()
	}
	hasInstances := slices.ContainsFunc(list.Calls, func(call apitypes.Call) bool { return call.Instance != "" })
	row := func(instance string, cells ...string) []string {
		if hasInstances {
			return slices.Insert(cells, 2, instance)
		}
		return cells
	}
	r := cli.NewRows(c.Command, row("instance", "started_at", "request_id", "method", "path", "status", "ms", "version", "error")...)
	for _, call := range list.Calls {
		problem := cmp.Or(call.Error, call.Code) // the station records messages only for failed calls
		if call.FailedCall != nil && call.ReplayWarning != "" {
			problem = strings.TrimSpace("[side effects] " + problem)
		}
		r.Add(row(call.Instance, call.StartedAt.String(), call.RequestID, call.Method, pathWithQuery(&call),
			fmt.Sprint(call.Status), fmt.Sprint(call.DurationMS), nonZero(call.SourceVersion), problem)...)
	}
	if len(list.Calls) == 0 && !c.is("errors") {
		fmt.Fprintln(c.ErrOrStderr(), "No calls have been recorded since the station started or the object last moved. "+
			"Calls are not recorded if the script sets object.recorded = false.")
	}
	return r.Flush()
}

func pathWithQuery(call *apitypes.Call) string {
	if call.Query == "" {
		return call.Path
	}
	return call.Path + "?" + call.Query
}

// showCall adds a row for each non-empty field of a call.
func showCall(r *cli.Rows, call *apitypes.Call) {
	add := func(what, value string) {
		if value != "" {
			r.Add(what, value)
		}
	}
	addAll := func(prefix string, values map[string][]string) {
		for _, name := range slices.Sorted(maps.Keys(values)) {
			for _, value := range values[name] {
				add(prefix+name, value)
			}
		}
	}
	failed := cmp.Or(call.FailedCall, &apitypes.FailedCall{})
	add("started at", call.StartedAt.String())
	add("request id", call.RequestID)
	add("instance", call.Instance)
	add("method", call.Method)
	add("path", pathWithQuery(call))
	add("status", fmt.Sprint(call.Status))
	add("error", call.Error)
	add("code", call.Code)
	add("ms", fmt.Sprint(call.DurationMS))
	add("version", nonZero(call.SourceVersion))
	add("caller", call.Caller)
	add("calling object", string(call.CallerObjectID))
	add("can be replayed", yesNo(call.Replayable))
	add("reason", failed.ReplayError)
	add("replayed as", call.ReplayedAs)
	add("call id", failed.CallID)
	add("warning", failed.ReplayWarning)
	addAll("header ", failed.Headers)
	add("passed", string(failed.Passed))
	add("body type", failed.BodyType)
	add("body size", nonZero(failed.BodySize))
	addAll("field ", failed.Form)
	for _, u := range failed.Uploads {
		add("file "+u.Field, fmt.Sprintf("%s, %s, %d", u.Name, u.Type, u.Size))
	}
	add("body", failed.Body)
}
