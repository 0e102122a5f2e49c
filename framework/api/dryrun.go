package api

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/sources"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// wanted is what a client wants to try.
type wanted struct {
	wantedCall

	Object  string          `json:"object_id"`
	Repeats string          `json:"repeat"`
	Job     string          `json:"job"`
	Draft   json.RawMessage `json:"draft"`
	Replies []wantedReply   `json:"replies"`
}

// wantedCall is a request as it would come to an object's website.
type wantedCall struct {
	Method  string            `json:"method"`
	Path    string            `json:"path"`
	Query   string            `json:"query"`
	Headers map[string]string `json:"headers"`
	Body    json.RawMessage   `json:"body"`
	Bytes   []byte            `json:"body_base64"`
	Visitor bool              `json:"visitor"`
}

type wantedReply struct {
	Status  int               `json:"status"`
	Headers map[string]string `json:"headers"`
	Body    json.RawMessage   `json:"body"`
	Error   string            `json:"error"`
}

// try serves POST /api/try. The home of the object has what is to be copied.
func (x *exchange) try(ctx context.Context, _ id.Object, _ args) (fields, error) {
	var w wanted
	sent, err := x.readExactly("trial", &w)
	if err != nil {
		return nil, err
	}
	object, err := id.ParseObject(w.Object)
	if err != nil {
		return nil, err
	}
	if home := x.Cluster.Elsewhere(object); home != "" {
		x.r.Body, x.r.ContentLength = io.NopCloser(bytes.NewReader(sent)), int64(len(sent))
		return nil, x.forward(ctx, home, object)
	}
	if err := x.Cluster.AwaitHome(ctx, object); err != nil {
		return nil, err
	}
	t := sources.DryRun{Call: model.Call{Object: object, RequestID: x.id}, Replay: w.Repeats, Job: w.Job, Replies: make([]sources.Reply, len(w.Replies))}
	if t.Draft, err = draft(object, w.Draft); err != nil {
		return nil, err
	}
	for i, reply := range w.Replies {
		if t.Replies[i], err = reply.reply(); err != nil {
			return nil, err
		}
	}
	if w.Repeats != "" || w.Job != "" {
		return x.tried(ctx, t)
	}
	inner, c, err := x.described(ctx, object, &w.wantedCall)
	if err != nil {
		return nil, err
	}
	t.Call = c
	defer inner.release()
	defer x.Kernel.DropUploads(&t.Call)
	if inner.usesDraft = t.Draft != nil; !inner.usesDraft { // the draft says itself who may call it
		err = inner.allow(call, object)
	}
	if err == nil {
		err = inner.readCallBody(&t.Call)
	}
	if err != nil { // as the client of the real call would read it
		return x.triedRow(ctx, &model.Tried{Call: t.Call, Err: err}), nil
	}
	return x.tried(ctx, t)
}

// readExactly reads the fields of a JSON body, which may have no others, and gives the body.
func (x *exchange) readExactly(what string, to any) (sent []byte, err error) {
	if err = x.plainBody(); err == nil {
		sent, err = x.readBody()
	}
	if err == nil {
		err = jsonFields(sent, what, to)
	}
	if err == nil {
		err = noOthers(sent, to)
	}
	return sent, err
}

// draft reads a source that is not saved; nil for none.
func draft(object id.Object, sent json.RawMessage) (*sources.Publication, error) {
	if len(sent) == 0 || string(sent) == "null" {
		return nil, nil
	}
	p, err := publication(object, sent)
	return &p, err
}

// described gives the call that a client describes, without its body, and the exchange that it would have come by.
func (x *exchange) described(ctx context.Context, object id.Object, w *wantedCall) (*exchange, model.Call, error) {
	r, err := w.request(ctx, x.siteOf(string(object)))
	if err != nil {
		return nil, model.Call{}, err
	}
	query, err := parseFields(r.URL.RawQuery, "query")
	if err != nil {
		return nil, model.Call{}, err
	}
	caller := x.Caller
	if w.Visitor {
		caller = id.Caller{}
	}
	inner := x.inside(object, r, caller)
	return inner, inner.newCall(object, query), nil
}

// inside gives the exchange of a request that is tried: as if it had come to the object's site.
func (x *exchange) inside(object id.Object, r *http.Request, caller id.Caller) *exchange {
	inner := &exchange{
		listener: x.listener, w: &recorder{header: http.Header{}}, r: r, id: x.id, simulated: true,
		origin: origin{Sender: sameOrigin, Caller: caller, Site: object, Client: x.Client, Secure: x.Secure},
	}
	if !caller.Has(id.RoleOperator) {
		inner.Proxy = "X-Forwarded-For" // so that an error page says what visitors read
	}
	return inner
}

// requestOf gives the request of a call, as far as the answer depends on it.
func requestOf(ctx context.Context, c *model.Call) *http.Request {
	r := (&http.Request{Method: c.Method, Host: c.Host, URL: &url.URL{Path: c.Path, RawQuery: c.RawQuery}, Header: http.Header{}}).WithContext(ctx)
	for _, f := range c.Header {
		r.Header.Add(f.Name, f.Value)
	}
	return r
}

// request makes the request that is described.
func (w *wantedCall) request(ctx context.Context, site string) (*http.Request, error) {
	body, media, err := bodyOf(w.Body)
	if err != nil {
		return nil, err
	}
	if w.Bytes != nil && body != nil {
		return nil, errs.New(errs.Invalid, "bad_body", `A request has "body" or "body_base64", and not both.`)
	}
	if w.Bytes != nil {
		body = w.Bytes
	}
	method := cmp.Or(strings.ToUpper(w.Method), http.MethodGet)
	if !slices.Contains(methods, method) {
		return nil, notAllowed(method, methods)
	}
	path, query, _ := strings.Cut(w.Path, "?")
	target := strings.TrimSuffix(site, "/") + "/" + strings.TrimPrefix(path, "/")
	if query = strings.Trim(query+"&"+w.Query, "&"); query != "" {
		target += "?" + query
	}
	if _, err := url.Parse(target); err != nil {
		return nil, errs.New(errs.Invalid, "bad_body", `"path" is no path: %q.`, clip(w.Path))
	}
	r, err := http.NewRequestWithContext(ctx, method, target, bytes.NewReader(body))
	if err != nil {
		return nil, errs.Wrap(errs.Invalid, "api.try", err, "There is no such request.")
	}
	if media != "" {
		r.Header.Set("Content-Type", media)
	}
	for name, value := range w.Headers {
		r.Header.Set(name, value)
	}
	if host := r.Header.Get("Host"); host != "" {
		r.Host = host
		r.Header.Del("Host")
	}
	return r, nil
}

// bodyOf gives the bytes of a body: a text as it is, anything else as JSON.
func bodyOf(sent json.RawMessage) (body []byte, media string, err error) {
	if len(sent) == 0 || string(sent) == "null" {
		return nil, "", nil
	}
	if sent[0] != '"' {
		return sent, "application/json", nil
	}
	var text string
	err = json.Unmarshal(sent, &text)
	return []byte(text), "", err
}

func (w *wantedReply) reply() (sources.Reply, error) {
	if w.Status != 0 && (w.Status < 100 || w.Status > 599) {
		return sources.Reply{}, errs.New(errs.Invalid, "bad_body", `The "status" of a reply is from 100 to 599, not %d.`, w.Status)
	}
	body, media, err := bodyOf(w.Body)
	r := sources.Reply{Status: cmp.Or(w.Status, http.StatusOK), Body: body, Error: w.Error}
	if media == "" && json.Valid(body) {
		media = "application/json" // as a server would say
	}
	if media != "" && w.Headers["Content-Type"] == "" {
		r.Header = append(r.Header, model.Field{Name: "Content-Type", Value: media})
	}
	for name, value := range w.Headers {
		r.Header = append(r.Header, model.Field{Name: http.CanonicalHeaderKey(name), Value: value})
	}
	return r, err
}

// tried makes a call that changes nothing, and says what came of it.
func (x *exchange) tried(ctx context.Context, t sources.DryRun) (fields, error) {
	tried, err := x.Sources.DryRun(ctx, t)
	if err != nil {
		return nil, err
	}
	return x.triedRow(ctx, tried), nil
}

func (x *exchange) triedRow(ctx context.Context, tried *model.Tried) fields {
	f := fields{"object_id", tried.Call.Object, "version", some(tried.Version), "duration_ms", milliseconds(tried.Took, time.Microsecond)}
	if tried.Asks != nil {
		f = append(f, "asks", sendingRow(tried.Asks))
	} else {
		f = append(f, "answer", x.answerOf(ctx, &tried.Call, tried.Result, tried.Err, tried))
	}
	return append(f,
		"log", rows(tried.Log, func(e *model.TriedEntry) fields {
			own := fields{"object_id", e.Object, "timestamp", e.Time, "level", e.Level, "message", e.Message}
			return append(own, own.others(e.Fields)...)
		}),
		"state", rows(tried.State, func(k *model.TriedKey) fields {
			return fields{"object_id", k.Object, "key", k.Key, "before", value(k.Before), "after", value(k.After)}
		}),
		"files", rows(tried.Files, func(f *model.TriedFile) fields {
			return fields{"object_id", f.Object, "name", f.Name, "before", triedFile(f.Before), "after", triedFile(f.After)}
		}),
		"jobs", rows(tried.Jobs, func(j *model.TriedJob) fields {
			row := fields{"object_id", j.Object, "name", j.Name, "does", j.Does, "due", j.Due, "cancelled", some(j.Cancelled), "payload", value(j.Payload), "mail", value(j.Mail)}
			if j.Sends != nil {
				row = append(row, "request", sendingRow(j.Sends))
			}
			return row
		}),
		"omitted", some(tried.Omitted),
	)
}

// value gives JSON as it is, and nil for none.
func value(v json.RawMessage) any {
	if len(v) == 0 {
		return nil
	}
	return v
}

func triedFile(f *storage.File) any {
	if f == nil {
		return nil
	}
	return fields{"type", some(f.Type), "size", f.Size, "hash", f.Hash}
}

func sendingRow(s *model.Sending) fields {
	return fields{"method", s.Method, "url", s.URL, "headers", headerRow(s.Header), "body", some(s.Body)}
}

func headerRow(header []model.Field) (row fields) {
	for _, f := range header {
		row = append(row, f.Name, f.Value)
	}
	return row
}

// answerOf gives the answer that the client of a call gets. trial has the files if the call was only tried, and is nil else.
func (x *exchange) answerOf(ctx context.Context, c *model.Call, r model.Result, err error, trial *model.Tried) fields {
	inner := x.inside(c.Object, requestOf(ctx, c), c.Caller)
	defer inner.release()
	inner.invoked, inner.dryRun = true, trial
	if c.Job != nil { // nobody gets what its function returns
		r.Status = http.StatusNoContent
	}
	if err == nil {
		err = inner.sendResult(c.Object, r)
	}
	if err != nil {
		inner.fail(err)
	}
	a, _ := inner.w.(*recorder)
	row := fields{"status", a.status, "headers", a.row(), "body_cut", some(a.cut)}
	if utf8.Valid(a.body) {
		return append(row, "body", string(a.body))
	}
	return append(row, "body_base64", a.body)
}

// recorder is an http.ResponseWriter that keeps what it gets, up to maxAnswer bytes of the body.
type recorder struct {
	header http.Header
	status int
	body   []byte
	cut    bool
}

const maxAnswer = 4 << 20 // bytes

// Header implements http.ResponseWriter.
func (a *recorder) Header() http.Header { return a.header }

// WriteHeader implements http.ResponseWriter.
func (a *recorder) WriteHeader(status int) { a.status = status }

// Write implements io.Writer.
func (a *recorder) Write(b []byte) (int, error) {
	room := min(len(b), maxAnswer-len(a.body))
	a.body = append(a.body, b[:room]...)
	a.cut = a.cut || room < len(b)
	return len(b), nil
}

func (a *recorder) row() (row fields) {
	for _, name := range slices.Sorted(maps.Keys(a.header)) {
		row = append(row, name, strings.Join(a.header[name], "\n"))
	}
	return row
}
