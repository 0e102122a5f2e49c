package kernel_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestQueuedCallsWaitForStorage checks that queued calls that have run but are waiting for storage each fail at their
// own deadline with the right error. A call with a later deadline returns only after storage has responded.
func TestQueuedCallsWaitForStorage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGate()
		s := newStation(t, kernel.DefaultLimits(), func(m *storagetest.Memory) { m.OnCommit = g.hook })
		s.put(t, "c", counter)
		release := make(chan struct{})
		go func() { _ = s.Hold(context.Background(), "c", func() { <-release }) }() // it cannot fail
		synctest.Wait()
		began := time.Now()
		start := func(method string, after time.Duration) <-chan outcome {
			c := make(chan outcome, 1)
			go func() {
				call := model.Call{Object: "c", Method: method, RequestID: "r1", Deadline: began.Add(after)}
				r, err := s.Invoke(context.Background(), call)
				c <- outcome{r, err}
			}()
			synctest.Wait() // until the call is queued
			return c
		}
		write, read, patient := start("GET", time.Second), start("PUT", 2*time.Second), start("PUT", 10*time.Second)
		close(release)
		<-g.entered
		wantKind(t, (<-write).err, errs.Unknown)
		if d := time.Since(began); d != time.Second {
			t.Errorf("the write returned after %v, want 1s", d)
		}
		wantKind(t, (<-read).err, errs.Unavailable)
		if d := time.Since(began); d != 2*time.Second {
			t.Errorf("the read returned after %v, want 2s", d)
		}
		synctest.Wait()
		if len(patient) > 0 {
			t.Errorf("a call returned before its data was durable: %v", <-patient)
		}
		g.verdict <- nil
		if o := <-patient; o.err != nil || count(t, o.result) != 1 {
			t.Errorf("the last call returned %s, %v; want count 1", o.result.Body, o.err)
		}
	})
}

// TestFreeMailboxUsesCallersGoroutine checks that a call runs on the caller's goroutine if and only if the object's
// mailbox is free.
func TestFreeMailboxUsesCallersGoroutine(t *testing.T) {
	s := newStation(t, kernel.DefaultLimits(), nil)
	runs := func(name id.Object) (alone bool) {
		before := goroutine()
		if err := s.Hold(t.Context(), name, func() { alone = goroutine() == before }); err != nil {
			t.Fatal(err)
		}
		return alone
	}
	runs("c") // loading the object also uses the mailbox
	testenv.Until(t, "the mailbox is free", func() bool { return !s.Busy("c") })
	if !runs("c") {
		t.Error("the task of a free object ran on another goroutine")
	}
	release := s.holdMailbox(t, "c")
	go func() {
		testenv.Until(t, "the task is queued", func() bool { return s.Queued("c") == 1 })
		release()
	}()
	if runs("c") {
		t.Error("a queued task ran on its caller's goroutine")
	}
}
