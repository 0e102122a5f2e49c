package replication_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/dbbasic/station/sdk/storage"
)

// A storage that ends may have a commit of which it did not say so. Copies get it though the object rests.
func TestUnacknowledgedCommit(t *testing.T) {
	n := newNetwork(t)
	var lost atomic.Bool
	n.disk.AfterCommit = func(context.Context, []storage.Commit) error {
		if lost.Load() {
			return errors.New("the answer is lost")
		}
		return nil
	}
	home := n.join("s1")
	n.join("s2")
	n.create("s1", "counter")
	n.set("counter", "a", "1")
	n.equal("counter")
	lost.Store(true)
	if home.set("counter", "a", "2") == nil {
		t.Fatal("the answer was not lost")
	}
	lost.Store(false)
	home.disk.restarts.Add(1)
	n.equal("counter")
}
