package engine

import (
	"unsafe"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/luahost/compile"
	"github.com/dbbasic/station/sdk/errs"
)

// Coroutines returns the coroutine library. It works around these problems in gopher-lua: the number of threads is
// unlimited; wrap leaves a failed coroutine marked as running; a yield across a Go function corrupts both stacks; and a
// coroutine whose body is a Go function loses its results or panics.
func Coroutines() map[string]lua.LGFunction {
	all := Original(lua.OpenCoroutine)
	create, resume := all["create"], all["resume"]
	return map[string]lua.LGFunction{
		"running": all["running"],
		"status":  all["status"],
		"create":  func(L *lua.LState) int { return coCreate(L, create) },
		"resume":  func(L *lua.LState) int { return coResume(L, resume) },
		"yield":   coYield,
		"wrap": func(L *lua.LState) int {
			coCreate(L, create)
			return Return(L, L.NewClosure(func(L *lua.LState) int { return coWrapped(L, resume) }, L.Get(-1)))
		},
	}
}

// coCreate creates a thread whose context is the VM. The caller's context is removed while the thread is created, so that
// gopher-lua does not derive a child context.
func coCreate(L *lua.LState, create lua.LGFunction) int {
	if L.CheckFunction(1).IsG { // as in Lua 5.1
		L.ArgError(1, "Lua function expected; wrap a built-in function as function(...) return f(...) end")
	}
	vm := Of(L)
	if vm.coroutines >= vm.limits.Coroutines {
		Abort(L, errs.New(errs.Limit, "coroutine_limit",
			"The script exceeded its limit of %d unfinished coroutines.", vm.limits.Coroutines))
	}
	Charge(L, 1000)
	Reserve(L, 36<<10)
	L.RemoveContext()
	create(L)
	L.SetContext(vm)
	thread := L.Get(-1).(*lua.LState)
	thread.SetContext(vm)
	in := internals(thread)
	run := in.MainLoop
	in.MainLoop = func(L *lua.LState, frame unsafe.Pointer) { // gopher-lua overwrites Panic on the first resume
		in.MainLoop, L.Panic = run, raisePlain
		run(L, frame)
	}
	vm.coroutines++
	return 1
}

// coResume resumes the thread in argument 1 and returns the results of gopher-lua's resume.
func coResume(L *lua.LState, resume lua.LGFunction) int {
	vm, thread := Of(L), L.CheckThread(1)
	if L.GetTop() > 250 {
		L.RaiseError("too many arguments to resume")
	}
	problem := ""
	if thread.Dead {
		problem = "cannot resume dead coroutine"
	}
	for t := L; t != nil; t = t.Parent {
		if t == thread {
			problem = "cannot resume a running coroutine"
		}
	}
	if problem != "" {
		return Return(L, lua.LFalse, lua.LString(problem))
	}
	Modify(L, thread)
	if n, ok := expectedResults(thread); ok {
		L.SetTop(1 + n)
	}
	stack := len(internals(thread).Reg.Array)
	Reserve(L, 16*(len(internals(L).Reg.Array)-stackValues)) // the resumed thread's stack may grow as large as the caller's
	n := resume(L)
	Reserve(L, 16*(len(internals(thread).Reg.Array)-stack))
	if thread.Dead && vm.coroutines > 0 {
		vm.coroutines--
	}
	if n > 1 && L.Get(-n) == lua.LFalse {
		vm.catch(L, &lua.ApiError{Type: lua.ApiErrorRun, Object: L.Get(1 - n)})
	}
	return n
}

// expectedResults returns the number of values that a suspended thread expects from its yield, such as 2 for
// `local a, b = coroutine.yield()`. It returns false if the thread accepts any number of values. The count is needed because
// gopher-lua does not pad missing values, and would leave a and b uninitialized instead of setting them to nil.
func expectedResults(thread *lua.LState) (int, bool) {
	f := internals(thread).CurrentFrame
	if f == nil { // not started yet
		return 0, false
	}
	call := compile.Decode(f.Fn.Proto.Code[f.Pc-1])
	return call.C - 1, call.Op == lua.OP_CALL && call.C > 0 // `return coroutine.yield()` is not an OP_CALL
}

// coWrapped implements the function that wrap returns. It resumes the thread and re-raises any error from the thread.
func coWrapped(L *lua.LState, resume lua.LGFunction) int {
	L.Insert(L.Get(lua.UpvalueIndex(1)), 1)
	n := coResume(L, resume)
	if L.Get(-n) == lua.LTrue {
		return n - 1
	}
	L.Error(L.Get(-1), 0)
	return 0
}

// coYield implements coroutine.yield. Like Lua 5.1, it rejects a yield across a Go function, a metamethod or an iterator.
// gopher-lua does not detect such yields.
func coYield(L *lua.LState) int {
	for f := internals(L).CurrentFrame.Parent; f != nil; f = f.Parent {
		if f.Fn.IsG {
			L.RaiseError("attempt to yield across a built-in function")
		}
		if !f.isCall() {
			L.RaiseError("attempt to yield across a metamethod or an iterator")
		}
	}
	return -1 // tells gopher-lua to yield
}
