package sources_test

import (
	"testing"

	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestCallsWhileDeleting checks that a call in progress finishes normally, and that the call's writes are deleted with the object.
func TestCallsWhileDeleting(t *testing.T) {
	b := newServer(t, "a.lua", "function GET() state.set('n', 1) return 'done' end")
	entered, leave := make(chan struct{}), make(chan struct{})
	b.Before.Store(new(hook(func(batch []storage.Commit) error {
		if batch[0].Object == "a" && len(batch[0].State) > 0 {
			close(entered)
			<-leave
		}
		return nil
	})))
	responses, deleted := make(chan string, 1), make(chan error, 1)
	go func() { responses <- b.Get("a") }()
	<-entered
	go func() { deleted <- b.DeleteObject("a") }()
	testenv.Until(b.T, "the deletion waits", func() bool {
		free := b.LockOf("a").TryLock()
		if free {
			b.LockOf("a").Unlock()
		}
		return !free
	})
	close(leave)
	if got, err := <-responses, <-deleted; got != "done" || err != nil {
		t.Errorf("call = %q, deletion error %v; want done, nil", got, err)
	}
	b.Must(b.Put("a", "function GET() return tostring(state.get('n')) end"))
	b.Expect("a", "nil")
}
