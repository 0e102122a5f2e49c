// Package stationlib implements the libraries that a station provides to scripts, such as state, files, log, objects,
// json, csv, time, crypto, html and env. LUA.md documents their functions.
//
// Each function gets the current call from a Session and charges for its work through package engine.
package stationlib

import (
	"context"
	"slices"
	"strings"
	"time"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost/internal/engine"
	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
	"github.com/dbbasic/station/framework/luahost/routes"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/framework/model/redact"
	"github.com/dbbasic/station/framework/outgoing"
)

// memoize returns the result that an earlier run of the call obtained for key, or else calls compute.
func memoize[T any](L *lua.LState, key string, compute func() T) T {
	if r := of(L).Request; r != nil {
		return model.Memoize(r.Memo, key, compute)
	}
	return compute()
}

// Limits bounds what one call, or one load, may use.
type Limits struct {
	engine.Limits

	Response int // bytes of a response's body
	Header   int // bytes of the response headers that a script sets
	Message  int // bytes of a log message
	Entry    int // bytes of a log entry, message and fields
	Key      int // bytes of a state key
	Value    int // bytes of a state value as JSON
	Request  int // bytes of a request to another object
}

// Settings are the parts of the station's configuration that the libraries read.
type Settings struct {
	Env      map[string]string // the environment variables that scripts may read
	Outgoing outgoing.Settings

	// Values has every top-level setting by name, as validated text, with secrets masked. A library can read a new setting here
	// without further wiring. Values is nil in tests that do not set it.
	Values map[string]string
}

// Session holds the state that the libraries need about a script and its current call. It is the Owner of the script's
// VM.
type Session struct {
	Limits   Limits
	Settings Settings
	Modules  map[string]*lua.FunctionProto // keyed by `require` name
	Texts    map[string]lua.LValue         // keyed by `embed` name; shared by all VMs of a script
	Encoder  luavalue.Encoder

	Routes   *routes.Table
	Handlers *lua.LTable // keyed by route pattern; nil if there are no routes

	Schedules func() ([]jobs.Schedule, error) // returns the schedules that the script declares

	Redact        redact.Names // from `object.redact`; masked in the fields of log entries
	CollectRedact func() error // adds the current `object.redact` to Redact; nil once the script has loaded

	Object  model.Object   // nil while the script loads
	Request *model.Request // nil while the script loads

	call   *lua.LTable              // the script's second argument
	parts  map[string]lua.LValue    // cached fields of call
	loaded *lua.LTable              // results of loaded modules
	baked  map[string]cookie        // cookies that the script set, by name
	ahead  time.Duration            // clock offset set by test.advance
	answer *lua.LFunction           // function set by test.answer, or nil
	texts  map[string][]model.Field // cached headers of routes with string handlers, by pattern

	cookieRead   bool // see CookieRead
	requestBytes int  // estimated size of the Lua values that were built from the request
}

func of(L *lua.LState) *Session { return engine.Of(L).Owner.(*Session) }

// during returns the session of the current call. While the script loads there is no object, so it raises an error that
// names the library.
func during(L *lua.LState, name string) *Session {
	s := of(L)
	if s.Object == nil {
		L.RaiseError("%s is not available while the script loads", name)
	}
	return s
}

// encode returns v as newly allocated JSON, or nil if that exceeds limit bytes. If v cannot be encoded, it raises an
// error that refers to the function as name and to the value as root.
func (s *Session) encode(L *lua.LState, v lua.LValue, limit int, use luavalue.Use, name, root string) []byte {
	b, err := s.Encoder.Encode(v, limit, use)
	if err != nil && !err.Long {
		L.RaiseError("%s: %s", name, err.At(root))
	}
	engine.Charge(L, len(b)/16)
	return slices.Clone(b)
}

// decode converts JSON to a Lua value.
func decode(L *lua.LState, data []byte) (lua.LValue, error) {
	engine.Charge(L, len(data)/16)
	return luavalue.Decode(L, data, nil, func(n int) { engine.ReserveMemory(L, n) })
}

// wait is like engine.Wait for long waits. It runs work through model.Request.Wait if that is set.
func wait[T any](L *lua.LState, work func(ctx context.Context) (T, error)) (T, error) {
	r := of(L).Request
	return engine.Wait(L, func(ctx context.Context) (v T, err error) {
		if r == nil || r.Wait == nil {
			return work(ctx)
		}
		engine.Settle(L)
		if e := r.Wait(func() { v, err = work(ctx) }); e != nil {
			engine.Abort(L, e)
		}
		return v, err
	})
}

// textOf returns a string or number as a string. For other types it raises an error that refers to the value as what.
func textOf(L *lua.LState, function, what string, v lua.LValue) string {
	if !lua.LVCanConvToString(v) {
		L.RaiseError("%s: %s must be a string, not a %s", function, what, luavalue.TypeName(v))
	}
	return luavalue.Text(v)
}

// textOption returns the value of a string option. It returns "" for both nil and json.null, because a payload may
// contain either.
func textOption(L *lua.LState, function, name string, v lua.LValue) string {
	if v == lua.LNil || v == luavalue.Null {
		return ""
	}
	return textOf(L, function, name, v)
}

// onlyOptions raises an error if options has a key that is not in names, such as a misspelled one.
func onlyOptions(L *lua.LState, function string, options *lua.LTable, names ...string) {
	options.ForEach(func(key, _ lua.LValue) {
		if name := luavalue.Text(key); !slices.Contains(names, name) {
			last := len(names) - 1
			L.RaiseError("%s: there is no option '%s': use %s or %s",
				function, textutil.Clip(name, 64), strings.Join(names[:last], ", "), names[last])
		}
	})
}

const (
	listLimit    = 100  // default number of rows for state.list and log.query
	maxListLimit = 1000 // maximum number of rows
)

// limitOption parses a limit option. It accepts a numeric string, because query parameters are strings.
func limitOption(L *lua.LState, function string, v lua.LValue) int {
	if v == lua.LNil || v == luavalue.Null {
		return listLimit
	}
	n, ok := engine.Number(L, v)
	if !ok || !(n >= 1 && n <= maxListLimit) || n != float64(int(n)) {
		L.RaiseError("%s: limit must be a whole number from 1 to %d, not %s", function, maxListLimit, luavalue.Shown(v))
	}
	return int(n)
}

// nameArg returns argument n, which must be a string.
func nameArg(L *lua.LState, n int, function, what string) string {
	s, ok := L.Get(n).(lua.LString)
	if !ok {
		L.RaiseError("%s: %s must be a string, not a %s", function, what, luavalue.TypeName(L.Get(n)))
	}
	return string(s)
}
