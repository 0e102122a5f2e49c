//go:build slow || external || browser || soak

package httpapi_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime/multipart"
	"net/http"
	"net/textproto"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// apiRequest describes a call or another operation on an object or the station.
type apiRequest struct {
	// op is the operation: call, objects, source, state, logs, test, versions, version, diff, metadata, publish, rollback, delete, files,
	// file, put_file, delete_file, set_state, delete_state, status, plugins, health or ready.
	op     string
	object string

	method              string // these fields apply to calls
	query, header, form [][2]string
	media, body         string
	files               []formFile

	key, prefix, cursor string // these fields apply to other operations
	levels              []string
	oldest              bool
	limit               int
	version, to         uint64
	code, ifMatch       string
	author, message     string

	name string // a file name; media holds the file's type, and body holds the file's content or a state value
}

type formFile struct{ field, name, media, content string }

// apiResponse is a normalized response.
type apiResponse struct {
	Status                  int
	Code, Message           string
	Line                    int
	Traced                  bool // the error includes a traceback
	Allow                   []string
	Media, Location, Note   string // headers: Content-Type, Location, X-Note
	Body                    string // a call's response body, or a file's content
	Rows                    string // the result of any other operation, as JSON without timestamps
	Next                    string
	Station, FileHash, Lost string // FileHash: SHA-256 of a file; Lost: why there is no response
}

// apiClient is a client for the HTTP API.
type apiClient struct {
	client *http.Client
	url    string
}

// errorFields are the fields of a JSON error.
type errorFields struct {
	Code      string `json:"code"`
	Line      int    `json:"line"`
	Traceback string `json:"traceback"`
}

func (o apiClient) send(t *testing.T, a apiRequest) apiResponse {
	t.Helper()
	req := o.request(t, a)
	resp, err := o.client.Do(req)
	if err != nil {
		return apiResponse{Lost: err.Error()}
	}
	defer func() { _ = resp.Body.Close() }() // nothing to do if closing fails
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return apiResponse{Lost: err.Error()}
	}
	h := resp.Header
	r := apiResponse{Status: resp.StatusCode, Station: h.Get("X-Station-Id")}
	var failed struct {
		Status, Error string
		errorFields
	}
	if resp.StatusCode >= 400 && json.Unmarshal(body, &failed) == nil && failed.Status == "error" {
		r.Code, r.Message, r.Line, r.Traced = failed.Code, failed.Error, failed.Line, failed.Traceback != ""
		if allow := h.Get("Allow"); allow != "" {
			r.Allow = strings.Split(allow, ", ")
		}
		return r
	}
	if a.op == "call" || a.op == "file" {
		r.Media, r.Location, r.Note, r.Body = h.Get("Content-Type"), h.Get("Location"), h.Get("X-Note"), string(body)
		r.FileHash = strings.Trim(h.Get("ETag"), `"`)
		return r
	}
	r.Rows, r.Next = normalizeRows(t, a.op, body)
	return r
}

func (o apiClient) request(t *testing.T, a apiRequest) *http.Request {
	t.Helper()
	method, path, q, body := http.MethodGet, "/objects/"+url.PathEscape(a.object), url.Values{}, a.body
	header := http.Header{}
	set := func(name, value string) {
		if value != "" && value != "0" {
			q.Set(name, value)
		}
	}
	media, apiPath := a.media, "/api"+path
	switch a.op {
	case "call":
		method = a.method
		if a.form != nil || a.files != nil {
			media, body = formBody(t, a)
		}
	case "objects":
		path = "/api/objects"
	case "plugins":
		path = "/api/plugins"
	case "health":
		path = "/health"
	case "metadata":
		path = apiPath
	case "test":
		method, path = http.MethodPost, apiPath+"/test"
	case "ready":
		path = "/health/ready"
	case "file", "put_file", "delete_file":
		path = apiPath + "/files/" + url.PathEscape(a.name)
		method = map[string]string{"file": http.MethodGet, "put_file": http.MethodPut, "delete_file": http.MethodDelete}[a.op]
		if a.ifMatch != "" {
			header.Set("If-Match", `"`+a.ifMatch+`"`)
		}
	case "set_state", "delete_state":
		path = apiPath + "/state"
		method = map[string]string{"set_state": http.MethodPut, "delete_state": http.MethodDelete}[a.op]
	case "version":
		path = apiPath + "/versions/" + strconv.FormatUint(a.version, 10)
	case "diff":
		path = apiPath + "/diff"
		q.Set("from", fmt.Sprint(a.version))
		q.Set("to", fmt.Sprint(a.to))
	case "delete":
		method = http.MethodDelete
		path = apiPath
		if a.ifMatch != "" {
			header.Set("If-Match", `"`+a.ifMatch+`"`)
		}
	case "publish":
		method, media = http.MethodPut, "application/json"
		path = apiPath + "/source"
		body = jsonText(t, map[string]any{"code": a.code, "author": a.author, "message": a.message})
		if a.ifMatch != "" {
			header.Set("If-Match", `"`+a.ifMatch+`"`)
		}
	case "rollback":
		method, media = http.MethodPost, "application/json"
		path = apiPath + "/rollback"
		body = jsonText(t, map[string]any{"version_id": a.version, "author": a.author, "message": a.message})
	default:
		path = apiPath + "/" + a.op
	}
	set("key", a.key)
	set("prefix", a.prefix)
	set("cursor", a.cursor)
	set("limit", strconv.Itoa(a.limit))
	set("level", strings.Join(a.levels, ","))
	if a.oldest {
		q.Set("order", "asc")
	}
	query := q.Encode()
	for _, f := range a.query { // url.Values would sort the parameters
		query += "&" + url.QueryEscape(f[0]) + "=" + url.QueryEscape(f[1])
	}
	req, err := http.NewRequestWithContext(t.Context(), method, o.url+path+"?"+query, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range a.header {
		header.Add(f[0], f[1])
	}
	if media != "" {
		header.Set("Content-Type", media)
	}
	req.Header = header
	return req
}

// formBody encodes a request's form fields and files.
func formBody(t *testing.T, a apiRequest) (media, body string) {
	t.Helper()
	if a.files == nil {
		v := url.Values{}
		for _, f := range a.form {
			v.Add(f[0], f[1])
		}
		return "application/x-www-form-urlencoded", v.Encode()
	}
	var b bytes.Buffer
	w := multipart.NewWriter(&b)
	err := error(nil)
	for _, f := range a.form {
		err = errors.Join(err, w.WriteField(f[0], f[1]))
	}
	for _, f := range a.files {
		part, bad := w.CreatePart(textproto.MIMEHeader{"Content-Type": {f.media},
			"Content-Disposition": {fmt.Sprintf(`form-data; name=%q; filename=%q`, f.field, f.name)}})
		if err = errors.Join(err, bad); err == nil {
			_, err = io.WriteString(part, f.content)
		}
	}
	if err = errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	return w.FormDataContentType(), b.String()
}

// normalizeRows converts an operation's response into a JSON array of rows. It does not apply to object calls.
func normalizeRows(t *testing.T, do string, body []byte) (rows, next string) {
	t.Helper()
	if do == "diff" {
		return stableJSON(t, do, map[string]any{"text": string(body)}), ""
	}
	var in map[string]any
	decode(t, body, &in)
	next, _ = in["next_cursor"].(string)
	renamed := map[string]string{
		"object_id": "object", "version_id": "version", "new_version_id": "version",
		"content": "code", "source": "code", "status": "outcome", "error": "reason",
	}
	rename := func(row any) any {
		out := map[string]any{}
		for name, v := range row.(map[string]any) {
			if to := renamed[name]; to != "" {
				name = to
			}
			out[name] = v
		}
		return out
	}
	var found any
	switch do {
	case "state":
		var list []any
		for key, value := range in["state"].(map[string]any) {
			list = append(list, map[string]any{"key": key, "value": value})
		}
		slices.SortFunc(list, func(a, b any) int {
			return strings.Compare(a.(map[string]any)["key"].(string), b.(map[string]any)["key"].(string))
		})
		found = list
	case "source":
		delete(in, "status")
		found = rename(in)
	case "version":
		found = rename(in["version"])
	case "metadata":
		for name, to := range map[string]string{
			"source_path": "path", "source_version": "version", "log_count": "entries", "version_count": "versions", "state_keys": "keys",
		} {
			renamed[name] = to
		}
		m := rename(in["metadata"]).(map[string]any)
		m["declared"] = map[string]any{"name": m["name"]} // the API mixes declared fields with the others
		delete(m, "name")
		found = m
	case "delete":
		found = map[string]any{"deleted": in["object_id"]}
	case "put_file":
		for _, name := range []string{"status", "message", "object_id"} {
			delete(in, name)
		}
		found = in
	case "delete_file":
		found = map[string]any{"deleted": in["name"]}
	case "set_state":
		found = map[string]any{"set": in["key"]}
	case "delete_state":
		found = map[string]any{"deleted": in["key"]}
	case "status":
		delete(in, "status")
		for _, name := range []string{"home", "replicas"} {
			delete(in, name)
		}
		found = rename(in)
	case "publish":
		found = map[string]any{"version": in["version_id"]}
	case "rollback":
		found = map[string]any{"version": in["new_version_id"]}
	default:
		name := map[string]string{"test": "results", "health": "checks", "ready": "checks"}[do]
		if name == "" {
			name = do
		}
		list := in[name].([]any)
		for i := range list {
			list[i] = rename(list[i])
		}
		found = list
	}
	return stableJSON(t, do, found), next
}

// stableJSON returns rows as JSON, without the fields that vary between runs.
func stableJSON(t *testing.T, do string, rows any) string {
	t.Helper()
	list, ok := rows.([]any)
	if !ok {
		list = []any{rows}
	}
	for _, row := range list {
		m := row.(map[string]any)
		if fields, ok := m["fields"].(map[string]any); ok { // flatten the fields into the row
			delete(m, "fields")
			for name, v := range fields {
				m[name] = v
			}
		}
		for _, name := range []string{
			"time", "timestamp", "duration_ms", "entry_id", "pid", "since", "up_since", "last_seen", "last_problem", "last_problem_at",
			"restarts", "new", "request_id",
		} {
			delete(m, name)
		}
		if log, ok := m["log"].([]any); ok {
			m["log"] = len(log)
		} else if do == "test" {
			m["log"] = 0
		}
		if do == "publish" || do == "rollback" {
			delete(m, "hash")
		}
	}
	return jsonText(t, list)
}

// decode parses JSON and preserves numbers exactly.
func decode(t *testing.T, text []byte, into any) {
	t.Helper()
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	if err := d.Decode(into); err != nil {
		t.Fatalf("%.200s: %v", text, err)
	}
}

func jsonText(t *testing.T, v any) string {
	t.Helper()
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(b.String())
}
