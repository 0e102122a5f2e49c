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
	yieldAfter = 10 * time.Millisecond // how long a call runs before it yields to other calls
)

// meter enforces a call's step and time limits. Once a call has been stopped, it stays stopped until the next startCall, so a
// script cannot continue by catching the error.
type meter struct {
	ctx      context.Context
	steps    int64
	limit    int64
	due      int64 // step count at which the next check is due
	every    int64 // steps between checks: interval, or fewer while large values exist
	start    time.Time
	deadline time.Time
	maxTime  time.Duration // per-call time limit
	idle     time.Duration // time spent yielding or waiting
	yield    func()        // may be nil
	since    time.Time     // when the call started or when yield last returned, whichever is later
	err      *errs.Error   // why the call must end; nil while the call may continue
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

// Done implements context.Context. gopher-lua calls Done before each instruction, so Done also counts steps. While the call may
// continue, Done returns a nil channel, which is the cheapest kind of channel to poll.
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

// Err implements context.Context. Once Done returns a closed channel, gopher-lua raises this error's message in the script.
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
		vm.Stop(errs.New(errs.Limit, "step_limit",
			"The script exceeded its limit of %d steps, which scales with limits.call_time.", m.limit))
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
		if vm.ExcludeYields {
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
		vm.Stop(canceledError(m.ctx))
	case allowed <= 0:
		vm.Stop(errs.New(errs.Timeout, "time_limit", "The call timed out before its script started."))
	case !now.Before(m.deadline):
		vm.Stop(errs.New(errs.Timeout, "time_limit", "%s", vm.timeoutMessage(now, allowed)))
	}
}

// timeoutMessage returns a timeout message that explains where the call's time went.
func (vm *VM) timeoutMessage(now time.Time, allowed time.Duration) string {
	m := &vm.meter
	left, maxTime, idle := allowed.Round(time.Millisecond), m.maxTime.Round(time.Millisecond), m.idle.Round(time.Millisecond)
	switch ran := now.Sub(m.start) - m.idle; {
	case vm.ExcludeYields: // a load has a shorter limit, and waiting does not count
		return fmt.Sprintf("The script ran longer than its time limit of %s.", left)
	case m.idle > ran:
		return fmt.Sprintf("The script timed out after spending %s waiting. Its time limit is %s (limits.call_time).", idle, left)
	case maxTime-left > ran:
		return fmt.Sprintf(
			"The script timed out. The call was queued behind other calls, "+
				"so only %s of its %s time limit remained when the script started (limits.call_time).",
			left, maxTime)
	}
	return fmt.Sprintf("The script ran longer than its time limit of %s (limits.call_time).", left)
}

// canceledError returns the error for a call that the kernel canceled.
func canceledError(ctx context.Context) *errs.Error {
	cause := context.Cause(ctx)
	if e, ok := errors.AsType[*errs.Error](cause); ok {
		return e
	}
	if errors.Is(cause, context.DeadlineExceeded) {
		return errs.New(errs.Timeout, "time_limit", "The call exceeded its deadline.")
	}
	return errs.Wrap(errs.Unavailable, "luahost.Call", cause, "The station canceled the call; nothing was changed.")
}

// Stop ends the call with err before the next instruction runs. The script cannot catch the error. If Stop is called more than
// once, the first error is kept.
func (vm *VM) Stop(err error) {
	if vm.meter.err != nil {
		return
	}
	own := *errs.From(err) // copy err, because it may be shared and the line and traceback are specific to this call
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
	vm.Stop(err)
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

// Charge adds n steps for work done by a library function. It does not return if the call must end.
func Charge(L *lua.LState, n int) {
	vm := Of(L)
	vm.meter.steps += int64(n)
	vm.mem.work += int64(n)
	if vm.meter.steps >= vm.meter.due {
		vm.check()
		vm.unwind(L)
	}
}

// Wait runs work, which may block but must not call any VM method except Exclude. work must return soon after ctx is done, which happens at
// the call's deadline or when the kernel cancels the call. If the call ends while work is running, Wait aborts the script instead of
// returning.
func Wait[T any](L *lua.LState, work func(ctx context.Context) (T, error)) (T, error) {
	vm := Of(L)
	ctx, cancel := context.WithDeadline(vm.meter.ctx, vm.meter.deadline)
	defer cancel()
	began := time.Now()
	v, err := work(ctx)
	vm.meter.since = time.Now() // other calls had a chance to run during the wait
	vm.meter.idle += vm.meter.since.Sub(began)
	vm.checkDeadline(vm.meter.since)
	vm.unwind(L)
	return v, err
}

// Exclude exempts part of the current Wait from the call's time limit. It must be called from Wait's work function.
func (vm *VM) Exclude(waited time.Duration) {
	m := &vm.meter
	m.start, m.deadline, m.idle = m.start.Add(waited), m.deadline.Add(waited), m.idle-waited
}

// Pause is like Wait, but the wait does not count toward the call's time limit. The wait is limited to maxTime and ends no later
// than the time given by last, the call's hard deadline. If last is zero, there is no hard deadline.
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
			// Subtract the elapsed time from m.idle, to cancel out the amount that Wait adds.
			m.start, m.deadline, m.idle = m.start.Add(waited), earliest(deadline.Add(waited)), m.idle-waited
		}()
		return work(ctx)
	})
}
