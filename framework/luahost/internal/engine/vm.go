// Package engine runs Lua code that nobody trusts, under limits of steps, time and memory.
//
// A VM is a state of gopher-lua. It counts steps as the context of its threads (meter.go), knows
// what its values take (memory.go, trace.go), and ends whatever goes beyond a limit, so that the
// code can neither catch nor outlive it. Libraries are functions in an Environment (sandbox.go),
// which charge for their work with Charge and Reserve.
package engine

import (
	"context"
	"math/rand/v2"
	"time"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/sdk/errs"
)

// Limits bounds what one call may use.
type Limits struct {
	Steps      int64         // VM instructions, and the work of functions counted in them
	Time       time.Duration // wall time
	Memory     int           // bytes that the VM's values take, about
	Coroutines int           // coroutines that a call began and did not finish

	Budget *Budget // of the memory of all VMs together; nil is no bound
}

const (
	stackFrames = 200  // how many functions may be active in one thread
	stackValues = 1024 // how many values its stack has room for at first
)

// VM runs one call at a time, on one goroutine.
type VM struct {
	State   *lua.LState
	Globals *lua.LTable // what the code defined; unreachable for it
	Owner   any         // for the functions of the owner's libraries, see Of

	// Kept are values that the owner holds beside the globals. They count, too.
	Kept []lua.LValue

	// Catch, where there is one, gives what a pcall catches where the call was ended by
	// err, nil for nothing: then the call ends. In caller stands the pcall.
	Catch func(L *lua.LState, caller *lua.FunctionProto, err *errs.Error) lua.LValue

	// Patient says that the time in which others go first does not count.
	Patient bool

	// Random is where random numbers come from, nil for the process's source, until the call ends.
	Random *rand.Rand

	limits     Limits
	env        *Environment
	front      *lua.LTable // _G: always empty, in front of Globals
	meter      meter
	mem        memory
	coroutines int        // begun in the call and not finished
	closeFrom  int        // register from which Protected closes upvalues
	raised     lua.LValue // by the code itself, the last time
	note       string     // see Note
	loadNote   string     // that of before Seal
	spent      bool       // see Spent
}

// New makes a VM that finds the libraries of env, and may define globals until Seal.
func New(env *Environment, limits Limits) *VM {
	vm := &VM{limits: limits, env: env}
	vm.State = lua.NewState(lua.Options{
		SkipOpenLibs:     true,
		CallStackSize:    stackFrames,
		RegistrySize:     stackValues,
		RegistryMaxSize:  65536,
		RegistryGrowStep: 1024,
	})
	vm.State.Panic = raisePlain
	vm.mem = memory{limit: int64(limits.Memory), allocated: allocated()}
	vm.meter.every = interval
	env.install(vm)
	vm.State.SetContext(vm)
	return vm
}

// Of gives the VM that a function runs in.
func Of(L *lua.LState) *VM { return L.Context().(*VM) }

// StartCall starts a call that must end by the earliest of deadlines. The caller must call FinishCall afterwards.
// For yield, which may be nil, see model.Request.
func (vm *VM) StartCall(ctx context.Context, yield func(), deadlines ...time.Time) {
	vm.coroutines, vm.Random, vm.note = 0, nil, ""
	vm.meter.startCall(ctx, vm.limits, yield, deadlines)
	vm.mem.counted, vm.mem.work = 0, 0
}

// FinishCall ends the call. It measures the VM again if its size may have changed a lot.
func (vm *VM) FinishCall() {
	vm.meter.ctx, vm.meter.yield, vm.raised = context.Background(), nil, nil
	vm.settleCall()
}

// Run runs a part of the call, and gives what it gives, or why it was left. Functions of libraries run within it.
func Run[T any](vm *VM, part func(L *lua.LState) (T, error)) (v T, err error) {
	if vm.checkDeadline(vm.meter.start); vm.meter.err != nil {
		return v, vm.meter.err // before the code began
	}
	defer func() {
		if r := recover(); r != nil {
			vm.spent = true
			err = vm.failure(r)
		}
	}()
	return part(vm.State)
}

// Spent reports that a call failed after its code had begun. What that keeps in its locals may
// then be half changed, so the VM is to run no other call.
func (vm *VM) Spent() bool { return vm.spent }

// Spend makes the VM spent.
func (vm *VM) Spend() { vm.spent = true }

// Close releases the VM. It may be called more than once.
func (vm *VM) Close() {
	vm.spent = true
	if !vm.State.IsClosed() {
		vm.State.Close()
	}
	vm.mem.live = 0
	_ = vm.limits.Budget.charge(&vm.mem, true)
}
