package scheduler_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/kernel/kerneltest"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/model/messages"
	"github.com/dbbasic/station/framework/services/scheduler"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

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
	lagging  atomic.Value // the id.Object whose commits reach no replica; see joinCluster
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
	n.run.dispatch.Serve(o, kernel.Source{Version: 1, Program: luaProgram{network: n, station: n.run}})
}

type luaProgram struct {
	kerneltest.Program
	*network
	station *run
}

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
	if r.Call.Method == "RAW" { // see sendRaw
		to, run, _ := strings.Cut(string(r.Call.Body), " ")
		return model.Result{}, o.Send(id.Object(to), messages.Message{Sent: time.Now(), Run: run})
	}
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

// sendRaw sends a message that objects.send would refuse.
func (n *network) sendRaw(sender, receiver id.Object, function string) {
	n.t.Helper()
	n.check(n.call(sender, "RAW", string(receiver)+" "+function))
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
