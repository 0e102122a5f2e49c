package losses

import (
	"context"
	"time"

	"github.com/dbbasic/station/framework/internal/reserved"
	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

const (
	pollInterval = time.Second
	pollTimeout  = 3 * time.Second
)

// Notify receives the result of a poll that began at the given time. kernel.Dispatcher.SetLostState implements it.
type Notify func(object id.Object, lostState bool, asked time.Time)

// BlocksWrites reports whether a loss makes its object refuse changes.
func BlocksWrites(l storage.Loss) bool { return l.State && l.Object != "" && !reserved.Is(l.Object) }

// OnPoll sets the function that each poll calls for every object that has lost state, and once for an object whose
// loss has ended. Call it before the first poll.
func (l *Ledger) OnPoll(notify Notify) { l.notify = notify }

// Run polls storage every second until ctx is done.
func (l *Ledger) Run(ctx context.Context) {
	for timeutil.Sleep(ctx, pollInterval) {
		limited, cancel := context.WithTimeout(ctx, pollTimeout)
		_ = l.Poll(limited) // health reports storage that is down, and the earlier losses still apply
		cancel()
	}
}

// Poll reads storage's losses for Polled, and passes them to the function of OnPoll. Call it after finding or
// accepting a loss, so that the objects need not wait for Run.
func (l *Ledger) Poll(ctx context.Context) error {
	select {
	case l.polling <- struct{}{}:
		defer func() { <-l.polling }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	asked := time.Now()
	local, err := l.store.Losses(ctx)
	if err != nil {
		return err
	}
	l.mu.Lock()
	l.local = local
	all := l.withInherited(local)
	l.mu.Unlock()

	lost := map[id.Object]bool{}
	for _, loss := range all {
		if BlocksWrites(loss) {
			lost[loss.Object] = true
			l.notify(loss.Object, true, asked)
		}
	}
	for object := range l.reported {
		if !lost[object] {
			l.notify(object, false, asked)
		}
	}
	l.reported = lost
	l.saveEnded()
	return nil
}

// Polled returns all losses and, separately, those of this station's own storage, which are as of the last poll. It
// does no I/O. The caller must not modify the lists.
func (l *Ledger) Polled() (all, local []storage.Loss) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.withInherited(l.local), l.local
}
