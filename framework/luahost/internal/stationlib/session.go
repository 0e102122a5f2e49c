// Package stationlib has the libraries that a station gives its scripts: state, files, log, objects,
// json, csv, time, crypto, html and env. LUA.md describes their functions.
//
// A function finds what it needs of the call in a Session. It charges engine for its work.
package stationlib

import (
	"context"
	"slices"
	"strings"
	"time"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/internal/redact"
	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost/internal/engine"
	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
	"github.com/dbbasic/station/framework/luahost/routes"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Object is what a script needs of its object during a call. It is called only from the goroutine that
// runs the call. An error of its methods ends the call, and the script cannot catch it, unless the
// method says otherwise. Methods that take a context may wait for storage until it ends. A function yield
// panics where it has to end the call.
type Object interface {
	// Get gives the value of a key as canonical JSON, which is not changed.
	Get(key string) (value []byte, ok bool)

	// Set stages a value, canonical JSON that the object now owns.
	// Errors: errs.Limit where the staged writes or the state are full.
	Set(key string, value []byte) error

	// Delete stages the removal of a key, also of one that is not there.
	Delete(key string) error

	// Range yields the keys that begin with prefix in the order of their bytes, or against it where
	// reverse, beginning behind after: an empty after means all. It ends when yield returns false.
	// What the call has staged is seen; yield changes nothing.
	Range(prefix, after string, reverse bool, yield func(key string, value []byte) bool)

	// Log adds an entry; fields is a JSON object that the object now owns, or nil.
	Log(level storage.Level, message string, fields []byte) error

	// Unsent notes that the station refused a mail, for a reason that whoever runs it can mend.
	Unsent(why string)

	// Logs gives a page of the object's log, as storage.Storage does; the object of the query is set
	// here. Every entry of an earlier call of the object is in the log, none of this call. Errors:
	// errs.Invalid for a query that is none, which the script may catch.
	Logs(ctx context.Context, q storage.LogsQuery) (storage.LogsPage, error)

	// Invoke runs a call of another object, an atomic call of its own, and waits for its answer; until then the
	// object's script does not run. c has Object, Station, Method, Path, Type, Body and Deadline; who calls,
	// and through which objects, is the Object's to add. An answer comes only when what it may depend on is
	// durable. Invoke returns at c.Deadline at the latest, and at once where the context ends under which its
	// own call runs. Errors, which are values for the script: those of kernel.Host's Invoke. ErrAgain ends the call.
	Invoke(c model.Call) (model.Result, error)

	// InService gives the ids of the station's objects that answer calls and begin with prefix, in the
	// order of their bytes.
	InService(prefix string) []id.Object

	// Exists reports whether the station has an object that answers calls.
	Exists(name id.Object) bool

	// File gives a file without its bytes, what the call has staged included; ok is false where there is none.
	File(ctx context.Context, name string) (f storage.File, ok bool, err error)

	// EachFile yields the files in the order of their names' bytes, until yield returns false; yield
	// changes nothing.
	EachFile(ctx context.Context, yield func(f storage.File) bool) error

	// ReadFile gives the bytes of a file that is there.
	ReadFile(ctx context.Context, name string) ([]byte, error)

	// PutFile stages a file with these bytes. Errors: errs.Limit where the file, the object's files or
	// the staged writes would be too large or too many.
	PutFile(ctx context.Context, name, media, data string) (storage.File, error)

	// PutUpload stages a file with the bytes of an upload of the call, which may become several files.
	// Errors: as PutFile; errs.Unavailable where the upload is gone.
	PutUpload(ctx context.Context, name, media string, u model.Uploaded) (storage.File, error)

	// Schedule stages a job. It replaces a waiting or failed job with the same name. Errors: those of Set.
	Schedule(j jobs.Job) error

	// Cancel stages the removal of the waiting or failed job with a name, and reports whether there is one.
	Cancel(name string) (found bool, err error)

	// LockForWrite takes the object's write lock for the rest of the call, waiting for it until the call's deadline. It
	// returns ErrAgain if the object has changed since the call began.
	LockForWrite() error

	// Fetch sends a request and waits for the response; a failure to get one is in Response.Error. Other calls run
	// meanwhile. With r.SideEffects, which requires LockForWrite, the call is never rerun afterwards.
	Fetch(ctx context.Context, r *outgoing.Request) (outgoing.Response, error)

	// DeleteFile stages the removal of a file, also of one that is not there.
	DeleteFile(ctx context.Context, name string) error
}

// Request is one call to run.
type Request struct {
	Call     model.Call
	Station  id.Station // that runs it
	Version  uint64     // of the source that runs
	Deadline time.Time  // zero means that Limits.Time alone bounds it

	// Yield, where there is one, is called when the call has run for more than 10 ms since it began or
	// since Yield last returned, and again so, on the goroutine that runs the call: there the caller
	// may let other calls run first. The time in it counts towards the deadline, which is looked at
	// when it returns. It may be called in the middle of the Object's Range. It does not panic, and
	// uses neither the VM nor what the Object holds.
	Yield func()

	// Aside, where there is one, is called with work that waits, or that takes long without the VM: it
	// runs the work on the same goroutine and returns when that has returned. Meanwhile the caller may
	// let another call run in the place of this one. The time in it counts towards the deadline. An
	// error, for which the work has not run, ends the call.
	Aside func(work func()) error

	// Answers, where there are any, are those that the call has got so far. A call that runs again brings them.
	Answers *Answers

	// Redact, if not nil, receives the names in the script's `object.redact`.
	Redact *[]string
}

// ErrAgain is an error of the methods of Object that ends a call: it will run again from its beginning.
var ErrAgain = errs.New(errs.Unavailable, "", "The object has changed since the call began, and the call runs again.")

// Answers are what a call was told by others, or had computed for long, by the question. A second run of the
// call gets the same ones in their order.
type Answers struct {
	of    map[string][]any
	given map[string]int // how many of them this run has got

	fetching time.Duration // that all runs have waited for answers over HTTP
}

// Again is called before the call runs again.
func (a *Answers) Again() { a.given = nil }

// Clone gives the answers to another call, which may get more of its own.
func (a *Answers) Clone() Answers {
	of := make(map[string][]any, len(a.of))
	for question, answers := range a.of {
		of[question] = slices.Clip(answers)
	}
	return Answers{of: of}
}

// Size is about how many bytes the answers take.
func (a *Answers) Size() int {
	const each = 64 // beside the bytes of a text
	n := 0
	for _, answers := range a.of {
		for _, answer := range answers {
			n += 4 * each
			if r, ok := answer.(outgoing.Response); ok {
				n += r.Body.Size() + len(r.URL) + len(r.Error)
				for name, value := range r.Header {
					n += each + len(name) + len(value)
				}
			}
		}
	}
	return n
}

// once gives the answer to a question, which ask finds out unless an earlier run of the call has.
func once[T any](L *lua.LState, question string, ask func() T) T {
	r := of(L).Request
	if r == nil || r.Answers == nil {
		return ask()
	}
	a := r.Answers
	if a.given == nil {
		a.given = map[string]int{}
	}
	n := a.given[question]
	a.given[question]++
	if known := a.of[question]; n < len(known) {
		return known[n].(T)
	}
	answer := ask()
	if a.of == nil {
		a.of = map[string][]any{}
	}
	a.of[question] = append(a.of[question], answer)
	return answer
}

// Limits bounds what one call, or one load, may use.
type Limits struct {
	engine.Limits

	Response int // bytes of a response's body
	Header   int // bytes of the headers that a script gives its response
	Message  int // bytes of a log message
	Entry    int // bytes of a log entry, message and fields
	Key      int // bytes of a state key
	Value    int // bytes of a state value as JSON
	Request  int // bytes of the request that a script gives another object
}

// Settings are what the station's configuration says to scripts. A new one is a field here, and read by its library.
type Settings struct {
	Env      map[string]string // the environment variables that scripts may read
	Outgoing outgoing.Settings
}

// Session is what the libraries know of a script and of the call that runs. It is the Owner of the script's VM.
type Session struct {
	Limits   Limits
	Settings Settings
	Modules  map[string]*lua.FunctionProto // by the names that `require` takes
	Texts    map[string]lua.LValue         // by those that `embed` takes; all VMs of a script share them
	Encoder  luavalue.Encoder

	Routes   *routes.Table
	Handlers *lua.LTable // by the patterns of Routes; nil if there are none

	Schedules func() ([]jobs.Schedule, error) // that the script declares

	Redact        redact.Names // from `object.redact`; masked in the fields of log entries
	CollectRedact func() error // adds the current `object.redact` to Redact; nil once the script has loaded

	Object  Object   // nil while the script loads
	Request *Request // nil while the script loads

	call   *lua.LTable              // the script's second argument
	parts  map[string]lua.LValue    // of call, as far as they are kept
	loaded *lua.LTable              // what modules returned
	baked  map[string]cookie        // the cookies that the script set, by their names
	ahead  time.Duration            // of the clock, in a test that has advanced it
	answer *lua.LFunction           // gets what a test sends; nil for none
	texts  map[string][]model.Field // the headers of texts that routes send, by their patterns

	cookieRead   bool // see CookieRead
	requestBytes int  // estimated size of the Lua values that were built from the request
}

func of(L *lua.LState) *Session { return engine.Of(L).Owner.(*Session) }

// during gives the session during a call. While the script loads there is no object to speak to, and
// the library called name refuses.
func during(L *lua.LState, name string) *Session {
	s := of(L)
	if s.Object == nil {
		L.RaiseError("%s is not available while the script loads", name)
	}
	return s
}

// encode gives a value as JSON that is its own, nil where it is longer than limit. Values that are none raise an error of
// the function called name, which calls the value root.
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
	return luavalue.Decode(L, data, nil, func(n int) { engine.Take(L, n) })
}

// wait runs what waits for long in a place of its own: see Request.Aside.
func wait[T any](L *lua.LState, work func(ctx context.Context) (T, error)) (T, error) {
	r := of(L).Request
	return engine.Wait(L, func(ctx context.Context) (v T, err error) {
		if r == nil || r.Aside == nil {
			return work(ctx)
		}
		engine.Settle(L)
		if e := r.Aside(func() { v, err = work(ctx) }); e != nil {
			engine.Abort(L, e)
		}
		return v, err
	})
}

// textOf gives the text of a string or a number, which a function calls what.
func textOf(L *lua.LState, function, what string, v lua.LValue) string {
	if !lua.LVCanConvToString(v) {
		L.RaiseError("%s: %s must be a string, not a %s", function, what, luavalue.TypeName(v))
	}
	return luavalue.Text(v)
}

// textOption gives a string of a table of options; nil and json.null mean none, as a payload may hold either.
func textOption(L *lua.LState, function, name string, v lua.LValue) string {
	if v == lua.LNil || v == luavalue.Null {
		return ""
	}
	return textOf(L, function, name, v)
}

// onlyOptions raises where a table of options has another one, as one with a mistake in its name.
func onlyOptions(L *lua.LState, function string, options *lua.LTable, names ...string) {
	options.ForEach(func(key, _ lua.LValue) {
		if name := luavalue.Text(key); !slices.Contains(names, name) {
			last := len(names) - 1
			L.RaiseError("%s: there is no option '%s': use %s or %s", function, textutil.Clip(name, 64), strings.Join(names[:last], ", "), names[last])
		}
	})
}

const (
	listLimit = 100  // rows of state.list and log.query without a limit
	listMost  = 1000 // rows at most
)

// limitOption gives the limit of a table of options: a number or, as a query has it, the text of one.
func limitOption(L *lua.LState, function string, v lua.LValue) int {
	if v == lua.LNil || v == luavalue.Null {
		return listLimit
	}
	n, ok := engine.Number(L, v)
	if !ok || !(n >= 1 && n <= listMost) || n != float64(int(n)) {
		L.RaiseError("%s: limit must be a whole number from 1 to %d, not %s", function, listMost, luavalue.Shown(v))
	}
	return int(n)
}

// nameArg gives argument n, which must be a string.
func nameArg(L *lua.LState, n int, function, what string) string {
	s, ok := L.Get(n).(lua.LString)
	if !ok {
		L.RaiseError("%s: %s must be a string, not a %s", function, what, luavalue.TypeName(L.Get(n)))
	}
	return string(s)
}
