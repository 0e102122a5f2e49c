package scheduler_test

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

func commitsTo(object id.Object, commits []storage.Commit) bool {
	return slices.ContainsFunc(commits, func(c storage.Commit) bool { return c.Object == object })
}

// TestBatchSharesWrites checks that messages run while storage is busy, and that the sender keeps them until their commits are durable.
func TestBatchSharesWrites(t *testing.T) {
	withNetwork(t, func(t *testing.T, n *network) {
		var writes atomic.Int64
		resume := make(chan struct{})
		n.intercept = func(commits []storage.Commit) error {
			if commitsTo("b", commits) {
				<-resume
				writes.Add(1)
				time.Sleep(time.Millisecond)
			}
			return nil
		}
		n.boot()
		n.send("a", "b", "note", 1, 200)
		time.Sleep(500 * time.Millisecond)
		if ran, kept := n.attempts.Load(), len(n.rows("a", keyspace.Outbox)); ran != 16 || kept != 200 {
			t.Errorf("while storage was busy, %d messages ran and %d were kept, want 16 and 200", ran, kept)
		}
		close(resume)
		time.Sleep(time.Second)
		n.expect("b", "a", numbers(1, 200))
		n.expectEmpty("a")
		if writes.Load() > 50 {
			t.Errorf("200 messages took %d writes", writes.Load())
		}
	})
}

// TestRejectedCommitInBatch rejects the receiver's commits at various points of a batch. If the messages are slow, the receiver reloads its
// state between two of them, and the later one must not raise the receipt past the lost one.
func TestRejectedCommitInBatch(t *testing.T) {
	for _, pause := range []time.Duration{0, time.Millisecond, 5 * time.Millisecond} {
		for rejected := int64(1); rejected <= 4; rejected++ {
			withNetwork(t, func(t *testing.T, n *network) {
				var writes atomic.Int64
				n.before = func(id.Object, int) { time.Sleep(pause) }
				n.intercept = func(commits []storage.Commit) error {
					time.Sleep(2 * time.Millisecond)
					if commitsTo("b", commits) && writes.Add(1) == rejected {
						return errs.New(errs.Unavailable, "", "The disk is full.")
					}
					return nil
				}
				n.boot()
				n.send("a", "b", "reply", 1, 40)
				time.Sleep(time.Minute)
				n.expect("b", "a", numbers(1, 40))
				n.expect("a", "b", numbers(1, 40))
				n.expectEmpty("a")
			})
		}
	}
}

// onDeletion is a Courier.Instances without retired names.
type onDeletion func()

func (f onDeletion) ApplyDeletion(context.Context, id.Object, []byte) error {
	f()
	return nil
}

func (onDeletion) Retirement(context.Context, id.Object) (instance.Retirement, error) {
	return instance.Retirement{}, nil
}

// TestDeletionAwaitsEarlierMessages checks that a deletion, which has no receipt, does not overtake a message whose commit is rejected.
func TestDeletionAwaitsEarlierMessages(t *testing.T) {
	withNetwork(t, func(t *testing.T, n *network) {
		var writes, deletions atomic.Int64
		n.intercept = func(commits []storage.Commit) error {
			time.Sleep(time.Millisecond)
			if commitsTo("b", commits) && writes.Add(1) == 1 {
				return errs.New(errs.Unavailable, "", "The disk is full.")
			}
			return nil
		}
		n.courier.Instances = onDeletion(func() {
			deletions.Add(1)
			n.expect("b", "a", "1 ")
		})
		n.away.Store(true)
		n.boot()
		n.send("a", "b", "note", 1, 1)
		n.sendRaw("a", "b", instance.DeleteMessage)
		n.send("a", "b", "note", 2, 2)
		n.away.Store(false)
		time.Sleep(time.Minute)
		n.expect("b", "a", "1 2 ")
		if deletions.Load() != 1 {
			t.Errorf("%d deletions, want 1", deletions.Load())
		}
	})
}

// TestReceiptsTakeNoRoom checks that a receiver whose receipts exceed its state limit can store data, both while warm and after a restart.
func TestReceiptsTakeNoRoom(t *testing.T) {
	withNetwork(t, func(t *testing.T, n *network) {
		n.limits.State = 2 << 10
		for i := 1; i <= 20; i++ { // each restart begins a new stream
			n.boot()
			n.send("a", "b", "note", i, i)
			time.Sleep(time.Second)
		}
		n.check(n.call("b", "PUT", ""))
		n.expect("b", "a", numbers(1, 20))
		if got := len(n.rows("b", keyspace.Receipt)); got != 20 {
			t.Errorf("%d receipts, want 20", got)
		}
	})
}

// delays describes the delays of more than a minute.
func (r *run) delays() string {
	var all []string
	for _, d := range r.admin.Delays() {
		if d.Waited > time.Minute {
			all = append(all, string(d.Object))
		}
	}
	slices.Sort(all)
	return strings.Join(all, ", ")
}

func (r *run) expectDelays(after time.Duration, want string) {
	r.t.Helper()
	time.Sleep(after)
	if got := r.delays(); got != want {
		r.t.Errorf("the late work is %q, want %q", got, want)
	}
}

// TestLateMessages checks that a backlog is late, but a queue that waits for a retry is not, and that downtime does not count.
func TestLateMessages(t *testing.T) {
	withNetwork(t, func(_ *testing.T, n *network) {
		n.before = func(receiver id.Object, _ int) {
			if receiver == "b" {
				time.Sleep(time.Second)
			}
		}
		n.boot()
		n.send("a", "b", "note", 1, 200)
		n.send("c", "missing", "note", 1, 1)
		n.run.expectDelays(55*time.Second, "")
		n.run.expectDelays(20*time.Second, "a")
		n.boot()
		n.run.expectDelays(55*time.Second, "")
		n.run.expectDelays(20*time.Second, "a")
		n.run.expectDelays(2*time.Minute, "")
		n.expectEmpty("a")
	})
}

// TestLateJobs checks that a job is late once it has been due for a minute, and that finding it does not load its object.
func TestLateJobs(t *testing.T) {
	withNetwork(t, func(t *testing.T, n *network) {
		n.start("a", "b")
		n.run.add("a", time.Hour, "slow", "report")
		n.run.add("b", 2*time.Hour, "slow", "cleanup")
		n.run.stop()
		n.away.Store(true) // keeps the jobs from running
		n.start("a", "b")
		n.run.expectDelays(time.Hour+55*time.Second, "")
		n.run.expectDelays(20*time.Second, "a")
		n.mu.Lock()
		if len(n.run.loaded) > 0 {
			t.Errorf("objects were loaded: %v", n.run.loaded)
		}
		n.mu.Unlock()
		n.away.Store(false)
		n.run.expectDelays(20*time.Second, "")
	})
}

func (onDeletion) RecordOf(context.Context, id.Object) (instance.Record, error) {
	return instance.Record{}, nil
}
