package engine

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"runtime/debug"
	"strconv"
	"strings"
	"unsafe"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost/compile"
	"github.com/dbbasic/station/framework/luahost/internal/luavalue"
	"github.com/dbbasic/station/sdk/errs"
)

// MaxMessage is the maximum size of an error message in bytes.
const MaxMessage = 4 << 10

const (
	maxTraceback = 8 << 10 // maximum traceback size in bytes
	maxFrames    = 24      // maximum number of lines in a traceback
)

// Raise raises v as the script's own error, so that it is never mistaken for a VM error.
func Raise(L *lua.LState, v lua.LValue) {
	Of(L).raised = v
	L.Error(v, 0)
}

// failure converts a recovered panic to the call's error. It must run while the script's frames are still on the stack.
func (vm *VM) failure(r any) *errs.Error {
	thread := vm.State.G.CurrentThread
	api, ok := r.(*lua.ApiError)
	if !ok {
		api = &lua.ApiError{Type: lua.ApiErrorPanic, Object: lua.LString(fmt.Sprint(r))}
	}
	if err := vm.uncatchable(thread, api); err != nil {
		return err
	}
	e := &errs.Error{Kind: errs.Script, Message: describe(api.Object)}
	e.Line, e.Traceback = traceback(thread)
	if at := placed.FindStringSubmatch(e.Message); at != nil { // error(message, level) may point to a caller's line
		e.Line, _ = strconv.Atoi(at[1])
	}
	return e
}

var placed = regexp.MustCompile(`^[^:\s]+\.lua:(\d+): `)

// uncatchable detects errors that gopher-lua raises as ordinary strings but that a script must not catch: stack
// overflows, and Go panics that a coroutine converted to a string. It returns nil for the script's own errors.
func (vm *VM) uncatchable(L *lua.LState, api *lua.ApiError) *errs.Error {
	if vm.meter.err != nil {
		return vm.meter.err
	}
	if api.Object == vm.raised { // error("stack overflow")
		return nil
	}
	const tail = "runtime error: index out of range [-1]" // stack overflow in a tail call
	text, _ := api.Object.(lua.LString)
	s := string(text)
	switch {
	case strings.HasSuffix(s, "stack overflow"), strings.HasSuffix(s, "registry overflow"), s == tail:
		e := errs.New(errs.Limit, "recursion_limit", "The script overflowed its stack. Check for infinite recursion or too many arguments.")
		e.Line, e.Traceback = traceback(L)
		return e
	case api.Type == lua.ApiErrorPanic, strings.HasPrefix(s, "runtime error: "):
		return errs.Wrap(errs.Internal, "luahost.Call", fmt.Errorf("panic: %s\n%s", s, debug.Stack()), "")
	}
	return nil
}

// describe formats an error object. Strings are returned unchanged, tables as JSON, and anything else as its type and value.
func describe(v lua.LValue) string {
	switch v := v.(type) {
	case lua.LString:
		return textutil.Clip(strings.TrimSpace(string(v)), MaxMessage)
	case *lua.LTable:
		var e luavalue.Encoder
		text, err := e.Encode(v, MaxMessage, luavalue.ForLog)
		if err != nil {
			return "the script raised a table that is too large or cannot be encoded as JSON"
		}
		return "the script raised " + string(text)
	}
	return textutil.Clip("the script raised "+luavalue.Text(v), MaxMessage)
}

// line returns the line that a Lua function is executing, or the function's first line if execution has not started.
func (f *frameLayout) line() int { return f.Fn.Proto.DbgSourcePositions[max(f.Pc-1, 0)] }

// position returns the position of a Lua function as a message prefix, such as "shop.lua:12: ".
func (f *frameLayout) position() string {
	return fmt.Sprintf("%s:%d: ", f.Fn.Proto.SourceName, f.line())
}

// Position returns the position of the function at a stack level, or "" if it is not a Lua function.
func Position(L *lua.LState, level int) string {
	f := frameAt(L, level)
	if f == nil || f.Fn.IsG {
		return ""
	}
	return f.position()
}

// frameAt returns the frame at a stack level, or nil. As in Lua 5.1, level 0 is the running Go function, level 1 is its caller, and frames
// replaced by tail calls still count.
func frameAt(L *lua.LState, level int) *frameLayout {
	f := internals(L).CurrentFrame
	for ; level > 0 && f != nil; f = f.Parent {
		level--
		if !f.Fn.IsG {
			level -= f.TailCall
		}
	}
	if level != 0 {
		return nil
	}
	return f
}

// traceback returns a thread's current line number (0 if unknown) and a stack trace. The trace covers the thread and all the
// threads that resumed it.
func traceback(L *lua.LState) (line int, text string) {
	var b strings.Builder
	b.WriteString("stack traceback:")
	lines, last := 0, ""
	for ; L != nil; L = L.Parent {
		for f := internals(L).CurrentFrame; f != nil && lines < maxFrames; f = f.Parent {
			at := "[station]: "
			if !f.Fn.IsG {
				at, line = f.position(), cmp.Or(line, f.line())
			}
			if at += "in " + f.name(); at != last { // collapse recursive calls
				b.WriteString("\n\t" + at)
				lines++
			}
			last = at
		}
	}
	return line, textutil.Clip(b.String(), maxTraceback)
}

// name describes a frame's function, using the name by which the function was called.
func (f *frameLayout) name() string {
	switch caller := f.Parent; {
	case caller == nil && !f.Fn.IsG && f.Fn.Proto.LineDefined == 0:
		return "main chunk"
	case caller == nil:
		return "the called function"
	case !caller.Fn.IsG && (f.Fn.IsG || f.TailCall == 0):
		for _, call := range caller.Fn.Proto.DbgCalls {
			if call.Pc == caller.Pc-1 && !strings.ContainsAny(call.Name, "(?") {
				return "function '" + call.Name + "'"
			}
		}
	}
	return "a function"
}

// Protected calls a function like L.PCall does, with the function and its arguments on top of the stack. If the function fails,
// Protected returns the error object. Errors that must end the whole call are re-raised instead.
//
// Plain L.PCall produces wrong results. On an error, gopher-lua closes the upvalues of every active function, including
// those that continue after the error is caught. Such a function and its closures then have separate copies of each
// variable:
//
//	local n = 0
//	local function try() n = n + 1 error("x") end
//	pcall(try) pcall(try)   -- n is 1
//
// gopher-lua closes no upvalues while an error handler is set. Protected therefore always sets a handler, and that handler
// closes only the upvalues of the functions being unwound.
func Protected(L *lua.LState, args int) (object lua.LValue, ok bool) {
	vm, in := Of(L), internals(L)
	handled, from := in.HasErrorFunc, vm.closeFrom
	vm.closeFrom = in.Reg.Top - args - 1
	err := L.PCall(args, lua.MultRet, vm.env.closer)
	in.HasErrorFunc, vm.closeFrom = handled, from // an outer protected call may still be running
	if err == nil {
		return nil, true
	}
	if caller := in.CurrentFrame.Parent; caller != nil && vm.meter.err != nil && vm.Catch != nil {
		if object := vm.Catch(L, caller.Fn.Proto, vm.meter.err); object != nil {
			return object, false
		}
	}
	api, _ := errors.AsType[*lua.ApiError](err) // PCall returns no other error type
	vm.catch(L, api)
	return api.Object, false
}

// catch re-raises an error that must end the call. If the script is allowed to catch the error, catch only charges steps for it.
func (vm *VM) catch(L *lua.LState, api *lua.ApiError) {
	if e := vm.uncatchable(L, api); e != nil {
		Abort(L, e)
	}
	Charge(L, 200) // unwinding costs more than an instruction
	if s, ok := api.Object.(lua.LString); ok {
		Reserve(L, boxBytes+len(s))
	}
}

// closeUpvalues is the error handler that Protected installs. It runs while the failed frames are still on the stack, and returns
// the error object as rewritten by explain.
func closeUpvalues(L *lua.LState) int {
	from, link := Of(L).closeFrom, &internals(L).Uvcache
	for *link != nil && (*link).Index < from {
		link = &(*link).Next
	}
	uv := *link
	*link = nil
	for uv != nil {
		next := uv.Next
		(*lua.Upvalue)(unsafe.Pointer(uv)).Close()
		uv = next
	}
	L.Push(explain(L, internals(L).CurrentFrame.Parent, L.Get(1)))
	return 1
}

// raisePlain raises the value on top of the stack. Unlike gopher-lua's default panic handler, it does not build a traceback.
func raisePlain(L *lua.LState) {
	panic(&lua.ApiError{Type: lua.ApiErrorRun, Object: explain(L, internals(L).CurrentFrame, L.Get(-1))})
}

// explain rewrites an error object to match the wording of Lua 5.1. f is the frame that raised the error.
func explain(L *lua.LState, f *frameLayout, object lua.LValue) lua.LValue {
	text, ok := object.(lua.LString)
	if !ok || f == nil {
		return object
	}
	if fn := f.Fn; fn.IsG { // this may be a metamethod, such as __add, triggered by an instruction in the calling function
		if f = f.Parent; f == nil || f.Fn.IsG || f.isCall() {
			return lua.LString(Of(L).env.qualify(fn, string(text)))
		}
	}
	place := f.position()
	if len(text) < len(place) || string(text[:len(place)]) != place {
		return object
	}
	fault := compile.Fault{Proto: f.Fn.Proto, PC: f.Pc - 1, Registers: internals(L).Reg.Array[f.LocalBase:]}
	message := fault.Explain(string(text[len(place):]))
	if vm := Of(L); foundNil.MatchString(message) {
		if vm.loadNote != "" && loadTimeValue.MatchString(message) {
			message += ". While the script loaded, " + vm.loadNote
		} else if vm.note != "" {
			message += ". Earlier, " + vm.note
		}
	}
	return lua.LString(place + message)
}

// loadTimeValue matches errors about upvalues and globals, whose values were set while the script loaded.
var loadTimeValue = regexp.MustCompile(`^attempt to (index|concatenate|perform arithmetic on) (upvalue|global) `)

var foundNil = regexp.MustCompile(`^attempt to .*\b(nil value\)?|with nil|compare nil with .*)$`)

// isCall reports whether a Lua function is suspended in an explicit call, as opposed to a metamethod or an iterator.
func (f *frameLayout) isCall() bool {
	op := compile.Decode(f.Fn.Proto.Code[f.Pc-1]).Op
	return op == lua.OP_CALL || op == lua.OP_TAILCALL
}
