package stationlib

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"mime/multipart"
	"net/http"
	"net/textproto"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	lua "github.com/yuin/gopher-lua"
	"golang.org/x/net/http/httpguts"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost/internal/engine"
	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
	"github.com/dbbasic/station/framework/luahost/routes"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/sdk/storage"
)

const testRequestName = "test.request"

// testRequest implements test.request("METHOD /path", options). It sends an HTTP request to the tested object's site and returns the
// response.
func testRequest(L *lua.LState) int {
	s := during(L, "test")
	options := L.OptTable(2, L.NewTable())
	onlyOptions(L, testRequestName, options, "query", "form", "json", "body", "files", "headers", "cookies", "visitor", "browser")
	r := s.newTestRequest(L, nameArg(L, 1, testRequestName, "the request"), options)
	response, cookies := s.serveTest(L, testRequestName, r, options)
	return engine.Return(L, testResponseTable(L, &response, cookies))
}

// serveTest sends a request from the browser that the options select. It returns the response and the cookies that the response set.
func (s *Runtime) serveTest(L *lua.LState, function string, r *http.Request, options *lua.LTable) (model.TestResponse, *lua.LTable) {
	visitor := options.RawGetString("visitor")
	if visitor != lua.LNil && visitor.Type() != lua.LTBool {
		L.RaiseError("%s: visitor must be true or false, not %s", function, luavalue.Shown(visitor))
	}
	browser := textOption(L, function, "browser", options.RawGetString("browser"))
	if len(browser) > maxBrowserName {
		L.RaiseError("%s: browser must be a name of at most %d bytes", function, maxBrowserName)
	}
	s.requireTest(L, function)
	if s.test.answering {
		L.RaiseError("%s cannot be called from the function that was passed to test.answer", function)
	}
	s.addTestCookies(L, r, browser, options)

	engine.Charge(L, 1000)
	response, err := engine.Wait(L, func(ctx context.Context) (model.TestResponse, error) {
		return s.Request.Test.Station.Serve(r.WithContext(ctx), visitor == lua.LTrue)
	})
	engine.Check(L, err)
	if response.Opened != nil {
		if len(s.test.sockets) == maxTestSockets {
			response.Opened.Listener.Close()
			L.RaiseError("%s: a test can open at most %d sockets", function, maxTestSockets)
		}
		s.test.sockets = append(s.test.sockets, &testSocket{opened: response.Opened, guard: response.Guard, refresh: response.Refresh})
	}
	runCloseFunctions(L)
	return response, s.storeTestCookies(L, browser, response.Header)
}

// newTestRequest returns the request that the arguments of test.request describe, without cookies.
func (s *Runtime) newTestRequest(L *lua.LState, line string, options *lua.LTable) *http.Request {
	method, target, _ := strings.Cut(line, " ")
	address, err := url.ParseRequestURI(target)
	if !slices.Contains(routes.Methods, method) || !strings.HasPrefix(target, "/") || err != nil {
		L.RaiseError("%s: '%s' is not a method followed by a URL path, such as \"POST /order\"", testRequestName, textutil.Clip(line, 64))
	}
	if query := form(L, testRequestName, "query", options.RawGetString("query")).String(); query != "" {
		address.RawQuery = strings.TrimPrefix(address.RawQuery+"&"+query, "&")
	}
	body, media := s.testBody(L, options)
	r, err := http.NewRequestWithContext(context.Background(), method, "/", strings.NewReader(body))
	engine.Check(L, err)
	r.URL, r.Host = address, model.LocalHost(s.Request.Call.Object)
	if media != "" {
		r.Header.Set("Content-Type", media)
	}
	eachTestField(L, options, "headers", func(name, value string) {
		if !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(value) {
			L.RaiseError("%s: the header '%s' has an invalid name or value", testRequestName, textutil.Clip(name, 64))
		}
		r.Header.Set(name, textproto.TrimString(value)) // as an HTTP server does
	})
	if body != "" {
		r.Header.Set("Content-Length", strconv.Itoa(len(body)))
	}
	r.Host = cmp.Or(r.Header.Get("Host"), r.Host)
	r.Header.Del("Host")
	return r
}

// eachTestField yields the fields of an option that is a table of names and values, if the option is set.
func eachTestField(L *lua.LState, options *lua.LTable, option string, yield func(name, value string)) {
	for _, f := range textFields(L, testRequestName, option, options.RawGetString(option)) {
		yield(f.Name, f.Value.String())
	}
}

// testBody returns the body of a test's request, and the body's media type.
func (s *Runtime) testBody(L *lua.LState, options *lua.LTable) (body, media string) {
	raw, value := options.RawGetString("body"), options.RawGetString("json")
	fields, files := options.RawGetString("form"), options.RawGetString("files")
	isForm := fields != lua.LNil || files != lua.LNil
	switch {
	case raw != lua.LNil && value != lua.LNil, isForm && (raw != lua.LNil || value != lua.LNil):
		L.RaiseError("%s: use only one of body, json and form; files can be combined only with form", testRequestName)
	case raw != lua.LNil:
		return textOf(L, testRequestName, "body", raw), ""
	case value != lua.LNil:
		text := s.encode(L, value, s.Limits.Memory/2, luavalue.ForOthers, testRequestName, "json")
		if text == nil {
			L.RaiseError("%s: json exceeds the size limit of %s", testRequestName, textutil.Size(int64(s.Limits.Memory/2)))
		}
		return string(text), "application/json"
	case files != lua.LNil:
		return testMultipart(L, formFields(L, testRequestName, "form", fields), files)
	case isForm:
		return form(L, testRequestName, "form", fields).String(), "application/x-www-form-urlencoded"
	}
	return "", ""
}

// testMultipart builds a multipart form from the given fields and the files option. It returns the form and its media type.
func testMultipart(L *lua.LState, fields []outgoing.Field, files lua.LValue) (body, media string) {
	byField, ok := files.(*lua.LTable)
	if !ok {
		L.RaiseError("%s: files must be a table of field names and files, not %s", testRequestName, luavalue.Shown(files))
	}
	var b bytes.Buffer
	w := multipart.NewWriter(&b)
	for _, f := range fields {
		engine.Check(L, w.WriteField(f.Name, f.Value.String()))
	}
	for key, v := engine.Next(L, byField, lua.LNil); key != lua.LNil; key, v = engine.Next(L, byField, key) {
		field, ok := key.(lua.LString)
		if !ok {
			L.RaiseError("%s: files needs field names, as in files = { photo = { filename = …, content = … } }", testRequestName)
		}
		list := []lua.LValue{v}
		if t, ok := v.(*lua.LTable); ok && t.MaxN() > 0 {
			list = engine.Array(t)[:t.MaxN()]
		}
		for _, file := range list {
			writeTestFile(L, w, string(field), file)
			if b.Len() > of(L).Limits.Memory {
				L.RaiseError("%s: the files exceed the size limit of %s", testRequestName, textutil.Size(int64(of(L).Limits.Memory)))
			}
		}
	}
	engine.Check(L, w.Close())
	return b.String(), w.FormDataContentType()
}

// writeTestFile adds a file to a multipart form. v is a table with the fields filename, content and type.
func writeTestFile(L *lua.LState, w *multipart.Writer, field string, v lua.LValue) {
	const function = testRequestName + ": files"
	file, ok := v.(*lua.LTable)
	if !ok {
		L.RaiseError("%s: a file must be a table such as { filename = …, content = … }, not %s", function, luavalue.Shown(v))
	}
	onlyOptions(L, function, file, "filename", "content", "type")
	name := textOf(L, function, "filename", file.RawGetString("filename"))
	data := textOf(L, function, "content", file.RawGetString("content"))
	media := cmp.Or(textOption(L, function, "type", file.RawGetString("type")), storage.MediaType(name), "application/octet-stream")
	if !httpguts.ValidHeaderFieldValue(media) {
		L.RaiseError("%s: type contains a control character", function)
	}
	engine.Charge(L, 16+len(data)/16)
	part, err := w.CreatePart(textproto.MIMEHeader{
		"Content-Disposition": {multipart.FileContentDisposition(field, name)},
		"Content-Type":        {media},
	})
	if err == nil {
		_, err = part.Write([]byte(data))
	}
	engine.Check(L, err)
}

// testResponseTable converts a response to a table with the fields status, headers, cookies, body and json.
func testResponseTable(L *lua.LState, r *model.TestResponse, cookies *lua.LTable) *lua.LTable {
	var fields []model.Field
	for _, name := range slices.Sorted(maps.Keys(r.Header)) {
		for _, value := range r.Header[name] {
			fields = append(fields, model.Field{Name: name, Value: value})
		}
	}
	engine.Reserve(L, len(r.Body))
	body := string(r.Body)
	t := engine.Record(L, map[string]lua.LValue{"status": lua.LNumber(r.Status), "headers": headers(L, fields), "body": lua.LString(body)})
	t.RawSetString("cookies", cookies)
	media := r.Header.Get("Content-Type")
	if err := addJSON(L, t, media, body); err != nil || !IsJSON(media) {
		engine.Note(L, fmt.Sprintf("%s received status %d without JSON", testRequestName, r.Status))
	}
	return t
}

const (
	maxTestCookies = 1000 // cookies that all browsers of one test hold together
	maxBrowserName = 64   // bytes
)

// jarKey identifies a cookie in one of a test's browsers.
type jarKey struct{ browser, name string }

// jarCookie is a cookie in a test's browser. Package cookiejar is not used because it cannot expire cookies according to the test's clock.
type jarCookie struct {
	value   string    // as sent in the header
	expires time.Time // zero if the cookie lasts until the browser closes
}

// addTestCookies adds a browser's cookies to a request. Cookies in the cookies option replace those with the same name.
func (s *Runtime) addTestCookies(L *lua.LState, r *http.Request, browser string, options *lua.LTable) {
	values, now := map[string]string{}, s.now()
	for key, c := range s.test.jar {
		if key.browser == browser && (c.expires.IsZero() || c.expires.After(now)) {
			values[key.name] = c.value
		}
	}
	eachTestField(L, options, "cookies", func(name, value string) {
		if !httpguts.ValidHeaderFieldName(name) {
			L.RaiseError("%s: the cookie '%s' has an invalid name", testRequestName, textutil.Clip(name, 64))
		}
		reserveURL(L, len(value))
		values[name] = url.PathEscape(value)
	})
	pairs := r.Header["Cookie"]
	for _, name := range slices.Sorted(maps.Keys(values)) {
		pairs = append(pairs, name+"="+values[name])
	}
	if len(pairs) > 0 {
		r.Header.Set("Cookie", strings.Join(pairs, "; "))
	}
}

// storeTestCookies applies a response's Set-Cookie headers to a browser. It returns the values of the cookies that were set, by name.
func (s *Runtime) storeTestCookies(L *lua.LState, browser string, header http.Header) *lua.LTable {
	set := map[string]lua.LValue{}
	for _, line := range header["Set-Cookie"] {
		c, err := http.ParseSetCookie(line)
		if err != nil {
			continue // as a browser does
		}
		key, stored, now := jarKey{browser, c.Name}, jarCookie{value: c.Value, expires: c.Expires}, s.now()
		if c.MaxAge != 0 {
			stored.expires = now.Add(time.Duration(min(c.MaxAge, cookieAge)) * time.Second)
		}
		if !stored.expires.IsZero() && !stored.expires.After(now) {
			delete(s.test.jar, key)
			continue
		}
		s.test.jar[key] = stored
		if len(s.test.jar) > maxTestCookies {
			L.RaiseError("%s: the browsers of one test can hold at most %d cookies", testRequestName, maxTestCookies)
		}
		engine.Reserve(L, len(c.Value))
		set[strings.TrimPrefix(c.Name, ownPrefix)] = lua.LString(unescapeCookie(c.Value))
	}
	return engine.Record(L, set)
}
