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

// MaxMessage is how many bytes an error's message has.
const MaxMessage = 4 << 10

const (
	maxTraceback = 8 << 10 // bytes of its traceback
	maxFrames    = 24      // lines of it
)

// Raise raises an error of the code's own.
func Raise(L *lua.LState, v lua.LValue) {
	Of(L).raised = v
	L.Error(v, 0)
}

// failure turns what was recovered from a VM into the call's error. It runs while the frames of the
// code still stand.
func (vm *VM) failure(r any) *errs.Error {
	thread := vm.State.G.CurrentThread
	api, ok := r.(*lua.ApiError)
	if !ok {
		api = &lua.ApiError{Type: lua.ApiErrorPanic, Object: lua.LString(fmt.Sprint(r))}
	}
	if err := vm.disguised(thread, api); err != nil {
		return err
	}
	e := &errs.Error{Kind: errs.Script, Message: describe(api.Object)}
	e.Line, e.Traceback = traceback(thread)
	if at := placed.FindStringSubmatch(e.Message); at != nil { // that of a caller, where error had a level
		e.Line, _ = strconv.Atoi(at[1])
	}
	return e
}

var placed = regexp.MustCompile(`^[^:\s]+\.lua:(\d+): `)

// disguised finds the errors that the library raises as texts, but of which a script has no say: exhausted
// stacks, and Go panics that a coroutine turned into a text. Nil means that the error is the script's own.
func (vm *VM) disguised(L *lua.LState, api *lua.ApiError) *errs.Error {
	if vm.meter.err != nil {
		return vm.meter.err
	}
	if api.Object == vm.raised { // error("stack overflow")
		return nil
	}
	const tail = "runtime error: index out of range [-1]" // of a stack that overflows in a tail call
	text, _ := api.Object.(lua.LString)
	s := string(text)
	switch {
	case strings.HasSuffix(s, "stack overflow"), strings.HasSuffix(s, "registry overflow"), s == tail:
		e := errs.New(errs.Limit, "recursion_limit", "The script recursed too deeply, or put too many values on its stack.")
		e.Line, e.Traceback = traceback(L)
		return e
	case api.Type == lua.ApiErrorPanic, strings.HasPrefix(s, "runtime error: "):
		return errs.Wrap(errs.Internal, "luahost.Call", fmt.Errorf("panic: %s\n%s", s, debug.Stack()), "")
	}
	return nil
}

// describe gives the text of an error object: a string as it is, a table as JSON, anything else by
// its type and value.
func describe(v lua.LValue) string {
	switch v := v.(type) {
	case lua.LString:
		return textutil.Clip(strings.TrimSpace(string(v)), MaxMessage)
	case *lua.LTable:
		var e luavalue.Encoder
		text, err := e.Encode(v, MaxMessage, luavalue.ForLog)
		if err != nil {
			return "the script raised a table that is no short JSON"
		}
		return "the script raised " + string(text)
	}
	return textutil.Clip("the script raised "+luavalue.Text(v), MaxMessage)
}

// line is the one that a function of Lua is at, or begins at.
func (f *frameInside) line() int { return f.Fn.Proto.DbgSourcePositions[max(f.Pc-1, 0)] }

// place is where a function of Lua is, as messages begin: "shop.lua:12: ".
func (f *frameInside) place() string { return fmt.Sprintf("%s:%d: ", f.Fn.Proto.SourceName, f.line()) }

// Place is that of the function at a level, as Lua 5.1 counts: 0 is the library's function that runs, 1 its
// caller, and one that ended in a tail call still counts. It is empty where that is no function of Lua.
func Place(L *lua.LState, level int) string {
	f := inside(L).CurrentFrame
	for ; level > 0 && f != nil; f = f.Parent {
		level--
		if !f.Fn.IsG {
			level -= f.TailCall
		}
	}
	if level != 0 || f == nil || f.Fn.IsG {
		return ""
	}
	return f.place()
}

// traceback gives the line that a thread is at, 0 if none, and the functions that are active in it
// and in the threads that resumed it.
func traceback(L *lua.LState) (line int, text string) {
	var b strings.Builder
	b.WriteString("stack traceback:")
	lines, last := 0, ""
	for ; L != nil; L = L.Parent {
		for f := inside(L).CurrentFrame; f != nil && lines < maxFrames; f = f.Parent {
			at := "[station]: "
			if !f.Fn.IsG {
				at, line = f.place(), cmp.Or(line, f.line())
			}
			if at += "in " + f.name(); at != last { // a recursion is shown once
				b.WriteString("\n\t" + at)
				lines++
			}
			last = at
		}
	}
	return line, textutil.Clip(b.String(), maxTraceback)
}

// name is how the caller of a function calls it.
func (f *frameInside) name() string {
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

// Protected calls the function that lies below its arguments on the stack, as L.PCall does, and gives
// the error object of one that failed. Where the error ends the call it is raised again instead.
//
// L.PCall alone computes wrong results. When an error is raised, the library closes the upvalues of
// every active function, also of those that go on once the error is caught. From then on such a
// function and its closures each have a variable of their own, and
//
//	local n = 0
//	local function try() n = n + 1 error("x") end
//	pcall(try) pcall(try)   -- n is 1
//
// It closes none while an error handler is set, so there is always one here, which closes exactly the
// upvalues of the functions that end.
func Protected(L *lua.LState, args int) (object lua.LValue, ok bool) {
	vm, in := Of(L), inside(L)
	handled, from := in.HasErrorFunc, vm.closeFrom
	vm.closeFrom = in.Reg.Top - args - 1
	err := L.PCall(args, lua.MultRet, vm.env.closer)
	in.HasErrorFunc, vm.closeFrom = handled, from // an outer protected call still runs
	if err == nil {
		return nil, true
	}
	if caller := in.CurrentFrame.Parent; caller != nil && vm.meter.err != nil && vm.Catch != nil {
		if object := vm.Catch(L, caller.Fn.Proto, vm.meter.err); object != nil {
			return object, false
		}
	}
	api, _ := errors.AsType[*lua.ApiError](err) // there is no other
	vm.catch(L, api)
	return api.Object, false
}

// catch decides whether the code may keep an error. What ends the call is raised again.
func (vm *VM) catch(L *lua.LState, api *lua.ApiError) {
	if e := vm.disguised(L, api); e != nil {
		Abort(L, e)
	}
	Charge(L, 200) // unwinding costs more than an instruction
	if s, ok := api.Object.(lua.LString); ok {
		Reserve(L, boxBytes+len(s))
	}
}

// closeUpvalues is the handler of Protected. It runs while the frames of the functions that failed
// still stand, and gives the error object, explained.
func closeUpvalues(L *lua.LState) int {
	from, link := Of(L).closeFrom, &inside(L).Uvcache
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
	L.Push(explain(L, inside(L).CurrentFrame.Parent, L.Get(1)))
	return 1
}

// raisePlain raises what lies on the stack; the library's own function would build a traceback.
func raisePlain(L *lua.LState) {
	panic(&lua.ApiError{Type: lua.ApiErrorRun, Object: explain(L, inside(L).CurrentFrame, L.Get(-1))})
}

// explain gives an error object in the words of Lua 5.1. f is the frame that raised it.
func explain(L *lua.LState, f *frameInside, object lua.LValue) lua.LValue {
	text, ok := object.(lua.LString)
	if !ok || f == nil {
		return object
	}
	if f.Fn.IsG { // a library's function, which may run for an instruction of its caller, as __add does
		if f = f.Parent; f == nil || f.Fn.IsG || f.isCall() {
			return object
		}
	}
	place := f.place()
	if len(text) < len(place) || string(text[:len(place)]) != place {
		return object
	}
	fault := compile.Fault{Proto: f.Fn.Proto, PC: f.Pc - 1, Registers: inside(L).Reg.Array[f.LocalBase:]}
	message := fault.Explain(string(text[len(place):]))
	if vm := Of(L); foundNil.MatchString(message) {
		if vm.loadNote != "" && lasting.MatchString(message) {
			message += ". While the script loaded, " + vm.loadNote
		} else if vm.note != "" {
			message += ". Before that, " + vm.note
		}
	}
	return lua.LString(place + message)
}

var lasting = regexp.MustCompile(`^attempt to (index|concatenate|perform arithmetic on) (upvalue|global) `) // which have their values since the load

var foundNil = regexp.MustCompile(`^attempt to .*\b(nil value\)?|with nil|compare nil with .*)$`)

// isCall reports whether a function of Lua waits for one that it called by name.
func (f *frameInside) isCall() bool {
	op := compile.Decode(f.Fn.Proto.Code[f.Pc-1]).Op
	return op == lua.OP_CALL || op == lua.OP_TAILCALL
}
