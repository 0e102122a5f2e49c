package kernel_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
)

// checkout is a script that sends a request whose body depends on the state, so a rerun cannot reuse the response.
const checkout = `
function GET(request)
  if request.how == "log" then log.query{} error("logged") end
  log.info("read")
  return { count = state.get("count", 0) }
end
function PUT() state.incr("count", 100) end
function POST(request)
  if request.how == "get first" then http.fetch{ url = "https://a.example" } end
  local n = state.incr("count")
  http.fetch{ url = "https://a.example", method = request.method, body = "order " .. n }
  if request.how == "twice" then http.fetch{ url = "https://a.example", body = "receipt " .. n } end
  return { count = n }
end
function PATCH()
  http.fetch{ url = "https://a.example" }
  state.incr("count")
  local result, status = objects.call("shop", "POST")
  return result, status
end
function DELETE() schedule.after(0, "PUT") end`

// withCheckout runs a test on a fake clock, with the objects "shop" and "front".
func withCheckout(t *testing.T, test func(*testing.T, *station, *fakeServer)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		p := newFakeServer()
		s := newStationWith(t, storagetest.NewMemory(), kernel.Options{Station: "s1", Limits: kernel.DefaultLimits(), Outgoing: p})
		s.put(t, "shop", checkout)
		s.put(t, "front", checkout)
		test(t, s, p)
	})
}

// wantRequests fails unless the server has received exactly these bodies since the last check.
func (p *fakeServer) wantRequests(t *testing.T, want ...string) {
	t.Helper()
	synctest.Wait()
	var got []string
	for len(p.requests) > 0 {
		got = append(got, <-p.requests)
	}
	if !slices.Equal(got, want) {
		t.Fatalf("the server received %q, want %q", got, want)
	}
}

func succeed(t *testing.T, calls ...<-chan outcome) {
	t.Helper()
	for _, c := range calls {
		if o := <-c; o.err != nil {
			t.Fatal(o.err)
		}
	}
}

// background starts an operation in a goroutine and waits until the operation finishes or blocks.
func background(operation func() error) <-chan outcome {
	c := make(chan outcome, 1)
	go func() { c <- outcome{err: operation()} }()
	synctest.Wait()
	return c
}

func TestRequestWithSideEffectsIsSentOnce(t *testing.T) {
	for _, method := range []string{"POST", "PUT", "PATCH", "DELETE", "OPTIONS"} {
		t.Run(method, func(t *testing.T) {
			withCheckout(t, func(t *testing.T, s *station, p *fakeServer) {
				var calls []<-chan outcome
				for range 3 {
					calls = append(calls, s.start("shop", "POST", model.Field{Name: "method", Value: method}))
					synctest.Wait()
				}
				for n := range 3 {
					p.wantRequests(t, fmt.Sprint("order ", n+1))
					if got := s.mustCount(t, "shop", "GET"); got != n {
						t.Errorf("a read during request %d got %d, want %d", n+1, got, n)
					}
					p.responses <- "ok"
				}
				succeed(t, calls...)
				p.wantRequests(t)
			})
		})
	}
}

// TestRerunHappensBeforeTheRequest checks that a call with a stale snapshot is rerun before any request is sent.
func TestRerunHappensBeforeTheRequest(t *testing.T) {
	withCheckout(t, func(t *testing.T, s *station, p *fakeServer) {
		call := s.start("shop", "POST", how("get first"))
		p.wantRequests(t, "")
		s.must(t, "shop", "PUT")
		p.responses <- "ok"
		p.wantRequests(t, "order 101")
		p.responses <- "ok"
		succeed(t, call)
		p.wantRequests(t)
	})
}

// TestWritersWaitForTheLock checks that calls, operators and jobs wait for the write lock, and acquire it in order of arrival.
func TestWritersWaitForTheLock(t *testing.T) {
	withCheckout(t, func(t *testing.T, s *station, p *fakeServer) {
		s.must(t, "shop", "DELETE")
		due, _, err := s.DueJobs(t.Context(), "shop")
		if err != nil || len(due) != 1 {
			t.Fatal(due, err)
		}
		first := s.start("shop", "POST", how("twice"))
		p.wantRequests(t, "order 1")
		operator := background(func() error {
			return s.SetState(t.Context(), model.StateChange{Object: "shop", Key: "count", Value: []byte("10")})
		})
		job := background(func() error {
			_, err := s.Invoke(t.Context(), model.JobCall("shop", "r", &due[0], func() {}))
			return err
		})
		last := s.start("shop", "POST")
		synctest.Wait()
		p.responses <- "ok"
		p.wantRequests(t, "receipt 1")
		if len(operator)+len(job) > 0 {
			t.Fatal("a writer finished while the call held the lock")
		}
		p.responses <- "ok"
		p.wantRequests(t, "order 111")
		p.responses <- "ok"
		succeed(t, first, operator, job, last)
	})
}

func TestWritersTimeOutBehindTheLock(t *testing.T) {
	withCheckout(t, func(t *testing.T, s *station, p *fakeServer) {
		first := s.start("shop", "POST")
		p.wantRequests(t, "order 1")
		second := s.start("shop", "POST")
		wantKind(t, s.SetState(t.Context(), model.StateChange{Object: "shop", Key: "count", Value: []byte("10")}), errs.Busy)
		if o := <-second; o.err == nil || errs.From(o.err).CodeOf() != "queue_timeout" {
			t.Errorf("the second call returned %v, want a timeout", o.err)
		}
		p.responses <- "ok"
		succeed(t, first)
		p.wantRequests(t)
		if n := s.mustCount(t, "shop", "GET"); n != 1 {
			t.Errorf("count = %d, want 1", n)
		}
	})
}

// TestLateStartIsOverload checks that a timeout is the script's failure only if the script had at least half of its time.
func TestLateStartIsOverload(t *testing.T) {
	for queued, want := range map[time.Duration]errs.Kind{time.Second: errs.Timeout, 4 * time.Second: errs.Busy} {
		withCheckout(t, func(t *testing.T, s *station, _ *fakeServer) {
			s.native("slow", func(_ model.Object, r model.Request) error {
				if r.Call.Method == "GET" {
					time.Sleep(queued)
					return nil
				}
				time.Sleep(time.Until(r.Deadline))
				return errs.New(errs.Timeout, "time_limit", "The script ran too long.")
			})
			first := s.start("slow", "GET")
			synctest.Wait()
			_, err := s.call("slow", "POST")
			wantKind(t, err, want)
			succeed(t, first)

			// A nested call gets only the time that its caller has left.
			deadline := time.Now().Add(kernel.DefaultLimits().Time - queued)
			_, err = s.Invoke(t.Context(), model.Call{Object: "slow", Method: "POST", Chain: []id.Object{"shop"}, Deadline: deadline})
			wantKind(t, err, want)
		})
	}
}

// TestDeleteAndMoveWaitForTheLock checks that a deletion and a move wait until the lock holder has committed.
func TestDeleteAndMoveWaitForTheLock(t *testing.T) {
	operations := map[string]func(*station) error{
		"delete": func(s *station) error { return s.Delete(context.Background(), "shop") },
		"move": func(s *station) error {
			return s.Yield(context.Background(), "shop")
		},
	}
	for name, operation := range operations {
		t.Run(name, func(t *testing.T) {
			withCheckout(t, func(t *testing.T, s *station, p *fakeServer) {
				call := s.start("shop", "POST")
				p.wantRequests(t, "order 1")
				waiting := background(func() error { return operation(s) })
				if len(waiting) > 0 {
					t.Fatal("the operation did not wait for the lock")
				}
				p.responses <- "ok"
				succeed(t, call, waiting)
			})
		})
	}
}

// TestLoggingReadsContinue checks that writing log entries neither waits for nor aborts the call that holds the write
// lock, even after a script has read the object's log.
func TestLoggingReadsContinue(t *testing.T) {
	withCheckout(t, func(t *testing.T, s *station, p *fakeServer) {
		call := s.start("shop", "POST")
		p.wantRequests(t, "order 1")
		_, err := s.call("shop", "GET", how("log"))
		wantKind(t, err, errs.Script)
		s.must(t, "shop", "GET")
		p.responses <- "ok"
		succeed(t, call)
		p.wantRequests(t)
	})
}

// TestNestedRequestIsSentOnce checks that when a nested call sends a request, the calling object is rerun either before
// the nested call or not at all.
func TestNestedRequestIsSentOnce(t *testing.T) {
	withCheckout(t, func(t *testing.T, s *station, p *fakeServer) {
		call := s.start("front", "PATCH")
		p.wantRequests(t, "")
		s.must(t, "front", "PUT")
		p.responses <- "ok"
		p.wantRequests(t, "order 1")
		writer := s.start("front", "PUT")
		synctest.Wait()
		p.responses <- "ok"
		succeed(t, call, writer)
		p.wantRequests(t)
		if n := s.mustCount(t, "front", "GET"); n != 201 {
			t.Errorf("count = %d, want 201", n)
		}
	})
}

// TestOutcomeIsUnknownAfterTheRequest checks that once an outgoing request has been sent, a storage failure never
// causes the call to be rerun or the client to be told to retry.
func TestOutcomeIsUnknownAfterTheRequest(t *testing.T) {
	refuse := func(kind errs.Kind) func(context.Context, []storage.Commit) error {
		return func(context.Context, []storage.Commit) error { return errs.New(kind, "", "refused") }
	}
	faults := map[string]func(*testing.T, *station){
		"storage is down": func(_ *testing.T, s *station) { s.disk.down.Store(true) },
		"storage is busy": func(_ *testing.T, s *station) { s.disk.OnCommit = refuse(errs.Busy) },
		"storage fails":   func(_ *testing.T, s *station) { s.disk.OnCommit = refuse(errs.Internal) },
		"the state is reloaded": func(t *testing.T, s *station) {
			s.disk.OnCommit = refuse(errs.Unavailable)
			wantKind(t, s.AppendLog(t.Context(), "shop", storage.Info, "a note", nil), errs.Unavailable)
			s.disk.OnCommit = nil
		},
	}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			withCheckout(t, func(t *testing.T, s *station, p *fakeServer) {
				call := s.start("shop", "POST")
				p.wantRequests(t, "order 1")
				fault(t, s)
				p.responses <- "ok"
				wantKind(t, (<-call).err, errs.Unknown)
				p.wantRequests(t)
				s.disk.down.Store(false)
				s.disk.OnCommit = nil
				if n := s.mustCount(t, "shop", "GET"); n != 0 {
					t.Errorf("count = %d, want 0", n)
				}
			})
		})
	}
}

// TestNoRequestWhileStorageIsDown checks that no outgoing request is sent while the call would be unable to commit.
func TestNoRequestWhileStorageIsDown(t *testing.T) {
	withCheckout(t, func(t *testing.T, s *station, p *fakeServer) {
		s.must(t, "shop", "PUT")
		s.disk.down.Store(true)
		_, err := s.call("shop", "POST")
		wantKind(t, err, errs.Unavailable)
		p.wantRequests(t)
	})
}

// TestLockWaitLeavesTimeToCommit checks that a call that acquires the lock just before its deadline still has time to
// commit after sending a request.
func TestLockWaitLeavesTimeToCommit(t *testing.T) {
	withCheckout(t, func(t *testing.T, s *station, p *fakeServer) {
		s.put(t, "shop", `function POST(_, call)
			http.fetch{ url = "https://a.example", body = "x" }
			return { count = math.floor(call.deadline - time.now() + 0.5) }
		end`)
		first := s.start("shop", "POST")
		p.wantRequests(t, "x")
		second := s.start("shop", "POST")
		time.Sleep(4900 * time.Millisecond)
		p.responses <- "ok"
		p.responses <- "ok"
		succeed(t, first)
		if o := <-second; o.err != nil || count(t, o.result) != 5 {
			t.Errorf("seconds left after the request: %s, %v; want 5", o.result.Body, o.err)
		}
	})
}

func TestIdempotentMustBeBoolean(t *testing.T) {
	withCheckout(t, func(t *testing.T, s *station, _ *fakeServer) {
		s.put(t, "shop", `function POST() http.fetch{ url = "https://a.example", body = "x", idempotent = "false" } end`)
		if _, err := s.call("shop", "POST"); err == nil || !strings.Contains(err.Error(), "idempotent must be true or false") {
			t.Errorf("got %v, want an error about idempotent", err)
		}
	})
}
