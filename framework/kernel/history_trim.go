package kernel

import (
	"context"
	"time"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/history"
	"github.com/dbbasic/station/framework/model/memtable"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
)

const (
	// trimRetry is the interval at which the scheduler restarts a trim that is due but has not finished.
	trimRetry = time.Minute
	// trimBackoff is how long no trim starts after one has failed.
	trimBackoff = 10 * time.Second
)

// trimmer holds the state of an object's background trims. It is guarded by object.mu.
type trimmer struct {
	running  bool
	failedAt time.Time
}

// isDue reports whether a time in the format of storage.Commit.Due has been reached.
func (d *Dispatcher) isDue(at uint64) bool { return at != 0 && at <= uint64(d.KeyTime().UnixMicro()) }

// nextTrim returns when the scheduler has to sweep a state's history, in the format of storage.Commit.Due. The object
// starts a due trim by itself, so the scheduler only has to retry it.
func (d *Dispatcher) nextTrim(s *memtable.State) uint64 {
	due := history.NextTrim(s, d.Limits.History)
	if d.isDue(due) {
		return uint64(d.KeyTime().Truncate(trimRetry).Add(trimRetry).UnixMicro())
	}
	return due
}

// wantsTrim reports whether a trim should start now. A migration keeps calls waiting, so it may fill the history to
// twice its limit first. The caller is the worker.
func (o *object) wantsTrim() bool {
	state := &o.live.state
	due := history.NextTrim(state, o.d.Limits.History)
	if !o.d.isDue(due) || o.d.dryRun != nil || !o.isOpen() {
		return false
	}
	_, size := state.HistorySize()
	return size > 2*int64(o.d.Limits.History.Size) || !o.d.Migrator.Running(o.id)
}

// startTrim trims the history in the background if that is due. The caller is the worker.
func (o *object) startTrim() {
	if !o.wantsTrim() {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.trimmer.running || time.Since(o.trimmer.failedAt) < trimBackoff {
		return
	}
	o.trimmer.running = true
	go o.runTrims()
}

// runTrims trims the history until no trim is due, or one fails.
func (o *object) runTrims() {
	var err error
	for again := true; again && err == nil; {
		again, err = o.trimOnce()
	}
	if err == nil {
		return
	}
	o.mu.Lock()
	o.trimmer = trimmer{failedAt: time.Now()}
	o.mu.Unlock()
	isTransient := errs.Is(err, errs.Unavailable) || errs.Is(err, errs.NotFound) || o.d.loads.Err() != nil
	if !isTransient {
		o.d.Log.Warn("cannot trim the history; retrying within a minute", "object", o.id, "error", err)
	}
}

// trimOnce runs one trim, and reports whether the commits since its plan have made another one due. If not, startTrim
// may start the next.
func (o *object) trimOnce() (again bool, err error) {
	var planned hlc.Time
	view := func(work workFunc) error { return o.inTrimTask(false, work) }
	err = readHistory(o.d.loads, view, o.d.historyTrims, "", func(h *History) error {
		planned = h.State.Highest()
		return o.trim(h)
	})
	if err != nil {
		return false, err
	}
	err = view(func(context.Context, *object) (*pending, error) {
		again = o.live.state.Highest() > planned && o.wantsTrim()
		o.mu.Lock()
		defer o.mu.Unlock()
		o.trimmer.running = again
		return nil, nil
	})
	return again, err
}

// inTrimTask runs a part of a trim in the mailbox, unless the object refuses changes.
func (o *object) inTrimTask(writes bool, work workFunc) error {
	guarded := func(ctx context.Context, o *object) (*pending, error) {
		if err := o.checkCondition(model.Normal); err != nil {
			return nil, errs.Wrap(errs.Unavailable, "kernel", err, "") // health reports the condition
		}
		return work(ctx, o)
	}
	return o.between(o.d.loads, o.d.Limits.MaxTime, &task{rank: rankInternal, data: writes, work: guarded})
}

// trim plans a trim outside the mailbox, and commits its steps between calls.
func (o *object) trim(h *History) error {
	plan := history.PlanTrim(h.State, o.d.Limits.History, o.d.KeyTime())
	h.State = nil // the snapshot would keep the removed rows in memory
	h.EndScan()
	o.mu.Lock()
	o.usage.HistoryLargest = plan.Largest
	o.mu.Unlock()
	for more := true; more; {
		err := o.inTrimTask(true, func(context.Context, *object) (p *pending, err error) {
			more, p, err = o.trimStep(h, plan)
			return p, err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// trimStep commits the next step of a trim. The caller is the worker.
func (o *object) trimStep(h *History, plan *history.Trim) (more bool, p *pending, err error) {
	if err := h.checkCurrent(o); err != nil {
		return false, nil, err
	}
	state := &o.live.state
	tx := &transaction{o: o}
	wasLarge := state.HistoryIsLarge()
	from := plan.Next()
	more = plan.Step(state, &tx.touched)
	// No replica needs the tombstones, and the next load would not count them.
	tx.dropsTombstones = !more && wasLarge && o.unloadsHistory()

	vmIsCurrent := o.vm.version == o.version
	p, err = tx.save()
	if err != nil {
		return false, p, err
	}
	if vmIsCurrent { // scripts cannot see the history
		o.vm.version = o.version
	}
	if wasLarge {
		o.packHistory(from, plan.Next())
	}
	return more, p, nil
}
