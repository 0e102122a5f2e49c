package scheduler_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/history"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/model/messages"
	"github.com/dbbasic/station/framework/scheduler"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// The links in this file lead to bugs that other systems had. Each test makes sure that the station does not have the same one.

// correspondent is the script of every object in these tests. It sends numbered messages, and lists the numbers that it receives.
const correspondent = `
function POST(r)
  for n = r.from, r.to do objects.send(r.receiver, r.run, { n = n, pad = string.rep("<", r.pad) }) end
  if r.run == "regret" then error("regret") end
end
function PUT() state.set("fixed", true) end
function GET() return "" end
function note(m, call) state.set(call.sender, state.get(call.sender, "") .. m.n .. " ") end
function reply(m, call) note(m, call); objects.send(call.sender, "note", m) end
function bounce(m, call) note(m, call); if m.n < 20 then objects.send(call.sender, "bounce", { n = m.n + 1 }) end end
function callback(m, call) note(m, call); assert(select(2, objects.call(call.sender, "GET")) == 200) end
function picky(m, call) note(m, call); assert(m.n ~= 3 or state.get("fixed"), "not 3") end
function test_nothing() state.set("tested", true) end`

// network is a station whose objects run the correspondent script.
type network struct {
	*machine
	objects []id.Object
	script  *luahost.Program
	// before, if not nil, runs at the start of each call that applies a message. Set it before sending.
	before   func(receiver id.Object, n int)
	attempts atomic.Int64 // calls that ran a message's function
}

// withNetwork runs a test in simulated time. The test calls boot once it has configured the network.
func withNetwork(t *testing.T, test func(t *testing.T, n *network)) {
	t.Helper()
	script, err := luahost.Compile([]byte(correspondent))
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		n := &network{machine: newMachine(t), script: script, objects: []id.Object{"a", "b", "c"}}
		defer func() { n.run.stop() }()
		test(t, n)
	})
}

// boot starts the station, or restarts it.
func (n *network) boot() {
	if n.run != nil {
		n.run.stop()
	}
	n.start()
	for _, o := range n.objects {
		n.serve(o)
	}
}

func (n *network) serve(o id.Object) {
	n.run.dispatch.Serve(o, kernel.Source{Version: 1, Program: luaProgram{n, n.run}})
}

type luaProgram struct {
	*network
	station *run
}

func (luaProgram) HasSchedules() bool       { return false }
func (luaProgram) History() *history.Policy { return &history.Policy{} }
func (luaProgram) Recorded() bool           { return true }

func (p luaProgram) NewVM(yield func()) (kernel.VM, error) {
	vm, err := p.script.NewVM(luahost.DefaultLimits(), yield)
	return luaVM{vm, p}, err
}

type luaVM struct {
	*luahost.VM
	program luaProgram
}

func (v luaVM) Call(ctx context.Context, o model.Object, r model.Request) (model.Result, error) {
	p := v.program
	if r.Call.Message != nil {
		p.attempts.Add(1)
		var value struct{ N int }
		if err := json.Unmarshal(r.Call.Body, &value); err != nil {
			return model.Result{}, err
		}
		if p.before != nil && !p.station.ended.Load() {
			if err := r.Wait(func() { p.before(r.Call.Object, value.N) }); err != nil {
				return model.Result{}, err
			}
		}
	}
	result, err := v.VM.Call(ctx, o, r)
	if err == nil && strings.Contains(string(r.Call.Body), "linger") {
		err = r.Wait(func() { time.Sleep(time.Second) }) // as http.fetch does
	}
	return result, err
}

// post makes one call that sends the messages from to to, each with pad bytes of padding.
func (n *network) post(sender, receiver id.Object, function string, from, to, pad int) error {
	body := fmt.Sprintf(`{"receiver":%q,"run":%q,"from":%d,"to":%d,"pad":%d}`, receiver, function, from, to, pad)
	return n.call(sender, "POST", body)
}

func (n *network) call(object id.Object, method, body string) error {
	ctx, cancel := context.WithCancel(n.t.Context())
	defer cancel()
	c := model.Call{Object: object, Method: method, Type: "application/json", Body: []byte(body), RequestID: id.NewRequest()}
	_, err := n.run.dispatch.Invoke(ctx, c)
	return err
}

func (n *network) send(sender, receiver id.Object, function string, from, to int) {
	n.t.Helper()
	n.check(n.post(sender, receiver, function, from, to, 0))
}

func (n *network) check(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

// rows returns an object's stored rows with the given prefix.
func (n *network) rows(object id.Object, prefix string) (rows []storage.StateChange) {
	n.t.Helper()
	stored, err := n.run.Storage.Load(n.t.Context(), object)
	n.check(err)
	for _, row := range stored.State {
		if strings.HasPrefix(row.Key, prefix) && row.Value != nil {
			rows = append(rows, row)
		}
	}
	return rows
}

func numbers(from, to int) (list string) {
	for i := from; i <= to; i++ {
		list += fmt.Sprint(i, " ")
	}
	return list
}

// received returns the numbers that a receiver has applied from a sender.
func (n *network) received(receiver, sender id.Object) string {
	n.t.Helper()
	for _, row := range n.rows(receiver, string(sender)) {
		if row.Key == string(sender) {
			return strings.Trim(string(row.Value), `"`)
		}
	}
	return ""
}

func (n *network) expect(receiver, sender id.Object, want string) {
	n.t.Helper()
	if got := n.received(receiver, sender); got != want {
		n.t.Errorf("%s received %q from %s, want %q", receiver, got, sender, want)
	}
}

// jobs returns an object's jobs.
func (n *network) jobs(object id.Object) []scheduler.ListedJob {
	n.t.Helper()
	list, err := n.run.admin.ObjectJobs(n.t.Context(), object)
	n.check(err)
	return list.Jobs
}

// expectEmpty checks that nothing remains of the messages that an object has sent.
// https://github.com/microsoft/durabletask-netherite/pull/123
func (n *network) expectEmpty(sender id.Object) {
	n.t.Helper()
	outbox, lengths, jobs := n.rows(sender, keyspace.Outbox), n.rows(sender, keyspace.QueueLength), n.jobs(sender)
	if len(outbox)+len(lengths)+len(jobs) > 0 {
		n.t.Errorf("%s still has %d messages, %d queue lengths and the jobs %+v", sender, len(outbox), len(lengths), jobs)
	}
}

func (n *network) stuck(object id.Object) *scheduler.StuckQueue {
	n.t.Helper()
	problems, err := n.run.admin.Problems(n.t.Context())
	n.check(err)
	return problems[object].Stuck
}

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
		if q := n.stuck("a"); q == nil || q.Length != 3 || q.GaveUp || !strings.Contains(q.Error, "not 3") {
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

// TestMessageOutlivesReceipt checks that a message that might have been applied is not repeated on its own once its receipt is gone.
// https://github.com/dex-it/dex-common/issues/232
func TestMessageOutlivesReceipt(t *testing.T) {
	withNetwork(t, func(t *testing.T, n *network) {
		kill := sync.OnceFunc(func() { n.run.kill() })
		n.before = func(_ id.Object, number int) {
			if number == 2 {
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
		if q := n.stuck("a"); q == nil || !q.GaveUp || !strings.Contains(q.Error, "may no longer know") {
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

// peer stands in for another station, which is the home of every receiver. It passes requests to the handlers of this station.
type peer struct {
	*network
	// intercept decides what becomes of a request. handle passes the request on.
	intercept func(ctx context.Context, request []byte, handle func() error) error
}

func (peer) Home(id.Object) id.Station { return "s2" }

func (p peer) Request(ctx context.Context, _ id.Station, path string, request, response any) error {
	body, _ := request.([]byte)
	var mu sync.Mutex
	return p.intercept(ctx, body, func() error {
		home := p.courier
		home.Kernel = p.run.dispatch
		result, err := home.PeerHandlers()[path](ctx, "s1", body)
		if err != nil {
			return err
		}
		text, err := json.Marshal(result)
		if err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		return json.Unmarshal(text, response)
	})
}

// joinCluster makes the station send every batch through intercept.
func (n *network) joinCluster(intercept func(ctx context.Context, request []byte, handle func() error) error) {
	n.courier.Peers = peer{n, intercept}
	n.courier.AwaitReplica = func(context.Context, id.Object) error { return nil }
}

// https://github.com/Particular/docs.particular.net/pull/3552
func TestConcurrentDuplicates(t *testing.T) {
	withNetwork(t, func(t *testing.T, n *network) {
		n.before = func(id.Object, int) { time.Sleep(time.Millisecond) }
		n.joinCluster(func(_ context.Context, _ []byte, handle func() error) error {
			other := make(chan error)
			go func() { other <- handle() }()
			if err := handle(); err != nil {
				t.Error(err)
			}
			return <-other
		})
		n.boot()
		n.send("a", "b", "reply", 1, 20)
		time.Sleep(time.Minute)
		n.expect("b", "a", numbers(1, 20))
		n.expect("a", "b", numbers(1, 20))
	})
}

// https://github.com/dotnet/orleans/issues/8327
func TestPeerNeverResponds(t *testing.T) {
	withNetwork(t, func(t *testing.T, n *network) {
		var requests atomic.Int64
		n.joinCluster(func(ctx context.Context, _ []byte, handle func() error) error {
			if err := handle(); err != nil || requests.Add(1) > 1 {
				return err
			}
			<-ctx.Done()
			return ctx.Err()
		})
		n.boot()
		n.send("a", "b", "note", 1, 3)
		time.Sleep(time.Minute)
		n.expect("b", "a", "1 2 3 ")
		n.expectEmpty("a")
	})
}

// TestDeliveryAwaitsReplicas checks that a message is applied only after its commit is replicated, and removed only after its effect is.
func TestDeliveryAwaitsReplicas(t *testing.T) {
	withNetwork(t, func(t *testing.T, n *network) {
		var lagging atomic.Value
		n.joinCluster(func(_ context.Context, _ []byte, handle func() error) error { return handle() })
		n.courier.AwaitReplica = func(_ context.Context, object id.Object) error {
			if lagging.Load() == object {
				return errs.New(errs.Unavailable, "", "No replica.")
			}
			return nil
		}
		lagging.Store(id.Object("a"))
		n.boot()
		n.send("a", "b", "note", 1, 2)
		time.Sleep(time.Minute)
		n.expect("b", "a", "")
		lagging.Store(id.Object("b"))
		time.Sleep(time.Minute)
		if left := n.rows("a", keyspace.Outbox); len(left) != 2 {
			t.Errorf("%d messages are left, want 2", len(left))
		}
		lagging.Store(id.Object(""))
		time.Sleep(time.Hour)
		n.expect("b", "a", "1 2 ")
		n.expectEmpty("a")
	})
}

// TestLargeMessages checks that the size limit applies when a message is sent, that escaping does not inflate a message, and that
// batches are limited by size.
// https://github.com/fedify-dev/fedify/issues/958
// https://github.com/cloudflare/workerd/issues/6834
// https://github.com/cloudflare/workers-sdk/pull/14772
// https://github.com/Kilo-Org/cloud/pull/3911
func TestLargeMessages(t *testing.T) {
	withNetwork(t, func(t *testing.T, n *network) {
		limit := luahost.DefaultLimits().Value
		n.joinCluster(func(_ context.Context, request []byte, handle func() error) error {
			if len(request) > 1<<20+limit+messages.Overhead {
				t.Errorf("a batch has %d bytes", len(request))
			}
			return handle()
		})
		n.away.Store(true)
		n.boot()
		pad := limit - len(`{"n":10,"pad":""}`)
		err := n.post("a", "b", "note", 10, 10, pad+1)
		if err == nil || errs.From(err).CodeOf() != "value_limit" || !strings.Contains(err.Error(), "256 KiB") {
			t.Errorf("got %v, want value_limit", err)
		}
		n.check(n.post("a", "b", "note", 1, 20, pad))
		for _, row := range n.rows("a", keyspace.Outbox) {
			if len(row.Value) > limit+messages.Overhead {
				t.Errorf("a stored message has %d bytes", len(row.Value))
			}
		}
		n.away.Store(false)
		time.Sleep(time.Minute)
		n.expect("b", "a", numbers(1, 20))
	})
}

// TestForgedMessage checks that the receiver refuses handlers, tests and built-in functions, even if the sender did not check the name.
func TestForgedMessage(t *testing.T) {
	withNetwork(t, func(t *testing.T, n *network) {
		n.boot()
		for _, function := range []string{"PUT", "test_nothing", "tostring", "missing"} {
			m := messages.Message{Queue: "b", Stream: "a 1", Number: 1, Run: function, Value: []byte("{}")}
			_, err := n.run.dispatch.Invoke(t.Context(), model.MessageCall("a", &m))
			if err == nil || !strings.Contains(err.Error(), "has no global function "+function) {
				t.Errorf("%s: got %v", function, err)
			}
		}
		if receipts := n.rows("b", keyspace.Receipt); len(receipts) > 0 {
			t.Errorf("failed messages left receipts: %v", receipts)
		}
	})
}

// TestMergedMessages checks how a branch from another replica changes receipts and queues.
func TestMergedMessages(t *testing.T) {
	withNetwork(t, func(t *testing.T, n *network) {
		n.boot()
		join := func(object id.Object, force bool, key string, value []byte) bool {
			joined, err := n.run.dispatch.Join(t.Context(), object, kernel.Branch{
				Force: force, State: []storage.StateChange{{Key: key, Value: value}},
				Record: func(bool) storage.Entry {
					return storage.Entry{Time: time.Now(), Level: storage.Info, Message: "merge"}
				},
			})
			n.check(err)
			return joined
		}
		n.send("a", "b", "note", 1, 3)
		time.Sleep(time.Second)
		receipt := n.rows("b", keyspace.Receipt)[0].Key
		if join("b", false, receipt, []byte("2")) {
			t.Error("merged a branch that applied the same messages")
		}
		join("b", true, receipt, []byte("2"))
		if got := n.rows("b", keyspace.Receipt)[0].Value; string(got) != "3" {
			t.Errorf("the receipt is %s after a forced merge, want 3", got)
		}

		// The branch's job is missing, as if the home had removed it after delivering the rest of the queue.
		m := messages.Message{Queue: "b", Stream: "a 1", Number: 1, Sent: time.Now(), Run: "note", Value: []byte(`{"n":4}`)}
		value, err := messages.Encode(m)
		n.check(err)
		if !join("a", false, m.Key(), value) {
			t.Error("a branch with a message was not merged")
		}
		time.Sleep(time.Second)
		n.expect("b", "a", numbers(1, 4))
		n.expectEmpty("a")
	})
}
