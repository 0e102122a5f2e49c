package stationlib

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/luahost/internal/engine"
	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/framework/outgoing"
)

const (
	fetchTime = 10 * time.Second // total time that a call may wait for responses
	sendTime  = time.Minute      // time that http.send waits for one response
)

// httpFetch implements http.fetch. It returns the response, or nil and an error message.
func httpFetch(L *lua.LState) int {
	s := during(L, "http")
	r := s.outgoing(L, "http.fetch", fetchTime, s.Limits.Request, "idempotent")
	r.SideEffects = hasSideEffects(L, r)
	sum := sha256.New()
	if err := json.NewEncoder(sum).Encode(r); err != nil {
		L.RaiseError("http.fetch: %s", err)
	}
	answer := memoize(L, "http.fetch "+string(sum.Sum(nil)), func() outgoing.Response { return s.fetch(L, r) })
	if answer.Error != "" {
		return engine.Nothing(L, "http.fetch", answer.Error)
	}
	// The body is the only result of a read. After any other method, the script must learn that the request was delivered.
	if answer.BodyError != "" && (r.Method == http.MethodGet || r.Method == http.MethodHead) {
		return engine.Nothing(L, "http.fetch", fmt.Sprintf("%s (status %d)", answer.BodyError, answer.Status))
	}
	kept := &engine.Of(L).Kept // the memo holds it until the call ends
	*kept = append(*kept, lua.LString(answer.Body.String()))
	return engine.Return(L, answerTable(L, &answer))
}

// hasSideEffects reports whether the request of http.fetch must be sent at most once.
func hasSideEffects(L *lua.LState, r *outgoing.Request) bool {
	switch idempotent := L.CheckTable(1).RawGetString("idempotent"); idempotent {
	case lua.LNil:
		return r.Method != http.MethodGet && r.Method != http.MethodHead
	case lua.LTrue, lua.LFalse:
		return idempotent == lua.LFalse
	default:
		L.RaiseError("http.fetch: idempotent must be true or false, not %s", luavalue.Shown(idempotent))
		return false
	}
}

// fetch sends r and waits for the response, within the call's remaining fetch time.
func (s *Session) fetch(L *lua.LState, r *outgoing.Request) outgoing.Response {
	if s.Request.Memo == nil {
		s.Request.Memo = &model.Memo{}
	}
	waited := &s.Request.Memo.FetchTime
	if *waited >= fetchTime {
		return outgoing.Response{
			URL:   r.URL.String(),
			Error: "the call has waited for answers for 10 s, which is all that it may; http.send needs no time of a call",
		}
	}
	engine.Charge(L, 1000)
	if _, test := s.Object.(rehearsal); test {
		return s.rehearseRequest(L, r)
	}
	engine.Settle(L)
	if r.SideEffects {
		s.lockForWrite(L)
	}
	began := time.Now()
	defer func() { *waited += time.Since(began) }()
	answer, err := engine.Pause(L, fetchTime-*waited, s.Request.Call.Deadline, func(ctx context.Context) (outgoing.Response, error) {
		return s.Object.Fetch(ctx, r)
	})
	engine.Check(L, err)
	return answer
}

// lockForWrite takes the object's write lock. The wait does not count toward the script's time, so that a call that gets
// the lock at the last moment still has time to save the result of its request.
func (s *Session) lockForWrite(L *lua.LState) {
	_, _ = engine.Pause(L, fetchTime, s.Request.Call.Deadline, func(context.Context) (struct{}, error) {
		engine.Check(L, s.Object.LockForWrite()) // here, so that its error takes precedence over the time limit
		return struct{}{}, nil
	})
}

// httpSend implements http.send{url, …, done, name, retries}. It schedules a job that sends the request after the call
// commits, and returns the job's name.
func httpSend(L *lua.LState) int {
	const function = "http.send"
	s, t := during(L, "http"), L.CheckTable(1)
	j := jobs.Job{Due: s.now(), Send: s.outgoing(L, function, sendTime, s.Limits.Value, "done", "name", "retries")}
	if done := t.RawGetString("done"); done != lua.LNil {
		j.Run = s.functionNamed(L, function, done)
	}
	return s.stage(L, function, j, t)
}

// outgoing builds a request from the options table in argument 1. maxTimeout caps the timeout option, limit caps the
// body size in bytes, and more lists additional valid options.
func (s *Session) outgoing(L *lua.LState, function string, maxTimeout time.Duration, limit int, more ...string) *outgoing.Request {
	t := L.CheckTable(1)
	onlyOptions(L, function, t, append(more, "url", "method", "headers", "query", "json", "form", "body", "timeout")...)
	r := &outgoing.Request{
		URL:    sentText(L, function, "url", t.RawGetString("url")),
		Method: strings.ToUpper(textOption(L, function, "method", t.RawGetString("method"))),
	}
	if query := form(L, function, "query", t.RawGetString("query")); len(query) > 0 {
		join, shown := "?", r.URL.String()
		if strings.Contains(shown, "?") {
			join = "&"
		}
		if strings.Contains(shown, "#") {
			L.RaiseError("%s: url has a '#', and what stands behind it is not sent: leave it out", function)
		}
		r.URL = outgoing.Join(r.URL, outgoing.Plain(join), query)
	}
	media := s.requestBody(L, function, t, limit, r)
	if fields, ok := t.RawGetString("headers").(*lua.LTable); ok {
		eachField(L, function, "headers", fields, func(name string, value outgoing.Text) {
			r.Header = append(r.Header, outgoing.Field{Name: name, Value: value})
		})
	} else if v := t.RawGetString("headers"); v != lua.LNil {
		L.RaiseError("%s: headers must be a table name → value, not %s", function, luavalue.Shown(v))
	}
	if media != "" && !slices.ContainsFunc(r.Header, func(f outgoing.Field) bool { return strings.EqualFold(f.Name, "Content-Type") }) {
		r.Header = append(r.Header, outgoing.Field{Name: "Content-Type", Value: outgoing.Plain(media)})
	}
	if r.Method == "" {
		r.Method = http.MethodGet
		if len(r.Body) > 0 {
			r.Method = http.MethodPost
		}
	}
	if v := t.RawGetString("timeout"); v != lua.LNil {
		seconds, ok := v.(lua.LNumber)
		if !ok || !(seconds > 0 && float64(seconds) <= maxTimeout.Seconds()) {
			L.RaiseError("%s: timeout must be seconds, %v at most, not %s", function, maxTimeout.Seconds(), luavalue.Shown(v))
		}
		r.Timeout = float64(seconds)
	}
	if err := r.Check(); err != nil {
		L.RaiseError("%s: %s", function, err)
	}
	return r
}

// requestBody sets the body of r from the body, form or json option, and returns its media type.
func (s *Session) requestBody(L *lua.LState, function string, t *lua.LTable, limit int, r *outgoing.Request) (media string) {
	body, fields, value := t.RawGetString("body"), t.RawGetString("form"), t.RawGetString("json")
	given := 0
	for _, v := range []lua.LValue{body, fields, value} {
		if v != lua.LNil {
			given++
		}
	}
	if given > 1 {
		L.RaiseError("%s: a request has one of body, form and json", function)
	}
	switch {
	case body != lua.LNil:
		r.Body = sentText(L, function, "body", body)
	case fields != lua.LNil:
		r.Body, media = form(L, function, "form", fields), "application/x-www-form-urlencoded"
	case value != lua.LNil:
		text, err := s.Encoder.EncodeText(value, limit)
		if err != nil {
			L.RaiseError("%s: %s", function, err.At("json"))
		}
		r.Body, media = text, "application/json"
	}
	engine.Charge(L, r.Body.Size()/16)
	engine.Reserve(L, r.Body.Size())
	if n := r.Body.Size(); n > limit {
		L.RaiseError("%s: the body may have %d bytes, and has about %d", function, limit, n)
	}
	return media
}

// form URL-encodes a table as a query string or form body.
func form(L *lua.LState, function, option string, v lua.LValue) outgoing.Text {
	if v == lua.LNil {
		return nil
	}
	t, ok := v.(*lua.LTable)
	if !ok {
		L.RaiseError("%s: %s must be a table name → value, not %s", function, option, luavalue.Shown(v))
	}
	var parts []outgoing.Text
	eachField(L, function, option, t, func(name string, value outgoing.Text) {
		reserveURL(L, len(name)+value.Size())
		if len(parts) > 0 {
			parts = append(parts, outgoing.Plain("&"))
		}
		parts = append(parts, outgoing.Plain(name).Escaped(), outgoing.Plain("="), value.Escaped())
	})
	return outgoing.Join(parts...)
}

// eachField yields the fields of a table sorted by name, so that equal tables produce equal requests.
func eachField(L *lua.LState, function, option string, t *lua.LTable, yield func(name string, value outgoing.Text)) {
	type field struct {
		name  string
		value lua.LValue
	}
	var all []field
	for key, v := engine.Next(L, t, lua.LNil); key != lua.LNil; key, v = engine.Next(L, t, key) {
		engine.ReserveMemory(L, engine.KeyBytes)
		all = append(all, field{textOf(L, function, "a name in "+option, key), v})
	}
	slices.SortFunc(all, func(a, b field) int { return strings.Compare(a.name, b.name) })
	for _, f := range all {
		if b, ok := f.value.(lua.LBool); ok {
			f.value = lua.LString(b.String())
		}
		yield(f.name, sentText(L, function, option+luavalue.Member(f.name), f.value))
	}
}

// answerTable converts a response, or the error that prevented it, to a Lua table.
func answerTable(L *lua.LState, r *outgoing.Response) *lua.LTable {
	if r.Error != "" {
		engine.Note(L, "a request got no answer: "+r.Error)
		return engine.Record(L, map[string]lua.LValue{"url": lua.LString(r.URL), "error": lua.LString(r.Error)})
	}
	fields := make([]model.Field, 0, len(r.Header))
	for name, value := range r.Header {
		fields = append(fields, model.Field{Name: name, Value: value})
	}
	t := engine.Record(L, map[string]lua.LValue{
		"url":     lua.LString(r.URL),
		"status":  lua.LNumber(r.Status),
		"headers": headers(L, fields),
	})
	addBody(L, t, r)
	if r.Status < 200 || r.Status > 299 {
		address, _, _ := strings.Cut(r.URL, "?") // the query may contain data that must not be logged
		engine.Note(L, fmt.Sprintf("a request got the status %d from %s", r.Status, address))
	}
	return t
}

// addBody sets the fields body, text and json of a response table, or body_error. It notes why an expected field is missing.
func addBody(L *lua.LState, t *lua.LTable, r *outgoing.Response) {
	set := func(name, value string) {
		engine.ReserveMemory(L, engine.KeyBytes+len(value))
		t.RawSetString(name, lua.LString(value))
	}
	if r.BodyError != "" {
		engine.Note(L, r.BodyError)
		set("body_error", r.BodyError)
		return
	}
	body, media := r.Body.String(), r.Header["Content-Type"]
	engine.Reserve(L, len(body))
	set("body", body)
	text, err := r.Text()
	switch {
	case err != nil:
		if IsJSON(media) || strings.HasPrefix(media, "text/") {
			engine.Note(L, err.Error())
		}
		return
	case text == body:
		t.RawSetString("text", lua.LString(body)) // shares the memory of body
	default:
		engine.Reserve(L, len(text))
		set("text", text)
	}
	err = addJSON(L, t, media, text)
	if err != nil && text != "" {
		engine.Note(L, "the response body is not valid JSON: "+err.Error())
	}
}

// addJSON adds the value of a body whose media type is JSON. It returns an error if that body is malformed.
func addJSON(L *lua.LState, t *lua.LTable, media, body string) error {
	if !IsJSON(media) {
		return nil
	}
	v, err := decode(L, []byte(body))
	if err != nil {
		return err
	}
	t.RawSetString("json", v)
	return nil
}
