package kernel_test

import (
	"context"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/sdk/errs"
)

// TestOccupyHoldsASlot checks that Occupy waits for a slot just as a script does, and that calls can run when Occupy's function yields.
func TestOccupyHoldsASlot(t *testing.T) {
	limits := kernel.DefaultLimits()
	limits.VMs = 1
	s := newStation(t, limits, nil)
	s.put(t, "counter", counter)
	held, proceed, done := make(chan struct{}), make(chan bool), make(chan error, 1)
	go func() {
		done <- s.Occupy(context.Background(), func(yield func()) {
			close(held)
			for <-proceed {
				yield()
			}
		})
	}()
	await(t, held)
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Millisecond)
	defer cancel()
	if err := s.Occupy(ctx, func(func()) { t.Error("the only slot is held twice") }); !errs.Is(err, errs.Busy) {
		t.Errorf("second Occupy: got %v, want a timeout", err)
	}
	call := s.start("counter", "GET")
	select {
	case o := <-call:
		t.Fatalf("a call ran while the only slot was held: %+v", o)
	case <-time.After(50 * time.Millisecond):
	}
	for ran := false; !ran; {
		select {
		case o := <-call:
			ran = true
			if o.err != nil {
				t.Error(o.err)
			}
		case proceed <- true:
		}
	}
	proceed <- false
	if err := await(t, done); err != nil {
		t.Error(err)
	}
	if n := s.mustCount(t, "counter", "GET"); n != 2 { // the slot is free again
		t.Errorf("count = %d, want 2", n)
	}
}
