package kernel_test

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage/storagetest"
)

// guestBook records the order of its calls.
const guestBook = `
function GET() return state.get("order", ""):sub(2) end
function POST(request) state.set("order", state.get("order", "") .. " " .. request.how) end
function PUT(request) return objects.call("book", "POST", { how = request.how }) end
function PATCH(request)
  http.fetch{ url = "https://a.example", body = request.how }
  POST(request)
end
function DELETE(request)
  http.fetch{ url = "https://a.example" }
  POST(request)
end`

// visitors maps the first letter of a call's name to its address. "F" is in the same network as "f", and "o" is an operator.
var visitors = map[byte]netip.Addr{
	'f': netip.MustParseAddr("2001:db8::1"), 'F': netip.MustParseAddr("2001:db8::2"),
	'a': netip.MustParseAddr("192.0.2.1"), 'b': netip.MustParseAddr("192.0.2.2"),
}

// visit starts a visitor's call in a synctest bubble, and returns once the call has ended or is blocked.
func (s *station) visit(from netip.Addr, object id.Object, method, name string) <-chan error {
	ended := make(chan error, 1)
	go func() {
		_, err := s.Invoke(context.Background(), model.Call{Object: object, Method: method, Origin: from, Query: []model.Field{how(name)}})
		ended <- err
	}()
	synctest.Wait()
	return ended
}

func (s *station) wantOrder(t *testing.T, want string) {
	t.Helper()
	synctest.Wait()
	r, err := s.call("book", "GET")
	if err != nil || string(r.Body) != want {
		t.Errorf("the calls ran in the order %q, %v; want %q", r.Body, err, want)
	}
}

// TestMailboxIsFair queues calls in a mailbox with room for six, both directly and through other objects.
func TestMailboxIsFair(t *testing.T) {
	for name, c := range map[string]struct{ queued, want string }{
		"addresses take turns":            {"f1 F2 f3 a1 a2 b1", "f1 a1 b1 F2 a2 f3"},
		"operators are not moved back":    {"f1 f2 o1 o2 o3 a1", "f1 o1 o2 o3 a1 f2"},
		"the flood loses its newest call": {"f1 f2 f3 f4 f5 f6 f7 a1 f8 o1", "f1 a1 o1 f2 f3 f4"},
		"two floods get half each":        {"f1 f2 f3 f4 f5 f6 a1 a2 a3 a4", "f1 a1 f2 a2 f3 a3"},
		"operators are not evicted":       {"o1 o2 o3 o4 o5 o6 a1", "o1 o2 o3 o4 o5 o6"},
		"operators leave visitors room":   {"f1 f2 f3 f4 o1 o2 o3 o4", "f1 o1 o2 o3 f2 f3"},
	} {
		for _, method := range []string{"POST", "PUT"} {
			t.Run(name+"/"+method, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { checkMailboxOrder(t, method, c.queued, c.want) })
			})
		}
	}
}

func checkMailboxOrder(t *testing.T, method, queued, want string) {
	limits := kernel.DefaultLimits()
	limits.Waiting = 6
	s := newStation(t, limits, nil)
	s.put(t, "book", guestBook)
	release, calls := s.holdMailbox(t, "book"), map[string]<-chan error{}
	for name := range strings.FieldsSeq(queued) {
		object := id.Object("book")
		if method == "PUT" {
			object = id.Object("via_" + strings.ToLower(name))
			s.put(t, object, guestBook)
		}
		calls[name] = s.visit(visitors[name[0]], object, method, name)
	}
	release()
	s.wantOrder(t, want)
	for name, ended := range calls {
		err := <-ended
		if method == "POST" && errs.Is(err, errs.Busy) == strings.Contains(want, name) {
			t.Errorf("%s returned %v", name, err)
		}
	}
}

// TestMailboxIsBounded checks that the mailbox holds no more for many addresses than for one, and forgets them afterward.
func TestMailboxIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, limits := newFakeServer(), kernel.DefaultLimits()
		limits.Waiting = 8
		s := newStationWith(t, storagetest.NewMemory(), kernel.Options{Station: "s1", Limits: limits, Outgoing: p})
		s.put(t, "c", fetching)
		release, from := s.holdMailbox(t, "c"), visitors['a']
		for range 1000 {
			from = from.Next()
			s.visit(from, "c", "POST", "read")
		}
		if n := s.Queued("c"); n != limits.Waiting {
			t.Errorf("%d calls are queued, want %d", n, limits.Waiting)
		}
		release()
		close(p.responses)
		synctest.Wait()
		if n := s.DetachedVisitors("c"); n != 0 {
			t.Errorf("the object still remembers %d addresses", n)
		}
	})
}

// TestWriteLockIsFair checks that addresses also take turns while they wait for each other's requests with side effects.
func TestWriteLockIsFair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newFakeServer()
		s := newStationWith(t, storagetest.NewMemory(), kernel.Options{Station: "s1", Limits: kernel.DefaultLimits(), Outgoing: p})
		s.put(t, "book", guestBook)
		for name := range strings.FieldsSeq("f1 f2 f3 f4 f5 a1") {
			s.visit(visitors[name[0]], "book", "PATCH", name)
		}
		close(p.responses)
		s.wantOrder(t, "f1 f2 a1 f3 f4 f5")
	})
}

// TestResumedCallsAreFair checks that addresses cannot get ahead with many calls that have waited for a server.
func TestResumedCallsAreFair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newFakeServer()
		s := newStationWith(t, storagetest.NewMemory(), kernel.Options{Station: "s1", Limits: kernel.DefaultLimits(), Outgoing: p})
		s.put(t, "book", guestBook)
		for _, from := range []byte("fbfb") {
			s.visit(visitors[from], "book", "DELETE", string(from))
		}
		release := s.holdMailbox(t, "book")
		for range 4 {
			p.responses <- ""
			synctest.Wait()
		}
		s.visit(visitors['b'], "book", "POST", "b3")
		s.visit(visitors['a'], "book", "POST", "a")
		release()
		s.wantOrder(t, "f a b f b b3")
	})
}

// TestNoPriorityInversion checks that nested calls and reruns pass the backlog of their own address, but not other addresses.
func TestNoPriorityInversion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStation(t, kernel.DefaultLimits(), nil)
		s.put(t, "book", guestBook)
		s.put(t, "front", guestBook)
		release := s.holdMailbox(t, "book")
		for name := range strings.FieldsSeq("a1 f1 f2 b1") {
			s.visit(visitors[name[0]], "book", "POST", name)
		}
		s.visit(visitors['f'], "front", "PUT", "nested")
		rerun := model.Call{Object: "book", Method: "POST", Origin: visitors['f'], Rerun: true, Query: []model.Field{how("rerun")}}
		go s.Invoke(t.Context(), rerun) //nolint:errcheck // the order shows whether it ran
		synctest.Wait()
		release()
		s.wantOrder(t, "a1 nested b1 rerun f1 f2")
	})
}

func TestLoadKeepsOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStation(t, kernel.DefaultLimits(), nil)
		s.disk.slow.Store(int64(time.Second))
		s.put(t, "book", guestBook)
		const order = "1 2 3 4 5 6 7 8 9"
		var last <-chan error
		for name := range strings.FieldsSeq(order) {
			last = s.visit(visitors['f'], "book", "POST", name)
		}
		if err := <-last; err != nil {
			t.Fatal(err)
		}
		s.wantOrder(t, order)
	})
}

// stalledServer counts the requests in progress, and those that are reading a large body.
type stalledServer struct {
	requests, large atomic.Int64
	resume          chan struct{}
}

func (p *stalledServer) Do(ctx context.Context, r *outgoing.Request) outgoing.Response {
	p.requests.Add(1)
	release, _ := r.Large(ctx)
	defer release()
	p.large.Add(1)
	<-p.resume
	return outgoing.Response{Status: 200}
}

// TestFetchShares checks that calls that wait for a stalled server leave room for those of other addresses.
func TestFetchShares(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &stalledServer{resume: make(chan struct{})}
		s := newStationWith(t, storagetest.NewMemory(), kernel.Options{Station: "s1", Limits: kernel.DefaultLimits(), Outgoing: p})
		defer synctest.Wait()
		defer close(p.resume)
		flood := func(from netip.Addr, first, objects, calls int, want string) {
			t.Helper()
			refused := 0
			for i := range objects {
				object := id.Object(fmt.Sprint("c", first+i))
				s.put(t, object, fetching)
				for range calls {
					refused += len(s.visit(from, object, "POST", "read"))
				}
			}
			if got := fmt.Sprintf("%d refused, %d sent, %d large", refused, p.requests.Load(), p.large.Load()); got != want {
				t.Errorf("got %s, want %s", got, want)
			}
		}
		flood(visitors['f'], 0, 1, 130, "2 refused, 32 sent, 8 large")
		flood(visitors['a'], 0, 1, 1, "0 refused, 33 sent, 9 large")
		flood(visitors['o'], 0, 1, 40, "0 refused, 64 sent, 16 large")
		flood(visitors['f'], 1, 8, 32, "0 refused, 288 sent, 16 large")
		s.put(t, "book", guestBook)
		s.visit(visitors['f'], "book", "PATCH", "holds the write lock")
		flood(visitors['f'], 1, 1, 1, "0 refused, 289 sent, 17 large")
		flood(visitors['o'], 9, 12, 64, "0 refused, 1024 sent, 32 large")
	})
}

// mailer is a program whose calls each reserve one email. It also counts the reservations.
type mailer struct {
	kernel.Program
	kernel.Instances
	reserved atomic.Int64
}

type mailerVM struct{ kernel.VM }

func (m *mailer) NewVM(yield func()) (kernel.VM, error) {
	vm, err := m.Program.NewVM(yield)
	return mailerVM{vm}, err
}

func (vm mailerVM) Call(ctx context.Context, o model.Object, r model.Request) (model.Result, error) {
	if err := o.ReserveEmails(1, 10); err != nil {
		return model.Result{}, err
	}
	return vm.VM.Call(ctx, o, r)
}

func (m *mailer) ReserveEmails(id.Object, netip.Addr, int, int) (cancel func(), err error) {
	m.reserved.Add(1)
	return func() { m.reserved.Add(-1) }, nil
}

// TestEmailsAreReturned checks that only runs that may have been saved keep their reservations.
func TestEmailsAreReturned(t *testing.T) {
	p, g, disk, m := newFakeServer(), newGate(), storagetest.NewMemory(), &mailer{Program: compile(t, fetching)}
	disk.OnCommit = g.hook
	s := newStationWith(t, disk, kernel.Options{Station: "s1", Limits: generousLimits(), Outgoing: p, Instances: m})
	s.Serve("c", kernel.Source{Version: 1, Program: m})
	check := func(what string, call <-chan outcome, verdict error, want int64) {
		t.Helper()
		g.verdict <- verdict
		await(t, call)
		if got := m.reserved.Load(); got != want {
			t.Errorf("after %s, %d emails are reserved, want %d", what, got, want)
		}
	}
	overtaken := s.start("c", "POST")
	await(t, p.requests)
	check("a commit", s.start("c", "PUT"), nil, 2)
	p.responses <- "1"
	check("a retry", overtaken, nil, 2)
	check("a rejected commit", s.start("c", "PUT"), errs.New(errs.Unavailable, "", "The disk is full."), 2)
	check("an unconfirmed commit", s.start("c", "PUT"), errs.New(errs.Unknown, "", "Storage has died."), 3)
}
