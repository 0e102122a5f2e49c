package scheduler_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/model/messages"
	"github.com/dbbasic/station/framework/services/scheduler"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// The links in this file lead to bugs that other systems had. Each test makes sure that the station does not have the same one.

// TestMessagesKeepTheirOrder sends more than a batch in one call, and keeps sending while the queue is being delivered and emptied.
// https://github.com/MassTransit/MassTransit/issues/3512
// https://github.com/MassTransit/MassTransit/issues/4990
// https://github.com/JasperFx/wolverine/issues/436
func TestMessagesKeepTheirOrder(t *testing.T) {
	withNetwork(t, func(t *testing.T, n *network) {
		n.before = func(id.Object, int) { time.Sleep(time.Millisecond) }
		n.boot()
		n.send("a", "b", "note", 1, 300)
		n.send("c", "b", "note", 1, 20)
		for i := 301; i <= 400; i++ {
			time.Sleep(time.Duration(i%24) * time.Millisecond)
			n.send("a", "b", "note", i, i)
		}
		time.Sleep(time.Second)
		n.expect("b", "a", numbers(1, 400))
		n.expect("b", "c", numbers(1, 20))
		n.expectEmpty("a")
	})
}

// TestSlowSender checks that a message arrives even if its queue is emptied, or a later message commits, before its own call ends.
// https://github.com/MassTransit/MassTransit/issues/4996
func TestSlowSender(t *testing.T) {
	for overtaken, want := range map[bool]string{false: "1 2 ", true: "1 3 2 "} {
		withNetwork(t, func(t *testing.T, n *network) {
			n.before = func(id.Object, int) { time.Sleep(100 * time.Millisecond) }
			n.boot()
			n.send("a", "b", "note", 1, 1)
			time.Sleep(50 * time.Millisecond)
			slow := make(chan error)
			const body = `{"receiver":"b","run":"note","from":2,"to":2,"pad":0,"linger":true}`
			go func() { slow <- n.call("a", "POST", body) }()
			time.Sleep(500 * time.Millisecond)
			if overtaken {
				n.send("a", "b", "note", 3, 3)
			}
			n.check(<-slow)
			time.Sleep(time.Second)
			n.expect("b", "a", want)
			n.expectEmpty("a")
		})
	}
}

// https://github.com/MassTransit/MassTransit/issues/5813
func TestFailedCallSendsNothing(t *testing.T) {
	withNetwork(t, func(t *testing.T, n *network) {
		n.boot()
		if err := n.post("a", "b", "regret", 1, 2, 0); !errs.Is(err, errs.Script) {
			t.Fatalf("got %v, want a script error", err)
		}
		n.expectEmpty("a")
		n.send("a", "b", "note", 3, 3)
		time.Sleep(time.Second)
		n.expect("b", "a", "3 ")
	})
}

// TestKillDuringBatch checks that the applied part of a batch neither runs again nor replies again, and that the rest is not lost.
// https://github.com/MassTransit/MassTransit/issues/6145
// https://github.com/Particular/NServiceBus/issues/3070
// https://github.com/Particular/docs.particular.net/issues/1816
func TestKillDuringBatch(t *testing.T) {
	withNetwork(t, func(t *testing.T, n *network) {
		var killedAt int
		n.before = func(receiver id.Object, number int) {
			if receiver == "b" && number%15 == 0 && number > killedAt {
				killedAt = number
				n.run.kill()
			}
		}
		n.boot()
		n.send("a", "b", "reply", 1, 130) // more kills than one message may cause
		for time.Sleep(time.Minute); n.run.ended.Load(); time.Sleep(time.Minute) {
			n.boot()
		}
		if killedAt != 120 {
			t.Errorf("the last kill was at message %d, want 120", killedAt)
		}
		n.expect("b", "a", numbers(1, 130))
		n.expect("a", "b", numbers(1, 130))
		n.expectEmpty("a")
		n.expectEmpty("b")
	})
}

// TestCrashingMessage checks that a message that keeps killing the station fails permanently, and is then first in its queue.
func TestCrashingMessage(t *testing.T) {
	withNetwork(t, func(t *testing.T, n *network) {
		n.before = func(_ id.Object, number int) {
			if number == 4 {
				n.run.kill()
			}
		}
		n.boot()
		n.send("a", "b", "note", 1, 6)
		kills := 0
		for time.Sleep(time.Minute); n.run.ended.Load(); time.Sleep(time.Minute) {
			kills++
			if kills > 10 {
				t.Fatal("the station keeps getting killed")
			}
			n.boot()
		}
		discarded, left, err := n.run.admin.DiscardMessages(t.Context(), scheduler.JobOrder{
			Object: "a", Action: scheduler.CancelJob, Name: "messages to b",
		}, false)
		if discarded != 1 || left != 2 || err != nil {
			t.Errorf("discarded %d and left %d (%v), want 1 and 2", discarded, left, err)
		}
		time.Sleep(time.Second)
		n.expect("b", "a", "1 2 3 5 6 ")
	})
}

// TestSenderStartsOver checks that old receipts do not cover the messages of a restarted or re-created sender.
// https://github.com/pathosDev/actor-ts/issues/726
func TestSenderStartsOver(t *testing.T) {
	withNetwork(t, func(t *testing.T, n *network) {
		n.boot()
		n.send("a", "b", "note", 1, 3)
		time.Sleep(time.Second)
		n.boot()
		n.send("a", "b", "note", 4, 5)
		time.Sleep(time.Second)
		for i, drop := range []bool{false, true} {
			n.check(n.run.dispatch.Delete(t.Context(), "a"))
			if drop {
				n.run.dispatch.Drop("a")
			}
			n.serve("a")
			n.send("a", "b", "note", 6+i, 6+i)
			time.Sleep(time.Second)
		}
		n.expect("b", "a", numbers(1, 7))
	})
}

// TestFailingMessage checks that a failing message backs off, holds back only its own queue, and does not repeat its predecessors.
// https://github.com/MassTransit/MassTransit/pull/6216
// https://github.com/cloudflare/workers-sdk/issues/2295
func TestFailingMessage(t *testing.T) {
	withNetwork(t, func(t *testing.T, n *network) {
		n.boot()
		n.send("a", "b", "picky", 1, 5)
		time.Sleep(time.Minute)
		if got := n.attempts.Load(); got != 2+6 {
			t.Errorf("%d attempts in a minute, want 8", got)
		}
		n.send("a", "c", "note", 1, 2)
		n.send("c", "b", "note", 1, 2)
		time.Sleep(time.Second)
		n.expect("b", "a", "1 2 ")
		n.expect("c", "a", "1 2 ")
		n.expect("b", "c", "1 2 ")
		if q := n.stuck("a"); q == nil || q.Length != 3 || q.GaveUp || !strings.Contains(n.jobs("a")[0].Error, "not 3") {
			t.Errorf("the stuck queue is %+v", q)
		}

		time.Sleep(4 * 24 * time.Hour)
		n.send("a", "b", "note", 6, 6)
		_, err := n.run.admin.Queue.CancelFailedJobs(t.Context(), "a", "")
		n.check(err)
		if q := n.stuck("a"); q == nil || q.Length != 4 || !q.GaveUp {
			t.Errorf("the failed queue is %+v", q)
		}
		n.check(n.call("b", "PUT", ""))
		_, err = n.run.admin.RetryJobs(t.Context(), "a", "")
		n.check(err)
		time.Sleep(time.Minute)
		n.expect("b", "a", numbers(1, 6))
		n.expectEmpty("a")
		if q := n.stuck("a"); q != nil {
			t.Errorf("the queue is still stuck: %+v", q)
		}
	})
}

// https://github.com/dotnet/orleans/issues/2676
func TestMessageWaitsForItsReceiver(t *testing.T) {
	withNetwork(t, func(t *testing.T, n *network) {
		n.boot()
		n.send("a", "late", "note", 1, 2)
		time.Sleep(time.Minute)
		if jobs := n.jobs("a"); len(jobs) != 1 || jobs[0].Queued != 2 || !strings.Contains(jobs[0].Error, `no object "late"`) {
			t.Errorf("the jobs are %+v", jobs)
		}
		n.serve("late")
		time.Sleep(time.Minute)
		n.expect("late", "a", "1 2 ")
	})
}

// TestMessageWaitsForARestore checks that a frozen receiver does not use up the attempts of a message.
func TestMessageWaitsForARestore(t *testing.T) {
	withNetwork(t, func(t *testing.T, n *network) {
		n.boot()
		frozen, thaw := context.WithCancel(t.Context())
		defer thaw()
		n.check(n.run.dispatch.Freeze(frozen, []id.Object{"b"}))
		n.send("a", "b", "note", 1, 2)
		time.Sleep(time.Hour)
		if jobs := n.jobs("a"); len(jobs) != 1 || jobs[0].Queued != 2 || jobs[0].Failed != 0 || n.attempts.Load() != 0 {
			t.Errorf("after %d attempts, the jobs are %+v; want two messages that have not been tried", n.attempts.Load(), jobs)
		}
		thaw()
		time.Sleep(time.Minute)
		n.expect("b", "a", "1 2 ")
		n.expectEmpty("a")
	})
}

// TestDeliveryDoesNotDelayAMove checks that a move does not wait for a delivery, which may wait for a backup that waits for the move.
func TestDeliveryDoesNotDelayAMove(t *testing.T) {
	withNetwork(t, func(t *testing.T, n *network) {
		n.courier.AwaitBackups = func(context.Context, id.Object, id.Object) error {
			time.Sleep(2 * time.Second)
			return nil
		}
		n.boot()
		n.send("a", "b", "note", 1, 1)
		time.Sleep(time.Second)
		if running, _ := n.run.admin.Scheduler.Runs("a"); len(running) != 1 || n.run.admin.Scheduler.Finishing("a") {
			t.Errorf("a move would wait for the runs %+v, want one run that it does not wait for", running)
		}
		time.Sleep(time.Minute)
		n.expect("b", "a", "1 ")
	})
}

// TestMessageOutlivesReceipt checks that a message that might have been applied is not repeated on its own once its receipt is gone.
// https://github.com/dex-it/dex-common/issues/232
func TestMessageOutlivesReceipt(t *testing.T) {
	withNetwork(t, func(t *testing.T, n *network) {
		kill := sync.OnceFunc(func() { n.run.kill() })
		n.before = func(_ id.Object, number int) {
			if number == 2 {
				time.Sleep(time.Millisecond) // lets the first message become durable
				kill()
			}
		}
		n.boot()
		n.send("a", "b", "note", 1, 3)
		time.Sleep(time.Second)
		n.run.stop()
		n.run = nil
		time.Sleep(messages.ReceiptTTL + time.Hour)
		n.boot()
		time.Sleep(time.Hour)
		n.expect("b", "a", "1 ")
		if receipts := n.rows("b", keyspace.Receipt); len(receipts) > 0 {
			t.Errorf("expired receipts remain: %v", receipts)
		}
		if q := n.stuck("a"); q == nil || !q.GaveUp || !strings.Contains(n.jobs("a")[0].Error, "may no longer know") {
			t.Fatalf("the stuck queue is %+v", q)
		}
		_, err := n.run.admin.RetryJobs(t.Context(), "a", "")
		n.check(err)
		time.Sleep(time.Minute)
		n.expect("b", "a", "1 1 2 3 ") // the operator accepted that risk
	})
}

// TestMessageCycles checks that a message is not part of its sender's call chain.
// https://github.com/dotnet/orleans/issues/4808
// https://github.com/dotnet/orleans/issues/7043
// https://github.com/dotnet/orleans/issues/7045
func TestMessageCycles(t *testing.T) {
	withNetwork(t, func(t *testing.T, n *network) {
		n.boot()
		n.send("a", "a", "bounce", 1, 1)
		n.send("a", "b", "bounce", 17, 17)
		n.send("a", "c", "callback", 1, 2)
		time.Sleep(time.Second)
		n.expect("a", "a", numbers(1, 20))
		n.expect("a", "b", "18 20 ")
		n.expect("c", "a", "1 2 ")
		n.expectEmpty("a")
	})
}

// TestFullOutboxes checks that two full objects can still reply to each other's messages.
func TestFullOutboxes(t *testing.T) {
	withNetwork(t, func(t *testing.T, n *network) {
		n.limits.State = 256 << 10
		n.away.Store(true)
		n.boot()
		sent := map[id.Object]int{}
		for sender, receiver := range map[id.Object]id.Object{"a": "b", "b": "a"} {
			var err error
			for err == nil {
				sent[sender]++
				err = n.post(sender, receiver, "reply", sent[sender], sent[sender], 1000)
			}
			sent[sender]--
			if !strings.Contains(err.Error(), "of queued messages") || sent[sender] < 150 {
				t.Fatalf("after %d messages: %v", sent[sender], err)
			}
		}
		n.away.Store(false)
		time.Sleep(time.Minute)
		n.expect("b", "a", numbers(1, sent["a"])+numbers(1, sent["b"]))
		n.expectEmpty("a")
		n.expectEmpty("b")
	})
}

// TestSlowMessages checks that messages that together exceed every time limit each run once.
func TestSlowMessages(t *testing.T) {
	withNetwork(t, func(t *testing.T, n *network) {
		n.before = func(id.Object, int) { time.Sleep(4 * time.Second) }
		n.boot()
		n.send("a", "b", "note", 1, 30)
		time.Sleep(125 * time.Second)
		n.expect("b", "a", numbers(1, 30))
		n.expectEmpty("a")
		if got := n.attempts.Load(); got != 30 {
			t.Errorf("%d attempts, want 30", got)
		}
	})
}

// TestSlowReceiver checks that a slow receiver with many senders serves them all without failures, and delays no other receiver.
func TestSlowReceiver(t *testing.T) {
	withNetwork(t, func(t *testing.T, n *network) {
		var senders []id.Object
		for i := range 300 {
			senders = append(senders, id.Object(fmt.Sprint("s", i)))
		}
		n.objects = append(n.objects, senders...)
		turn := make(chan struct{}, 1)
		n.before = func(receiver id.Object, _ int) {
			if receiver == "b" {
				turn <- struct{}{}
				time.Sleep(100 * time.Millisecond)
				<-turn
			}
		}
		n.boot()
		for _, sender := range senders {
			n.send(sender, "b", "note", 1, 1)
		}
		time.Sleep(time.Second)
		n.send("a", "c", "note", 1, 1)
		time.Sleep(50 * time.Millisecond)
		n.expect("c", "a", "1 ")
		time.Sleep(2 * time.Minute)
		for _, sender := range senders {
			n.expect("b", sender, "1 ")
			_, runs := n.run.admin.Scheduler.Runs(sender)
			if len(runs) != 1 || runs[0].Error != "" {
				t.Fatalf("the runs of %s are %+v", sender, runs)
			}
		}
	})
}
