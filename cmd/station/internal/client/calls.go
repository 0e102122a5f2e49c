package client

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/dbbasic/station/cmd/station/internal/cli"
)

// printCalls lists the last calls of an object, or shows those with one request id whole.
func printCalls(c *call) error {
	var parameters []string
	if c.is("errors") {
		parameters = append(parameters, "errors", "true")
	}
	if c.arg(1) != "" {
		parameters = append(parameters, "request_id", c.arg(1))
	}
	path := query(c.object+"/calls", parameters...)
	if c.text("output") == cli.JSON {
		return c.show(path)
	}
	var answer struct{ Calls []object }
	if err := c.ask(path, &answer); err != nil {
		return err
	}
	if c.arg(1) == "" {
		r := cli.NewRows(c.Command, "began", "request_id", "method", "path", "status", "ms", "version", "error")
		for _, o := range answer.Calls {
			if cell("", o["error"]) == "" { // those of calls that did not fail are not kept
				o["error"] = o["code"]
			}
			if cell("", o["replay_warning"]) != "" {
				o["error"], _ = json.Marshal(strings.TrimSpace("[side effects] " + cell("", o["error"]))) // a string
			}
			r.Add(cells(withQuery(o), "began", "request_id", "method", "path", "status", "duration_ms", "source_version", "error")...)
		}
		if len(answer.Calls) == 0 && !c.is("errors") {
			fmt.Fprintln(c.ErrOrStderr(), "No call is kept: none came since the station started or the object moved, or its script has object.recorded = false.")
		}
		return r.Flush()
	}
	r := cli.NewRows(c.Command, "what", "value")
	for _, o := range answer.Calls {
		showCall(r, withQuery(o))
	}
	return r.Flush()
}

// withQuery puts the query of a call behind its path.
func withQuery(o object) object {
	if q := cell("", o["query"]); q != "" {
		o["path"], _ = json.Marshal(cell("", o["path"]) + "?" + q) // a string
	}
	return o
}

func showCall(r *cli.Rows, o object) {
	add := func(what, value string) {
		if value != "" {
			r.Add(what, value)
		}
	}
	for _, row := range [][2]string{
		{"began", "began"}, {"request id", "request_id"}, {"method", "method"}, {"path", "path"}, {"status", "status"}, {"error", "error"}, {"code", "code"}, {"ms", "duration_ms"},
		{"version", "source_version"}, {"caller", "caller"}, {"calling object", "caller_object_id"}, {"can be replayed", "repeatable"}, {"because", "not_repeatable"}, {"replayed as", "repeated_as"},
		{"call id", "call_id"}, {"warning", "replay_warning"},
	} {
		add(row[0], cell("", o[row[1]]))
	}
	addValues(add, "header ", o["headers"])
	add("type of the body", cell("", o["body_type"]))
	add("bytes of the body", cell("", o["body_size"]))
	addValues(add, "field ", o["form"])
	var uploads []object
	_ = json.Unmarshal(o["uploads"], &uploads) // a call that ended well has none
	for _, u := range uploads {
		add("file "+cell("", u["field"]), strings.Join(cells(u, "name", "type", "size"), ", "))
	}
	add("body", cell("", o["body"]))
}

// addValues adds the values of all names.
func addValues(add func(what, value string), prefix string, sent json.RawMessage) {
	var values map[string][]string
	_ = json.Unmarshal(sent, &values) // a call that ended well has none
	for _, name := range slices.Sorted(maps.Keys(values)) {
		for _, value := range values[name] {
			add(prefix+name, value)
		}
	}
}
