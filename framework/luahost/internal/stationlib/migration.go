package stationlib

import (
	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost/internal/engine"
	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
	"github.com/dbbasic/station/framework/model/migration"
	"github.com/dbbasic/station/sdk/errs"
)

// RunMigration calls a migration's function with the marker's cursor, and returns the next marker.
func (s *Session) RunMigration(L *lua.LState, m migration.Marker) (_ migration.Marker, err error) {
	cursor := lua.LNil
	if m.Cursor != nil {
		cursor, err = decode(L, m.Cursor)
	}
	if err != nil {
		return m, errs.Wrap(errs.Corrupt, "stationlib", err, "The migration's cursor cannot be read.")
	}
	L.Push(engine.Of(L).Globals.RawGetString(m.Name))
	L.Push(cursor)
	L.Push(s.NewCall(L))
	L.Call(2, 1)
	defer L.SetTop(0)
	if lua.LVIsFalse(L.Get(-1)) {
		return m.Advance(nil)
	}
	next := s.encode(L, L.Get(-1), migration.MaxCursor, luavalue.ForState, "the cursor cannot be stored", "cursor")
	if next == nil {
		return m, errs.New(errs.Limit, "cursor_limit",
			"The cursor exceeds the size limit of %s. Keep larger data in the state.", textutil.Size(migration.MaxCursor))
	}
	return m.Advance(next)
}

// refuseInMigration ends a migration that uses a function which reaches outside the object. A batch may run more than once, and
// every other call waits for it. The script cannot catch the error, so a migration cannot finish with part of its work skipped.
func (s *Session) refuseInMigration(L *lua.LState, function string) {
	if s.Request.Call.Batch != nil {
		engine.Abort(L, errs.New(errs.Script, "", "A migration cannot use %s. Schedule a job for that work.", function))
	}
}
