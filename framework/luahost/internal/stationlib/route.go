package stationlib

import (
	"cmp"
	"net/http"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost/internal/engine"
	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/storage"
)

// route implements route(pattern, handler), which registers a route while the script loads and returns the handler.
// Tests call route(pattern) to get the handler of an existing route.
func route(L *lua.LState) int {
	s := of(L)
	pattern, handler := nameArg(L, 1, "route", "the pattern"), L.Get(2)
	wrong := func(why string) { L.RaiseError("route: \"%s\": %s", textutil.Clip(pattern, 64), why) }
	switch text, isText := handler.(lua.LString); {
	case s.Object != nil && L.GetTop() == 1:
		if s.Handlers != nil {
			handler = s.Handlers.RawGetString(pattern)
		}
		if handler == lua.LNil {
			wrong("there is no such route")
		}
		return engine.Return(L, handler)
	case s.Object != nil:
		wrong("routes must be declared at the top level of a script, not during a call")
	case handler == lua.LNil:
		wrong("the handler is nil; define the function above this line")
	case isText && len(text) > s.Limits.Response:
		wrong("the response string exceeds limits.response_size; store it as a file")
	case !isText && handler.Type() != lua.LTFunction:
		wrong("the handler must be a function or a string, not a " + luavalue.TypeName(handler))
	}
	engine.Charge(L, 16*(1+len(s.Routes.Patterns))) // the pattern may be compared with every existing pattern
	if err := s.Routes.Add(pattern); err != nil {
		wrong(err.Error())
	}
	if s.Handlers == nil {
		s.Handlers = L.CreateTable(0, 8)
		engine.Of(L).Kept = append(engine.Of(L).Kept, s.Handlers)
	}
	s.Handlers.RawSetString(pattern, handler)
	return engine.Return(L, handler)
}

// Text returns the response for a route whose handler is a string.
func (s *Runtime) Text(pattern string, text lua.LString) model.Result {
	header := s.texts[pattern]
	if header == nil {
		header = []model.Field{
			{Name: "Content-Type", Value: cmp.Or(storage.MediaType(pattern), "text/html; charset=utf-8")},
			{Name: "Etag", Value: `"` + storage.Hash([]byte(text)) + `"`},
		}
		if s.texts == nil {
			s.texts = map[string][]model.Field{}
		}
		s.texts[pattern] = header
	}
	return model.Result{Status: http.StatusOK, Header: header, Body: []byte(text)}
}
