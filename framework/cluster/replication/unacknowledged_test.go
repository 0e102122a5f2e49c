package replication_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestUnacknowledgedCommit checks that if the storage plugin saves a commit but restarts before acknowledging it, the replicas still
// receive the commit, even if the object stays idle.
func TestUnacknowledgedCommit(t *testing.T) { testenv.Bubble(t, testUnacknowledgedCommit) }

func testUnacknowledgedCommit(t *testing.T) {
	n := newNetwork(t)
	var lost atomic.Bool
	n.disk.AfterCommit = func(context.Context, []storage.Commit) error {
		if lost.Load() {
			return errors.New("the response was lost")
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
		t.Fatal("set succeeded, want an error")
	}
	lost.Store(false)
	home.disk.restarts.Add(1)
	n.equal("counter")
}
