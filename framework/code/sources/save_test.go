package sources_test

import (
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

// TestSaveOfABusyObject checks that a save waits for the running call, but not for the queued ones.
func TestSaveOfABusyObject(t *testing.T) {
	b := newServer(t, "a.lua", "function GET() log.query{} return 'one' end")
	b.Crash()
	b.KernelLimits.Waiting, b.KernelLimits.Time, b.KernelLimits.MaxTime = 8, testenv.Patience, testenv.Patience
	b.Boot()
	reads := make(chan struct{})
	b.Reads.Store(&reads)
	responses, calls := make(chan string), 0
	testenv.Until(b.T, "the queue is full", func() bool {
		calls++
		go func() { responses <- b.Get("a") }()
		select {
		case got := <-responses:
			calls--
			return got == "busy"
		default:
			return false
		}
	})
	queued := func() int {
		status, err := b.Kernel.Status("a")
		b.Must(err)
		return status.Queued
	}
	full, saved := queued(), make(chan error, 1)
	go func() { saved <- b.Put("a", returns("two")) }()
	testenv.Until(b.T, "the save waits", func() bool { return queued() > full || len(saved) > 0 })
	reads <- struct{}{} // one call ends
	testenv.Until(b.T, "the save is done", func() bool { return len(saved) > 0 })
	b.Must(<-saved)
	close(reads)
	for range calls {
		if got := <-responses; got != "one" && got != "two" && got != "busy" {
			t.Errorf("unexpected response %q", got)
		}
	}
	b.Expect("a", "two")
}
