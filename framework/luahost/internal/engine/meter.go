package engine

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"time"

	lua "github.com/yuin/gopher-lua"

	"github.com/dbbasic/station/sdk/errs"
)

const (
	interval   = 1024                  // steps that pass at most between two looks at the clock
	yieldAfter = 10 * time.Millisecond // how long a call runs before it lets others go first
)

// meter bounds the steps and the time of a call. Once stopped it stays so until the next begin,
// therefore nothing that the code catches can outlive it.
type meter struct {
	ctx      context.Context
	steps    int64
	limit    int64
	due      int64 // the step of the next check
	every    int64 // steps from one check to the next: interval, or less beside large values
	start    time.Time
	deadline time.Time
	maxTime  time.Duration // that a call may take
	idle     time.Duration // of it, while others ran or the script waited
	yield    func()        // nil for none
	since    time.Time     // the call's start, or when yield last returned
	err      *errs.Error   // why the call must end, nil while it may go on
}

func (m *meter) startCall(ctx context.Context, limits Limits, yield func(), deadlines []time.Time) {
	m.ctx, m.err, m.yield = ctx, nil, yield
	m.steps, m.limit, m.due = 0, limits.Steps, min(m.every, limits.Steps+1)
	m.start, m.maxTime, m.idle = time.Now(), limits.Time, 0
	m.since, m.deadline = m.start, m.start.Add(limits.Time)
	for _, d := range deadlines {
		if !d.IsZero() && d.Before(m.deadline) {
			m.deadline = d
		}
	}
}

// Done makes the VM the context of its threads, which the library asks before each instruction. A
// nil channel says "go on" and costs the least to look at.
func (vm *VM) Done() <-chan struct{} {
	vm.meter.steps++
	if vm.meter.steps < vm.meter.due {
		return nil
	}
	vm.check()
	if vm.meter.err != nil {
		return closed
	}
	return nil
}

var closed = func() chan struct{} { c := make(chan struct{}); close(c); return c }()

// Err is the text that the library raises when Done has fired.
func (vm *VM) Err() error {
	if vm.meter.err != nil {
		return vm.meter.err
	}
	return nil
}

// Deadline says when the call must be over.
func (vm *VM) Deadline() (time.Time, bool) { return vm.meter.deadline, true }

// Value makes the VM a context; there are no values in it.
func (vm *VM) Value(any) any { return nil }

// check looks at everything that can end a call and yields the processor, so that code that spins
// does not starve the rest of the process. Where the call has run for long, it lets others go first.
func (vm *VM) check() {
	m := &vm.meter
	if m.err != nil {
		return
	}
	m.due = min(m.steps+m.every, m.limit+1)
	if m.steps > m.limit {
		vm.stop(errs.New(errs.Limit, "step_limit", "The script used more than its %d steps.", m.limit))
		return
	}
	vm.noteSteps()
	now := time.Now()
	vm.checkDeadline(now)
	switch {
	case m.err != nil:
	case m.yield != nil && now.Sub(m.since) > yieldAfter:
		m.yield()
		m.since = time.Now()
		m.idle += m.since.Sub(now)
		if vm.Patient {
			m.deadline = m.deadline.Add(m.since.Sub(now))
		}
		vm.checkDeadline(m.since)
	default:
		runtime.Gosched()
	}
}

// checkDeadline stops the call if its time is over or the kernel ended it.
func (vm *VM) checkDeadline(now time.Time) {
	m := &vm.meter
	allowed := m.deadline.Sub(m.start)
	switch {
	case m.ctx.Err() != nil:
		vm.stop(cancelled(m.ctx))
	case allowed <= 0:
		vm.stop(errs.New(errs.Timeout, "time_limit", "The call's time was over before its script began."))
	case !now.Before(m.deadline):
		vm.stop(errs.New(errs.Timeout, "time_limit", "%s", vm.tooLong(now, allowed)))
	}
}

// tooLong says where the time of a call went that is over.
func (vm *VM) tooLong(now time.Time, allowed time.Duration) string {
	m := &vm.meter
	left, maxTime, idle := allowed.Round(time.Millisecond), m.maxTime.Round(time.Millisecond), m.idle.Round(time.Millisecond)
	switch ran := now.Sub(m.start) - m.idle; {
	case vm.Patient: // a load: it has less time than a call, and waiting costs it none
	case m.idle > ran:
		return fmt.Sprintf("The script waited for %s of its %s.", idle, left)
	case maxTime-left > ran:
		return fmt.Sprintf("Only %s of the call's %s were left when its script began, since it had waited for others, and the script ran longer.", left, maxTime)
	}
	return fmt.Sprintf("The script ran longer than its %s.", left)
}

// cancelled says why the kernel ended a call.
func cancelled(ctx context.Context) *errs.Error {
	cause := context.Cause(ctx)
	if e, ok := errors.AsType[*errs.Error](cause); ok {
		return e
	}
	if errors.Is(cause, context.DeadlineExceeded) {
		return errs.New(errs.Timeout, "time_limit", "The call passed its deadline.")
	}
	return errs.Wrap(errs.Unavailable, "luahost.Call", cause, "The station ended the call; nothing was changed.")
}

// stop ends the call with err, of which the code gets no say, at its next instruction. The first reason stands.
func (vm *VM) stop(err error) {
	if vm.meter.err != nil {
		return
	}
	own := *errs.From(err) // others may have the same error, which gets no line and traceback of this call
	e := &own
	vm.meter.err, vm.meter.due = e, 0
	if e.Line == 0 {
		e.Line, e.Traceback = traceback(vm.State.G.CurrentThread)
	}
}

// Resume lets a call go on that was stopped.
func (vm *VM) Resume() {
	m := &vm.meter
	m.err, m.due = nil, min(m.steps+interval, m.limit+1)
}

// Abort ends the call at once.
func Abort(L *lua.LState, err error) {
	vm := Of(L)
	vm.stop(err)
	vm.unwind(L)
}

// Check ends the call at once where err is an error.
func Check(L *lua.LState, err error) {
	if err != nil {
		Abort(L, err)
	}
}

// unwind leaves the function if the call must end.
func (vm *VM) unwind(L *lua.LState) {
	if vm.meter.err != nil {
		L.Error(lua.LString(vm.meter.err.Text()), 0)
	}
}

// Charge counts n steps of a function's work, and leaves the function where that ends the call.
func Charge(L *lua.LState, n int) {
	vm := Of(L)
	vm.meter.steps += int64(n)
	vm.mem.work += int64(n)
	if vm.meter.steps >= vm.meter.due {
		vm.check()
		vm.unwind(L)
	}
}

// Wait runs what may block without using the VM. It ends soon after ctx, which ends with the call's
// deadline or when the kernel ends the call. Where the call is over afterwards, Wait leaves the function.
func Wait[T any](L *lua.LState, work func(ctx context.Context) (T, error)) (T, error) {
	vm := Of(L)
	ctx, cancel := context.WithDeadline(vm.meter.ctx, vm.meter.deadline)
	defer cancel()
	began := time.Now()
	v, err := work(ctx)
	vm.meter.since = time.Now() // others may have run meanwhile
	vm.meter.idle += vm.meter.since.Sub(began)
	vm.checkDeadline(vm.meter.since)
	vm.unwind(L)
	return v, err
}

// Pause is Wait for what takes none of the call's time. It ends after most, and at last, which is when the call must be over in
// any case; zero for no such time.
func Pause[T any](L *lua.LState, maxTime time.Duration, last time.Time, work func(ctx context.Context) (T, error)) (T, error) {
	m, began := &Of(L).meter, time.Now()
	earliest := func(t time.Time) time.Time {
		if !last.IsZero() && last.Before(t) {
			return last
		}
		return t
	}
	deadline := m.deadline
	m.deadline = earliest(began.Add(maxTime))
	return Wait(L, func(ctx context.Context) (T, error) {
		defer func() {
			waited := time.Since(began)
			m.start, m.deadline, m.idle = m.start.Add(waited), earliest(deadline.Add(waited)), m.idle-waited // which Wait adds
		}()
		return work(ctx)
	})
}
