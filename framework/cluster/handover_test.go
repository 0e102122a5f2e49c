package cluster

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/cluster/replica"
	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/testenv"
)

// The values of member.lag.
var (
	catchingUp = new(error)
	stalling   = new(error(errs.New(errs.Unavailable, replica.CodeLagging, "The backlog does not shrink.")))
)

// awaitLag implements Service.AwaitCaughtUp. Only the second station lags, and only the first script stalls.
func (m *member) awaitLag(ctx context.Context, h replica.Handover) ([]id.Object, error) {
	for lag := m.lag.Load(); lag != nil && h.To == "station2"; lag = m.lag.Load() {
		h.Progress(7)
		if *lag != nil {
			return []id.Object{"o00"}, *lag
		}
		if !timeutil.Sleep(ctx, 10*time.Millisecond) {
			return h.Scripts, context.Cause(ctx)
		}
	}
	return nil, nil
}

// laggingPair is like pair, but the second station lags.
func laggingPair(t *testing.T, lag *error) (a, b *member) {
	t.Parallel()
	a, b = pair(t)
	a.lag.Store(lag)
	b.lag.Store(lag)
	testenv.Until(t, "the objects are open", func() bool {
		return a.allOpen([]id.Object{"o00", "o01"}) && b.allOpen([]id.Object{"o00", "o01"})
	})
	return a, b
}

// awaitBacklog waits until the first station reports the given backlog to this one.
func (m *member) awaitBacklog(want int) {
	m.t.Helper()
	testenv.Until(m.t, "the backlog is reported", func() bool { return m.Members().Members[0].Backlog == want })
}

func TestRemoveWaitsForBacklog(t *testing.T) {
	a, b := laggingPair(t, catchingUp)
	b.opts.stallTimeout = 2 * peerTimeout
	removed := make(chan error, 1)
	go func() { removed <- b.remove("station1") }()
	b.awaitBacklog(7)
	time.Sleep(b.opts.stallTimeout + heartbeatInterval) // catching up counts as progress
	if !b.hasCounts(2, 0)() {
		t.Errorf("objects moved to a station that lags: %v", b.Registry.HomeCounts())
	}
	a.lag.Store(nil)
	if err := <-removed; err != nil {
		t.Error(err)
	}
}

func TestUndoEndsHandover(t *testing.T) {
	a, b := laggingPair(t, catchingUp)
	testenv.Eventually(t, "the drain starts", func() error { return a.Drain(t.Context(), "station1", false) })
	b.awaitBacklog(7)
	if err := a.Drain(t.Context(), "station1", true); err != nil {
		t.Fatal(err)
	}
	b.awaitBacklog(0)
	if !a.hasCounts(2, 0)() {
		t.Errorf("objects moved after the drain was undone: %v", a.Registry.HomeCounts())
	}
}

func TestStalledHandover(t *testing.T) {
	a, b := laggingPair(t, stalling)
	for _, err := range []error{b.Move(t.Context(), "o00", "station2"), b.remove("station1")} {
		if !isStall(err) || !strings.Contains(err.Error(), "does not shrink") {
			t.Errorf("got %v, want %s with its cause", err, replica.CodeLagging)
		}
	}
	if a.Home("o00") != "station1" {
		t.Error("an object moved to a station that does not catch up")
	}
	if lost, err := b.Remove(t.Context(), "station1", true, noConflicts); len(lost) > 0 || err != nil {
		t.Errorf("a forced removal returned %v and %v, want it to hand over all objects", lost, err)
	}
}

func TestDrainAvoidsStalledStation(t *testing.T) {
	a, _ := laggingPair(t, stalling)
	a.join()
	testenv.Until(t, "the third station accepts objects", func() bool { return a.acceptsObjects("station3") })
	if err := a.Drain(t.Context(), "station1", false); err != nil {
		t.Fatal(err)
	}
	testenv.Until(t, "the objects have moved", func() bool {
		if stalled := a.Members().Members[0].Stalled; stalled != "" {
			t.Fatalf("the drain has failed, although another station has caught up: %s", stalled)
		}
		return a.Home("o00") == "station3"
	})
}

func TestHomeInTroubleDoesNotWait(t *testing.T) {
	a, b := laggingPair(t, catchingUp)
	for object, trouble := range map[id.Object]replica.Condition{"o00": {Unwritable: true}, "o01": {Damaged: true}} {
		a.reportReplicas(b, trouble, object)
		if err := b.Move(t.Context(), object, "station2"); err != nil {
			t.Errorf("%+v: %v", trouble, err)
		}
	}
}

func TestMoveEndsIfTargetStops(t *testing.T) {
	a, b := laggingPair(t, catchingUp)
	moved := make(chan error, 1)
	go func() { moved <- a.Move(t.Context(), "o00", "station2") }()
	b.awaitBacklog(7)
	b.stop()
	if err := <-moved; !errs.Is(err, errs.Unavailable) || a.Home("o00") != "station1" {
		t.Errorf("got %v and the home %s, want a refusal", err, a.Home("o00"))
	}
}
