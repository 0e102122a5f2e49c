package stationlib

import (
	"strings"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/luahost/internal/engine"
	"github.com/dbbasic/station/framework/model"
)

// The allowlists of functions and fields of `call`. Anything else makes a result model.Personal, so a new function is safe by default.
const (
	// These have no effect, and depend only on their arguments, the request key, the settings and the object's own data. Where one of them
	// reads the clock or another object, it restricts the result itself.
	cacheable = `require embed route env.get env.secret
		state.get state.all state.keys state.list state.find state.count state.group
		files.get files.list files.exists files.stat files.response
		json.encode json.decode json.array csv.parse csv.format html.escape html.json html.markdown html.render html.url
		time.now time.iso time.parse time.format time.parts time.from os.time os.date os.clock os.getenv os.difftime
		crypto.sha256 crypto.hmac crypto.hmac_sha256 crypto.base64 crypto.base64_decode crypto.constant_time_equal
		call.method call.path call.mount call.raw_query call.query call.host call.secure call.route
		call.object call.instance call.tenant call.station call.version`

	// These return the same to every caller at a given moment.
	shared = `print log.debug log.info log.warning log.error log.critical log.query
		state.ttl image.info events.listeners objects.url objects.exists`
)

// reuseAfter holds the allowlists by name.
var reuseAfter = func() map[string]model.Reuse {
	all := map[string]model.Reuse{}
	for name := range strings.FieldsSeq(cacheable) {
		all[name] = model.Cacheable
	}
	for name := range strings.FieldsSeq(shared) {
		all[name] = model.Shared
	}
	return all
}()

// restricting makes a function restrict its call's result as the allowlists say.
func restricting(name string, fn lua.LGFunction) lua.LGFunction {
	to, cause := reuseAfter[name], "calls "+name
	if to == model.Cacheable {
		return fn
	}
	return func(L *lua.LState) int {
		engine.Of(L).Restrict(to, cause)
		return fn(L)
	}
}

// scratch implements scratch(), which only bundled modules receive. It returns a table that lasts until the call ends. A top-level variable
// would change the VM.
func scratch(L *lua.LState) int {
	s := of(L)
	if s.Object == nil { // the script is loading
		return engine.Return(L, L.CreateTable(0, 0))
	}
	if s.scratch == nil {
		s.scratch = L.CreateTable(0, 0)
		s.VM.Kept = append(s.VM.Kept, s.scratch)
	}
	return engine.Return(L, s.scratch)
}

// Limits of cached, whose memory is not charged to the script.
const (
	maxCached     = 16
	maxCachedSize = 2 << 10 // bytes in a key and its value
)

// cached implements cached(key [, value]), which only bundled modules receive. It stores a string for later calls without changing the VM,
// and returns the key's string, or "". It may forget any key.
func cached(L *lua.LState) int {
	s, key, value := of(L), engine.String(L, 1), engine.OptString(L, 2, "")
	if value != "" && len(key)+len(value) <= maxCachedSize {
		if s.cached == nil || len(s.cached) == maxCached {
			s.cached = map[string]string{}
		}
		s.cached[strings.Clone(key)] = strings.Clone(value) // a substring would retain the whole string
	}
	return engine.Return(L, lua.LString(s.cached[key]))
}
