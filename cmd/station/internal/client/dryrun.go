package client

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/dbbasic/station/cmd/station/internal/cli"
	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/sdk/id"
)

// tryObject performs a dry run and prints what the call would have changed.
func tryObject(c *call) error {
	if job := c.text("job"); job != "" {
		if len(c.args) > 1 || c.is("visitor") || c.Flags().Changed("data") || c.Flags().Changed("passed") {
			return cli.Usage("--job cannot be combined with request arguments; a job runs with the data that it was scheduled with")
		}
		return c.try(&apitypes.DryRunRequest{Job: job})
	}
	r, err := c.buildRequest(request{site: c.args[0], path: "/"})
	if err != nil {
		return err
	}
	sent := apitypes.ObjectRequest{Method: r.method, Path: r.path, Visitor: c.is("visitor")}
	if passed := c.text("passed"); passed != "" && json.Unmarshal([]byte(passed), &sent.Passed) != nil {
		return cli.Usage(`--passed must be a JSON object, such as '{"member": "ada"}'`)
	}
	switch {
	case r.json != nil:
		sent.Body, err = json.Marshal(r.json)
	case r.body != nil:
		sent.BodyBase64, err = io.ReadAll(r.body)
		sent.Headers = map[string]string{"Content-Type": r.header.Get("Content-Type")}
	}
	if err != nil {
		return err
	}
	return c.try(&apitypes.DryRunRequest{ObjectRequest: sent})
}

// replayCall replays a recorded call, as a dry run or, with --live, for real.
func replayCall(c *call) error {
	if !c.is("live") {
		if c.is("force") {
			return cli.Usage("--force requires --live; a dry run can always be repeated")
		}
		return c.try(&apitypes.DryRunRequest{Replay: c.args[1]})
	}
	if c.text("draft") != "" || c.Flags().Changed("module") || c.Flags().Changed("reply") {
		return cli.Usage("--live cannot be combined with --draft, --module or --reply")
	}
	var result apitypes.CallResult
	sent := apitypes.CallRequest{Replay: c.args[1], Force: c.is("force")}
	err := c.doOrPrint(request{method: http.MethodPost, path: c.object + "/calls", json: sent}, &result)
	if f, ok := errors.AsType[*failure](err); ok && (f.body.Code == "already_replayed" || f.body.Code == "side_effects") {
		f.body.Message += " On the command line, add --force."
	}
	if err != nil || c.text("output") == cli.JSON {
		return err
	}
	return cmp.Or(c.printResponse(&result.Response), responseError(&result.Response))
}

// try completes a dry run request from the arguments and flags, sends the request and prints the result.
func (c *call) try(sent *apitypes.DryRunRequest) (err error) {
	sent.ObjectID = id.Object(c.args[0])
	sent.Draft, err = c.draft()
	if err != nil {
		return err
	}
	replies, _ := c.Flags().GetStringArray("reply")
	for _, reply := range replies {
		sent.Replies = append(sent.Replies, replyOf(reply))
	}
	var t apitypes.DryRunResult
	if err := c.doOrPrint(request{method: http.MethodPost, path: "/api/try", json: sent}, &t); err != nil || c.text("output") == cli.JSON {
		return err
	}
	c.printWarnings(t.Warnings)
	if t.Response != nil {
		if err := c.printResponse(t.Response); err != nil {
			return err
		}
	}
	err = c.printChanges(&t)
	if t.Caching != "" {
		fmt.Fprintln(c.OutOrStdout(), cli.Visible(t.Caching, ""))
	}
	return err
}

// draft reads the files named by --draft and --module. It returns nil if neither flag names a file.
func (c *call) draft() (draft *apitypes.SourceRequest, err error) {
	if file := c.text("draft"); file != "" {
		draft, err = c.script(file)
	}
	files, _ := c.Flags().GetStringArray("module")
	if err != nil || len(files) == 0 {
		return draft, err
	}
	draft = cmp.Or(draft, &apitypes.SourceRequest{})
	draft.Modules = map[string]string{}
	for _, file := range files {
		module, err := c.script(file)
		if err != nil {
			return nil, err
		}
		path, _ := modulePath(file)
		draft.Modules[path] = *module.Code
	}
	return draft, nil
}

// doOrPrint decodes the response to r into result. With -o json it prints the response instead.
func (c *call) doOrPrint(r request, result any) error {
	if c.text("output") != cli.JSON {
		return c.do(r, result)
	}
	return c.showWith(r, cli.PrintJSON)
}

// replyOf parses a --reply value of the form [STATUS] BODY.
func replyOf(text string) apitypes.Reply {
	var reply apitypes.Reply
	status, body, _ := strings.Cut(text, " ")
	if n, err := strconv.Atoi(status); err == nil && len(status) == 3 && n >= 100 {
		reply.Status, text = n, body
	}
	reply.Body = apitypes.Value(text)
	if !json.Valid(reply.Body) {
		reply.Body = encoded(text)
	}
	return reply
}

// printResponse prints an object's response.
func (c *call) printResponse(r *apitypes.ObjectResponse) error {
	resp := &http.Response{
		Proto: "HTTP/1.1", Status: strconv.Itoa(r.Status) + " " + http.StatusText(r.Status), StatusCode: r.Status,
		Header: http.Header{}, ContentLength: -1, Request: &http.Request{},
	}
	for name, value := range r.Headers {
		resp.Header.Set(name, value)
	}
	if c.is("include") {
		c.printHead(resp)
	} else {
		fmt.Fprintln(c.OutOrStdout(), resp.Status)
	}
	body := r.BodyBase64
	if r.Body != nil {
		body = []byte(*r.Body)
	}
	if len(body) > 0 && !bytes.HasSuffix(body, []byte("\n")) {
		body = append(body, '\n')
	}
	if len(r.Topics) > 0 {
		fmt.Fprintf(c.OutOrStdout(), "A client would listen to %s, starting with:\n", cli.Visible(strings.Join(r.Topics, ", "), ""))
	}
	return c.printBody(resp, bytes.NewReader(body))
}

// printChanges prints what the call would have logged and changed.
func (c *call) printChanges(t *apitypes.DryRunResult) error {
	out := c.OutOrStdout()
	changes := changesOf(t)
	own := id.Object(c.args[0])
	others := slices.ContainsFunc(t.Log, func(e apitypes.LogEntry) bool { return e.ObjectID != own }) ||
		slices.ContainsFunc(changes, func(row changeRow) bool { return row.object != own })
	if len(t.Log) > 0 {
		fmt.Fprintln(out, "\nThe call would log:")
		log := newEntries(c, others)
		for _, e := range t.Log {
			if !others {
				e.ObjectID = ""
			}
			if err := log.print(encoded(e)); err != nil {
				return err
			}
		}
	}
	if t.PendingRequest != nil { // the script could still undo its changes
		return dryRunError(t)
	}
	if len(changes) == 0 {
		fmt.Fprintln(out, "\nThe call would change nothing.")
		return dryRunError(t)
	}
	fmt.Fprintln(out, "\nThe call would change:")
	columns := []string{"kind", "name", "before", "after"}
	if others {
		columns = append(columns, "object")
	}
	r := cli.NewRows(c.Command, columns...)
	for _, row := range changes {
		cells := []string{row.kind, cmp.Or(row.name, "-"), cmp.Or(row.before, "-"), cmp.Or(row.after, "-"), string(row.object)}
		r.Add(cells[:len(columns)]...)
	}
	if err := r.Flush(); err != nil {
		return err
	}
	if t.Omitted > 0 {
		fmt.Fprintf(out, "and %d more changes or log entries\n", t.Omitted)
	}
	return dryRunError(t)
}

// changeRow is a row in the table of a dry run's changes.
type changeRow struct {
	object                    id.Object
	kind, name, before, after string
}

func changesOf(t *apitypes.DryRunResult) (rows []changeRow) {
	for _, k := range t.State {
		after := string(k.After)
		if !k.ExpiresAt.IsZero() {
			after += " (expires at " + k.ExpiresAt.String() + ")"
		}
		if k.Erased {
			after = strings.TrimSpace(after + " (history erased)")
		}
		rows = append(rows, changeRow{k.ObjectID, "state", k.Key, string(k.Before), after})
	}
	for _, f := range t.Files {
		rows = append(rows, changeRow{f.ObjectID, "file", f.Name, fileCell(f.Before), fileCell(f.After)})
	}
	for _, j := range t.Jobs {
		before, after := "", j.Due.String()
		if j.Cancelled {
			before, after = after, before
		}
		rows = append(rows, changeRow{j.ObjectID, "job", j.Action, before, after})
	}
	for _, e := range t.Events {
		rows = append(rows, changeRow{e.ObjectID, "event", e.Topic, "", string(e.Data)})
	}
	return rows
}

func fileCell(f *apitypes.FileContent) string {
	if f == nil {
		return ""
	}
	return fmt.Sprintf("%d bytes", f.Size)
}

// dryRunError returns an error if the dry run stopped early or the call would have failed.
func dryRunError(t *apitypes.DryRunResult) error {
	if r := t.PendingRequest; r != nil {
		return cli.Exit(cli.Refused, fmt.Errorf("the dry run stopped at the request %s %s; supply a response with --reply '{…}'",
			cli.Visible(r.Method, ""), cli.Visible(r.URL, "")))
	}
	return responseError(t.Response)
}

// responseError returns an error if an object responded with an error status.
func responseError(r *apitypes.ObjectResponse) error {
	if r != nil && r.Status >= http.StatusBadRequest {
		return cli.Exit(cli.Refused, fmt.Errorf("the object returned status %d", r.Status))
	}
	return nil
}
