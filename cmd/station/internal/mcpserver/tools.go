package mcpserver

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/dbbasic/station/cmd/station/internal/cli"
	"github.com/dbbasic/station/cmd/station/internal/client"
	"github.com/dbbasic/station/cmd/station/internal/docs"
	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/sdk/id"
)

// defaultLimit is the page size for rows and log entries. It is smaller than the API's default to save space in the agent's context window.
const defaultLimit = 20

// tools implements the tools. Most of them return the station's JSON response unchanged.
type tools struct{ Options }

func addTools(server *mcp.Server, t tools) {
	add(server, tool{
		name:  "docs",
		title: "Read the documentation",
		description: "Read or search the station's documentation, which includes the Lua reference and complete recipes. " +
			"Without arguments, lists the topics. Works without a running station.",
	}, t.docs)
	add(server, tool{
		name:  "objects",
		title: "List objects",
		description: "List the station's objects or modules, or describe one object: its settings, routes and state keys, " +
			"and, if its script file is not live, the reason.",
		untrusted: true,
	}, t.objects)
	add(server, tool{
		name:        "source",
		title:       "Read a script",
		description: "Read the live script of an object or module, with its embedded files, version number and hash.",
	}, t.source)
	add(server, tool{
		name:        "query",
		title:       "Query the state",
		description: "Read an object's state: one key, an overview of the key prefixes, matching rows, or their count and sum.",
		untrusted:   true,
	}, t.query)
	add(server, tool{
		name:        "logs",
		title:       "Search the logs",
		description: "Search the log of one object or of all objects, newest entry first. Script errors are logged with a traceback.",
		untrusted:   true,
	}, t.logs)
	add(server, tool{
		name:  "failed_calls",
		title: "List failed calls",
		description: "List an object's recent failed calls, each with its error and request. " +
			"To reproduce one, pass its request_id to try as replay.",
		untrusted: true,
	}, t.failedCalls)
	add(server, tool{
		name:  "check",
		title: "Check and test scripts",
		description: "Check scripts for mistakes and run their test_* functions, which start with an empty state. " +
			"Without code, checks the files in the project's scripts folder and does not need a running station. " +
			"With code, the station checks that draft without saving it. Fix the warnings too.",
	}, t.check)
	add(server, tool{
		name:  "try",
		title: "Try a call",
		description: "Dry-run a request, a job or a failed call against an object's real data, with the live script or a draft. " +
			"Returns the response, the log, and the changes that the call would make. Nothing is saved or sent, " +
			"so a dry run does not see the changes of an earlier one. A status of 500 or more is an error.",
		untrusted: true,
	}, t.try)
	if t.AllowSave {
		add(server, tool{
			name:  "save",
			title: "Save a script",
			description: "Save a new version of an object or module. The version goes live immediately, so check and try it first. " +
				"Fails if the script does not load, or if the object has changed since you read it with source.",
			writes: true,
		}, t.save)
	}
}

type docsArgs struct {
	Topic    string `json:"topic,omitempty" jsonschema:"A page (state), a section (state#key-expiration) or a function (state.find)."`
	Search   string `json:"search,omitempty" jsonschema:"Words to search for, instead of a topic."`
	Sections bool   `json:"sections,omitempty" jsonschema:"List the sections of the topic instead of returning its text."`
	window
}

func (tools) docs(_ context.Context, in docsArgs) (output, error) {
	if in.Topic != "" && in.Search != "" {
		return output{}, errors.New("set either topic or search, not both")
	}
	var text, notes strings.Builder
	err := docs.Print(&text, &notes, docs.Query{Topic: cmp.Or(in.Topic, in.Search), Search: in.Search != "", Sections: in.Sections})
	if text.Len() > MaxOutput {
		notes.WriteString(`This page is long. List its sections with "sections": true, and read only the one that you need.` + "\n")
	}
	return output{text.String(), notes.String()}, err
}

type objectsArgs struct {
	Object  string `json:"object,omitempty" jsonschema:"Describe the object with this ID instead of listing objects."`
	Status  bool   `json:"status,omitempty" jsonschema:"With object: its usage and, for a tenant, its URL, domain and mounts."`
	Modules bool   `json:"modules,omitempty" jsonschema:"List the modules in lib/ instead of the objects."`
	Prefix  string `json:"prefix,omitempty" jsonschema:"List only objects whose IDs start with this."`
	Cursor  string `json:"cursor,omitempty" jsonschema:"The next_cursor of the previous page."`
	window
}

func (t tools) objects(ctx context.Context, in objectsArgs) (output, error) {
	p := params{"prefix": in.Prefix, "cursor": in.Cursor}
	switch {
	case in.Object != "" && in.Modules:
		return output{}, errors.New("set either object or modules, not both")
	case in.Status:
		return t.getObject(ctx, in.Object, p.appendTo("/status"))
	case in.Object != "":
		return t.getObject(ctx, in.Object, p.appendTo(""))
	case in.Modules:
		return t.get(ctx, p.appendTo("/api/modules"))
	}
	p["details"], p["limit"] = "true", "100"
	return t.get(ctx, p.appendTo("/api/objects"))
}

type sourceArgs struct {
	Object string `json:"object" jsonschema:"The ID of an object or module: shop for shop.lua, lib_money for lib/money.lua."`
	window
}

// source implements the tool that returns a script's source. It returns plain text because an agent copies code more reliably from plain
// text than from a JSON string.
func (t tools) source(ctx context.Context, in sourceArgs) (output, error) {
	out, err := t.getObject(ctx, in.Object, "/source")
	if err != nil {
		return output{}, err
	}
	var s apitypes.Source
	if err := json.Unmarshal([]byte(out.text), &s); err != nil {
		return output{}, err
	}
	var text strings.Builder
	fmt.Fprintf(&text, "version: %d\nhash: %s\n", s.Version, s.Hash)
	for _, w := range s.Warnings {
		fmt.Fprintf(&text, "warning: %s:%d: %s\n", w.File, w.Line, w.Message)
	}
	fmt.Fprintf(&text, "\n==> code <==\n%s", s.Source)
	for _, name := range slices.Sorted(maps.Keys(s.Files)) {
		fmt.Fprintf(&text, "\n==> file %s <==\n%s", name, s.Files[name])
	}
	return output{text: text.String()}, nil
}

type queryArgs struct {
	Object    string `json:"object" jsonschema:"The object's ID."`
	Key       string `json:"key,omitempty" jsonschema:"Read only this key."`
	Delimiter string `json:"delimiter,omitempty" jsonschema:"For an overview, group the keys up to this delimiter, such as a colon."`
	Prefix    string `json:"prefix,omitempty" jsonschema:"Select only keys that start with this."`
	Where     string `json:"where,omitempty" jsonschema:"JSON for a condition or a list: [[\"n\",\">=\",1],[\"tags\",\"contains\",\"a\"]]"`
	Search    string `json:"search,omitempty" jsonschema:"Select only rows that contain all of these words."`
	Sort      string `json:"sort,omitempty" jsonschema:"The field to sort by. Default: the key."`
	Order     string `json:"order,omitempty" jsonschema:"asc (default) or desc."`
	Limit     int    `json:"limit,omitempty" jsonschema:"The page size. Default: 20."`
	Cursor    string `json:"cursor,omitempty" jsonschema:"The next_cursor of the previous page."`
	By        string `json:"by,omitempty" jsonschema:"Instead of rows, return their count for each value of this field."`
	Sum       string `json:"sum,omitempty" jsonschema:"Instead of rows, return the sum of this field."`
	window
}

// query forwards all arguments and leaves it to the station to reject invalid combinations.
func (t tools) query(ctx context.Context, in queryArgs) (output, error) {
	p := params{
		"key": in.Key, "delimiter": in.Delimiter, "prefix": in.Prefix, "where": in.Where, "search": in.Search,
		"sort": in.Sort, "order": in.Order, "cursor": in.Cursor, "by": in.By, "sum": in.Sum,
	}
	path, limit := "/state/rows", cmp.Or(in.Limit, defaultLimit)
	switch {
	case in.Key != "":
		path, limit = "/state", in.Limit
	case in.Delimiter != "":
		path = "/state"
	case in.By != "" || in.Sum != "":
		path, limit = "/state/count", in.Limit
	}
	if limit != 0 {
		p["limit"] = strconv.Itoa(limit)
	}
	return t.getObject(ctx, in.Object, p.appendTo(path))
}

type logsArgs struct {
	Object    string `json:"object,omitempty" jsonschema:"The object's ID. Default: all objects."`
	Level     string `json:"level,omitempty" jsonschema:"Levels, separated by commas: debug, info, warning, error, critical."`
	Search    string `json:"search,omitempty" jsonschema:"Text that the message or a field must contain."`
	RequestID string `json:"request_id,omitempty" jsonschema:"Return only the entries of this request."`
	Since     string `json:"since,omitempty" jsonschema:"The earliest time, such as 2026-01-31T12:00:00Z."`
	Limit     int    `json:"limit,omitempty" jsonschema:"The page size. Default: 20."`
	Cursor    string `json:"cursor,omitempty" jsonschema:"The next_cursor of the previous page, which may have been short or empty."`
	window
}

func (t tools) logs(ctx context.Context, in logsArgs) (output, error) {
	p := params{
		"level": in.Level, "q": in.Search, "request_id": in.RequestID, "since": in.Since,
		"limit": strconv.Itoa(cmp.Or(in.Limit, defaultLimit)), "cursor": in.Cursor,
	}
	if in.Object == "" {
		return t.get(ctx, p.appendTo("/api/logs"))
	}
	return t.getObject(ctx, in.Object, p.appendTo("/logs"))
}

type failedCallsArgs struct {
	Object    string `json:"object" jsonschema:"The object's ID."`
	RequestID string `json:"request_id,omitempty" jsonschema:"Return only this call, in full."`
	window
}

func (t tools) failedCalls(ctx context.Context, in failedCallsArgs) (output, error) {
	return t.getObject(ctx, in.Object, params{"errors": "true", "request_id": in.RequestID}.appendTo("/calls"))
}

// draft holds the arguments that describe an unsaved script.
type draft struct {
	Code    string            `json:"code,omitempty" jsonschema:"The complete Lua source of a draft. The object need not exist."`
	Files   map[string]string `json:"files,omitempty" jsonschema:"The draft's changed embedded files: contents by name, such as page.html."`
	Modules map[string]string `json:"modules,omitempty" jsonschema:"Unsaved modules: sources by path, such as lib/money.lua."`
}

// request returns the draft in the API's format, or nil if there is no draft.
func (d draft) request() *apitypes.SourceRequest {
	if d.Code == "" && len(d.Files)+len(d.Modules) == 0 {
		return nil
	}
	r := &apitypes.SourceRequest{Files: d.Files, Modules: d.Modules}
	if d.Code != "" {
		r.Code = &d.Code
	}
	return r
}

type checkArgs struct {
	Object string `json:"object,omitempty" jsonschema:"The ID of an object or module. Required for a draft. Default: all scripts."`
	draft
	window
}

func (t tools) check(ctx context.Context, in checkArgs) (output, error) {
	sent := in.request()
	if sent == nil {
		var text strings.Builder
		err := t.CheckProject(ctx, id.Object(in.Object), &text)
		return output{text: text.String()}, err
	}
	path, err := objectPath(in.Object)
	if err != nil {
		return output{}, err
	}
	var report apitypes.TestReport
	out, err := t.post(ctx, path+"/test", sent, &report)
	switch {
	case cli.ExitCode(err) == cli.Unreachable:
		err = fmt.Errorf("%w\nTo check a script without a station, write it to the scripts folder and omit the draft", err)
	case err == nil && report.Failed > 0:
		err = fmt.Errorf("%d of %d tests failed", report.Failed, report.TestCount)
	}
	return out, err
}

type tryArgs struct {
	Object  string            `json:"object" jsonschema:"The object's ID."`
	Method  string            `json:"method,omitempty" jsonschema:"The HTTP method. Default: GET."`
	Path    string            `json:"path,omitempty" jsonschema:"The path on the object's site, with any query string. Default: /."`
	Headers map[string]string `json:"headers,omitempty" jsonschema:"Request headers, such as Cookie."`
	Body    string            `json:"body,omitempty" jsonschema:"The request body, such as JSON text."`
	Form    map[string]string `json:"form,omitempty" jsonschema:"The fields of a submitted form, instead of body."`
	Visitor bool              `json:"visitor,omitempty" jsonschema:"Call as a visitor, so that object.access applies. Default: operator."`
	Replay  string            `json:"replay,omitempty" jsonschema:"Instead of a request, rerun the failed call with this request_id."`
	Job     string            `json:"job,omitempty" jsonschema:"Instead of a request, run the job or schedule with this name."`
	Replies []reply           `json:"replies,omitempty" jsonschema:"Simulated responses for the script's http.fetch calls, in order."`
	draft
	window
}

type reply struct {
	Status int    `json:"status,omitempty" jsonschema:"Default: 200."`
	Body   string `json:"body,omitempty" jsonschema:"The response body, such as JSON text."`
	Error  string `json:"error,omitempty" jsonschema:"Simulates a server that does not respond."`
}

func (t tools) try(ctx context.Context, in tryArgs) (output, error) {
	sent := apitypes.DryRunRequest{ObjectID: id.Object(in.Object), Replay: in.Replay, Job: in.Job, Draft: in.request()}
	body, media, err := in.content()
	if err != nil {
		return output{}, err
	}
	headers := map[string]string{}
	if media != "" {
		headers["Content-Type"] = media
	}
	for name, value := range in.Headers {
		headers[http.CanonicalHeaderKey(name)] = value
	}
	sent.ObjectRequest = apitypes.ObjectRequest{
		Method: in.Method, Path: in.Path, Headers: headers, Body: bodyValue(body), Visitor: in.Visitor,
	}
	for _, r := range in.Replies {
		sent.Replies = append(sent.Replies, apitypes.Reply{Status: r.Status, Body: bodyValue(r.Body), Error: r.Error})
	}
	var ran apitypes.DryRunResult
	out, err := t.post(ctx, "/api/try", sent, &ran)
	switch {
	case err != nil:
		return output{}, err
	case ran.Response == nil:
		return out, errors.New("the dry run stopped at pending_request; add a response for that request to replies")
	case ran.Response.Status >= http.StatusInternalServerError:
		return out, fmt.Errorf("the object returned status %d", ran.Response.Status)
	}
	return out, nil
}

// content returns the request body. If the body is a form, a JSON object or a JSON array, it also returns the default media type.
func (in tryArgs) content() (body, media string, err error) {
	if len(in.Form) == 0 {
		trimmed := strings.TrimSpace(in.Body)
		if json.Valid([]byte(in.Body)) && (trimmed[0] == '{' || trimmed[0] == '[') {
			media = "application/json"
		}
		return in.Body, media, nil
	}
	if in.Body != "" {
		return "", "", errors.New("set either body or form, not both")
	}
	form := url.Values{}
	for name, value := range in.Form {
		form.Set(name, value)
	}
	return form.Encode(), "application/x-www-form-urlencoded", nil
}

// bodyValue encodes a body as a JSON string. The API passes such a string on byte for byte, so any signature over the body stays valid.
func bodyValue(body string) apitypes.Value {
	if body == "" {
		return nil
	}
	encoded, _ := json.Marshal(body) // a string always encodes
	return encoded
}

type saveArgs struct {
	Object   string            `json:"object" jsonschema:"The ID of an object or module: shop for shop.lua, lib_money for lib/money.lua."`
	Code     string            `json:"code" jsonschema:"The complete Lua source."`
	Files    map[string]string `json:"files,omitempty" jsonschema:"Changed embedded files: contents by name, such as page.html."`
	BaseHash string            `json:"base_hash,omitempty" jsonschema:"The hash from source or your last save. Omit for a new object."`
	Message  string            `json:"message,omitempty" jsonschema:"A description of the change."`
	Force    bool              `json:"force,omitempty" jsonschema:"Same as --force. It can damage data, so ask the user first."`
}

// save saves a script. It always sends a conditional request, so the agent cannot overwrite a version that it has not read.
func (t tools) save(ctx context.Context, in saveArgs) (output, error) {
	path, err := objectPath(in.Object)
	if err != nil {
		return output{}, err
	}
	condition := http.Header{"If-None-Match": {"*"}}
	if in.BaseHash != "" {
		condition = http.Header{"If-Match": {`"` + in.BaseHash + `"`}} // in quotes, an asterisk does not match every version
	}
	sent := apitypes.SourceRequest{Code: &in.Code, Files: in.Files, Message: in.Message, Force: in.Force}
	resp, err := t.Send(ctx, client.Request{Method: http.MethodPut, Path: path + "/source", Header: condition, Body: sent})
	if client.HasCode(err, "precondition_failed") {
		err = fmt.Errorf("%w\nNothing was saved. Read the script with source, apply your change to it, and pass its hash as base_hash", err)
	}
	if err != nil {
		return output{}, err
	}
	return output{string(resp.JSON), "The base_hash for the next save is " + strings.Trim(resp.Header.Get("ETag"), `"`) + "\n"}, nil
}

// params holds query parameters.
type params map[string]string

// appendTo returns path with the non-empty parameters appended as a query string.
func (p params) appendTo(path string) string {
	query := url.Values{}
	for name, value := range p {
		if value != "" {
			query.Set(name, value)
		}
	}
	if len(query) == 0 {
		return path
	}
	return path + "?" + query.Encode()
}

// objectPath returns an object's API path. It validates the ID so that the agent cannot use a crafted ID to reach other operations.
func objectPath(object string) (string, error) {
	if object == "" {
		return "", errors.New("set object to the ID of an object; the objects tool lists them")
	}
	valid, err := id.ParseObject(object)
	return "/api/objects/" + string(valid), err
}

func (t tools) get(ctx context.Context, path string) (output, error) {
	resp, err := t.Send(ctx, client.Request{Path: path})
	return output{text: string(resp.JSON)}, err
}

// getObject sends a GET request to an object's API path with the suffix below appended.
func (t tools) getObject(ctx context.Context, object, below string) (output, error) {
	path, err := objectPath(object)
	if err != nil {
		return output{}, err
	}
	return t.get(ctx, path+below)
}

// post sends body to path and returns the response. It also decodes the response into result.
func (t tools) post(ctx context.Context, path string, body, result any) (output, error) {
	resp, err := t.Send(ctx, client.Request{Method: http.MethodPost, Path: path, Body: body})
	if err != nil {
		return output{}, err
	}
	return output{text: string(resp.JSON)}, json.Unmarshal(resp.JSON, result)
}
