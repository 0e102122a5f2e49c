package engine

import (
	"context"
	"runtime/metrics"
	"sync/atomic"
	"time"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/heap"
)

// What things take, growth included. Functions of libraries charge with these for what they make.
const (
	TableBytes = 96
	KeyBytes   = 160 // a new key of a table
	ItemBytes  = 48  // an item of an array

	boxBytes   = 16       // a string in an LValue: its header
	stepBytes  = 24       // what an instruction makes at most, in the long run, beside what is charged where it is made
	largeValue = 64 << 10 // from where on a string makes one instruction take so long that the clock is looked at more often
	freshBytes = 57 << 10 // a VM that was never measured
)

// memory is a VM's account. The library has no hook where it allocates, and only a walk over the
// live values tells what a script holds. So the account keeps an upper bound of what was made since
// the last walk, garbage included, and walks when that may have made a difference.
type memory struct {
	limit     int64
	live      int64  // bytes of the values that the last walk found
	grown     int64  // at most so much was made since
	allocated uint64 // what the process had ever allocated at the last walk
	counted   int64  // the call's instructions that grown has
	work      int64  // the call's steps of functions, which make nothing that is not charged
	budgeted  int64  // what the Budget has of it
}

// room is what may be made between two walks.
func (m *memory) room() int64 { return m.limit / 4 }

// Reserve charges for n bytes that a function is about to make, and for the work. It leaves the
// function where the call would hold more than its limit.
func Reserve(L *lua.LState, n int) {
	ReserveMemory(L, n)
	Charge(L, n/64)
}

// ReserveMemory is like Reserve, but does not count the bytes as work.
func ReserveMemory(L *lua.LState, n int) {
	vm := Of(L)
	vm.reserveMemory(n)
	vm.unwind(L)
}

func (vm *VM) reserveMemory(n int) {
	if vm.mem.grown += int64(n); vm.mem.grown > vm.mem.room() {
		vm.settle(int64(n))
	}
	vm.hurry(n)
}

// hurry makes the checks as much more frequent as a value of n bytes is large: one instruction may
// compare it, or read it as a number, from end to end.
func (vm *VM) hurry(n int) {
	if m := &vm.meter; n > largeValue {
		m.every = min(m.every, max(1, interval*largeValue/int64(n)))
		m.due = min(m.due, m.steps+m.every)
	}
}

// noteSteps charges for what the instructions since the last time made.
func (vm *VM) noteSteps() {
	instructions := vm.meter.steps - vm.mem.work - vm.mem.counted
	vm.mem.counted += instructions
	if vm.mem.grown += instructions * stepBytes; vm.mem.grown > vm.mem.room() {
		vm.settle(0)
	}
}

// settle finds out what became of what was made since the last walk; next bytes of it are not made
// yet. Where the whole process has not allocated much, it was less than thought.
func (vm *VM) settle(next int64) {
	if vm.meter.err != nil {
		return
	}
	if made := int64(allocated()-vm.mem.allocated) + next; made < vm.mem.room()*3/4 {
		vm.mem.grown = made
		return
	}
	vm.walk(next)
}

// walk measures the VM and ends the call if that is over a limit, or would be with next bytes more.
func (vm *VM) walk(next int64) {
	vm.measure()
	vm.mem.grown = next
	if vm.mem.live+next > vm.mem.limit {
		vm.stop(errs.New(errs.Limit, "memory_limit", "The script needs more than its %d bytes of memory.", vm.mem.limit))
	} else if err := vm.limits.Budget.charge(&vm.mem, false); err != nil {
		vm.stop(err)
	}
}

func (vm *VM) measure() {
	vm.mem.live, vm.mem.grown = vm.trace(vm.mem.limit), 0
	vm.mem.allocated = allocated()                                                         // a trace allocates, too
	vm.meter.every = max(vm.meter.every, interval*largeValue/max(vm.mem.live, largeValue)) // large values may be gone
}

// settleCall measures, after a call, a VM that may have grown or shrunk by much, so that a warm VM is
// known by what it keeps.
func (vm *VM) settleCall() {
	if vm.spent {
		return
	}
	vm.mem.grown += (vm.meter.steps - vm.mem.work - vm.mem.counted) * stepBytes
	if vm.mem.grew() {
		vm.measure()
		_ = vm.limits.Budget.charge(&vm.mem, true) // which refuses nothing
	}
}

// Settle measures a script that is about to wait, if it may have grown by much: many may wait at once. It leaves the
// function where the call holds more than it may.
func Settle(L *lua.LState) {
	vm := Of(L)
	if vm.noteSteps(); vm.mem.grew() {
		vm.walk(0)
	}
	vm.unwind(L)
}

// grew reports whether the VM may have grown or shrunk by much since the last walk.
func (m *memory) grew() bool { return m.grown >= max(256<<10, m.live/4) }

// Size gives about how many bytes the VM takes, as of the last time that its memory may have changed
// by more than a quarter.
func (vm *VM) Size() int { return int(max(freshBytes, vm.mem.live)) }

// allocated gives how many bytes the process has ever allocated.
func allocated() uint64 {
	sample := [1]metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(sample[:])
	return sample[0].Value.Uint64()
}

// Budget bounds the memory of all VMs of a station together: what each holds beyond model.SmallVM, as
// last measured. A nil Budget bounds nothing.
type Budget struct {
	limit  int64
	onFull func() bool
	used   atomic.Int64
	close  context.CancelFunc
}

// NewBudget makes a Budget of limit bytes, one for a process, which gives memory back to the system
// whenever it is quiet. Close ends that.
func NewBudget(limit int64) *Budget {
	heap.Spare()
	ctx, cancel := context.WithCancel(context.Background())
	go heap.Tend(ctx)
	return &Budget{limit: limit, close: cancel}
}

// OnFull has f called before a VM is refused memory. It closes another one that holds of the Budget
// and runs no call, and says whether there was one. It runs in the middle of a call, on several
// goroutines at once. OnFull itself comes before the first VM.
func (b *Budget) OnFull(f func() bool) { b.onFull = f }

// Limit gives the bytes that VMs may hold of it.
func (b *Budget) Limit() int64 { return b.limit }

// Close lets the process keep its memory. VMs may still use the account.
func (b *Budget) Close() { b.close() }

// Used gives the bytes that VMs hold of it.
func (b *Budget) Used() int64 { return b.used.Load() }

// charge takes what a VM was measured to hold. Errors: errs.Busy (station_memory) where all VMs together would
// hold more than the limit; not for what there is already: then the next call that needs more is refused.
func (b *Budget) charge(m *memory, already bool) error {
	if b == nil {
		return nil
	}
	more := max(0, m.live-model.SmallVM) - m.budgeted
	for b.used.Add(more) > b.limit && more > 0 && !already {
		b.used.Add(-more)
		if b.onFull != nil && b.onFull() {
			continue
		}
		e := errs.New(errs.Busy, "station_memory",
			"The scripts of the station together need more than its %d bytes of memory; try again.", b.limit)
		e.RetryAfter = time.Second
		return e
	}
	m.budgeted += more
	return nil
}
