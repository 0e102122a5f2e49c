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
	interval   = 1024                  // maximum number of steps between two clock checks
	yieldAfter = 10 * time.Millisecond // how long a call runs before it yields to others
)

// meter limits the steps and time of a call. Once stopped, it stays stopped until the next startCall, so a script
// cannot continue by catching the error.
type meter struct {
	ctx      context.Context
	steps    int64
	limit    int64
	due      int64 // the step of the next check
	every    int64 // steps between checks: interval, or fewer while large values exist
	start    time.Time
	deadline time.Time
	maxTime  time.Duration // time limit of a call
	idle     time.Duration // time spent yielding or waiting
	yield    func()        // may be nil
	since    time.Time     // the call's start, or when yield last returned
	err      *errs.Error   // why the call must end; nil while it may continue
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

// Done implements context.Context. gopher-lua calls it before each instruction, so it also counts steps. It returns a
// nil channel to continue, which is the cheapest to poll.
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

// Err implements context.Context. gopher-lua raises its message once Done returns a closed channel.
func (vm *VM) Err() error {
	if vm.meter.err != nil {
		return vm.meter.err
	}
	return nil
}

// Deadline implements context.Context. It returns the call's deadline.
func (vm *VM) Deadline() (time.Time, bool) { return vm.meter.deadline, true }

// Value implements context.Context. It always returns nil.
func (vm *VM) Value(any) any { return nil }

// check tests every condition that can end a call, and yields the CPU so that a spinning script cannot starve the
// process. A long-running call also yields to other calls.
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

// checkDeadline stops the call if its deadline has passed or the kernel canceled it.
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

// tooLong returns a timeout message that explains where the call's time went.
func (vm *VM) tooLong(now time.Time, allowed time.Duration) string {
	m := &vm.meter
	left, maxTime, idle := allowed.Round(time.Millisecond), m.maxTime.Round(time.Millisecond), m.idle.Round(time.Millisecond)
	switch ran := now.Sub(m.start) - m.idle; {
	case vm.Patient: // a load has a shorter limit, and waiting does not count
	case m.idle > ran:
		return fmt.Sprintf("The script waited for %s of its %s.", idle, left)
	case maxTime-left > ran:
		return fmt.Sprintf(
			"Only %s of the call's %s were left when its script began, since it had waited for others, and the script ran longer.",
			left, maxTime)
	}
	return fmt.Sprintf("The script ran longer than its %s.", left)
}

// cancelled returns the error for a call that the kernel canceled.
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

// stop ends the call with err at its next instruction. The script cannot catch the error. The first error wins.
func (vm *VM) stop(err error) {
	if vm.meter.err != nil {
		return
	}
	own := *errs.From(err) // copy: err may be shared, and the line and traceback belong to this call
	e := &own
	vm.meter.err, vm.meter.due = e, 0
	if e.Line == 0 {
		e.Line, e.Traceback = traceback(vm.State.G.CurrentThread)
	}
}

// Resume lets a stopped call continue.
func (vm *VM) Resume() {
	m := &vm.meter
	m.err, m.due = nil, min(m.steps+interval, m.limit+1)
}

// Abort ends the call immediately with err. It does not return.
func Abort(L *lua.LState, err error) {
	vm := Of(L)
	vm.stop(err)
	vm.unwind(L)
}

// Check calls Abort if err is not nil.
func Check(L *lua.LState, err error) {
	if err != nil {
		Abort(L, err)
	}
}

// unwind raises a Lua error if the call has been stopped.
func (vm *VM) unwind(L *lua.LState) {
	if vm.meter.err != nil {
		L.Error(lua.LString(vm.meter.err.Text()), 0)
	}
}

// Charge counts n steps for the work of a library function. It does not return if the call must end.
func Charge(L *lua.LState, n int) {
	vm := Of(L)
	vm.meter.steps += int64(n)
	vm.mem.work += int64(n)
	if vm.meter.steps >= vm.meter.due {
		vm.check()
		vm.unwind(L)
	}
}

// Wait runs work, which may block and must not use the VM. work must return soon after ctx is done, which happens at
// the call's deadline or when the kernel cancels the call. Wait does not return if the call has ended in the meantime.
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

// Pause is like Wait, but the wait does not count toward the call's time limit. It waits for at most maxTime and never
// beyond last, the call's hard deadline. A zero last means no such deadline.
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
			// Subtract the wait from idle, because Wait adds it.
			m.start, m.deadline, m.idle = m.start.Add(waited), earliest(deadline.Add(waited)), m.idle-waited
		}()
		return work(ctx)
	})
}
