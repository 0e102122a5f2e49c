package stationlib

import (
	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost/internal/engine"
	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
	"github.com/dbbasic/station/framework/model/migration"
	"github.com/dbbasic/station/sdk/errs"
)

// RunMigration calls a migration's function with the marker's cursor and returns the next marker.
func (s *Runtime) RunMigration(L *lua.LState, m migration.Marker) (_ migration.Marker, err error) {
	cursor := lua.LNil
	if m.Cursor != nil {
		cursor, err = decode(L, m.Cursor)
	}
	if err != nil {
		return m, errs.Wrap(errs.Corrupt, "stationlib", err, "The migration's cursor cannot be read.")
	}
	fn := engine.Of(L).Globals.RawGetString(m.Name)
	L.Push(fn)
	L.Push(cursor)
	L.Push(s.NewCall(L))
	L.Call(2, 2)
	defer L.SetTop(0)
	result, extra := L.Get(-2), L.Get(-1)
	// Fail the batch if the function returned something that was probably not meant as a cursor. If the batch were committed, the function
	// would be called again and would convert the same data a second time.
	switch {
	case extra != lua.LNil:
		return m, errs.New(errs.Script, "",
			"The migration returned a second value, %s. Return only a cursor, or call error() to fail.", luavalue.Shown(extra))
	case lua.LVIsFalse(result):
		return m.Advance(nil)
	case result == lua.LTrue || !hasParameters(fn):
		return m, errs.New(errs.Script, "", "The migration returned %s, which would be treated as a cursor and make it run again. "+
			"Return nothing to finish. To continue, give the function a cursor parameter and return the next position.",
			luavalue.Shown(result))
	}
	next := s.encode(L, result, migration.MaxCursor, luavalue.ForState, "the cursor cannot be stored", "cursor")
	if next == nil {
		return m, errs.New(errs.Limit, "cursor_limit",
			"The cursor exceeds the size limit of %s. Keep larger data in the state.", textutil.Size(migration.MaxCursor))
	}
	return m.Advance(next)
}

// hasParameters reports whether v is a Lua function that can receive an argument.
func hasParameters(v lua.LValue) bool {
	fn, _ := v.(*lua.LFunction)
	return fn != nil && fn.Proto != nil && (fn.Proto.NumParameters > 0 || fn.Proto.IsVarArg != 0)
}

// refuseInMigration aborts a migration that calls a function with effects or dependencies outside the object. Such functions are forbidden
// because a batch may run more than once, and because it blocks all other calls while it runs. The script cannot catch the error, so a
// migration cannot finish with part of its work skipped.
func (s *Runtime) refuseInMigration(L *lua.LState, function string) {
	if s.Request.Call.Batch != nil {
		engine.Abort(L, errs.New(errs.Script, "", "A migration cannot use %s. Schedule a job for that work.", function))
	}
}
