package engine

import (
	"slices"
	"strings"
	"unsafe"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/luahost/compile"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
)

// barrier is a write barrier. It detects the first modification of a table, upvalue, function or coroutine that the load created. A call's
// own values can outlive the call only through such a modification.
type barrier struct {
	loaded []uintptr // sorted addresses of those values; nil once one has been modified
	marked bool      // the load has ended
	last   uintptr   // the latest address that was not found, which saves most searches
}

// Restriction says who may receive a call's result, and why.
type Restriction struct {
	Reuse model.Reuse
	Cause string // the first step that prevented caching, such as "calls crypto.uuid"
	File  string
	Line  int
}

// Unchanged reports whether the VM is still as its load left it.
func (vm *VM) Unchanged() bool { return vm.barrier.loaded != nil }

// markLoaded turns the barrier on, given the keys of tracing.seen.
func (vm *VM) markLoaded(seen map[uint64]struct{}) {
	vm.barrier = barrier{marked: true}
	if vm.stacks != nil || vm.mem.live > vm.mem.limit { // a variable is still on the stack, or the trace is incomplete
		vm.Restrict(model.Personal, "keeps variables that the station cannot track")
		return
	}
	for at := range seen {
		if at < 1<<62 { // the other keys stand for numbers and strings
			vm.barrier.loaded = append(vm.barrier.loaded, uintptr(at))
		}
	}
	slices.Sort(vm.barrier.loaded)
}

// Modify must be called before a table, an upvalue, a function or a thread is modified, unless the caller has just created it.
func Modify[T any](L *lua.LState, p *T) {
	if vm, at := Of(L), uintptr(unsafe.Pointer(p)); at != vm.barrier.last {
		vm.modify(at)
	}
}

// ModifySelf must be called by a Go function that has a state of its own, such as an iterator. The function must have an upvalue.
func ModifySelf(L *lua.LState) { Modify(L, internals(L).CurrentFrame.Fn) }

func (vm *VM) modify(at uintptr) {
	vm.barrier.last = at
	if _, found := slices.BinarySearch(vm.barrier.loaded, at); found {
		vm.Change("changes a top-level variable or table")
	}
}

// Change records that the current call leaves something behind in the VM. That restricts the results of all later calls.
func (vm *VM) Change(cause string) {
	if vm.Unchanged() {
		vm.barrier.loaded, vm.Restriction = nil, Restriction{Reuse: model.Cacheable}
		vm.Restrict(model.Personal, cause)
		vm.Lasting = vm.Restriction
	}
}

// Restrict lowers the current call's Reuse. See Restriction.
func (vm *VM) Restrict(to model.Reuse, cause string) {
	r := &vm.Restriction
	if r.Reuse == model.Cacheable && to < r.Reuse {
		r.Cause = cause
		r.File, r.Line = vm.position()
	}
	r.Reuse = min(r.Reuse, to)
}

// position returns the line that is running, preferably outside the bundled modules.
func (vm *VM) position() (file string, line int) {
	for L := vm.State.G.CurrentThread; L != nil; L = L.Parent {
		for f := internals(L).CurrentFrame; f != nil; f = f.Parent {
			if f.Fn.IsG {
				continue
			}
			file, line = f.Fn.Proto.SourceName, f.line()
			if !compile.IsBundled(strings.TrimPrefix(file, "lib/")) {
				return file, line
			}
		}
	}
	return file, line
}

// surviveRefusal makes an unchanged VM usable again after `fail`. Everything on its stacks is garbage.
func (vm *VM) surviveRefusal() {
	if vm.spent && vm.Unchanged() && vm.meter.err != nil && vm.meter.err.Kind == errs.Refused {
		in := internals(vm.State)
		in.Reg.Top, in.frames().Sp, in.Uvcache = 0, 0, nil
		in.G.CurrentThread, vm.spent = vm.State, false
	}
}
