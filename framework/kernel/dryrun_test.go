package kernel_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

const ordering = `
function POST(request)
  state.set("orders", (state.get("orders") or 0) + 1)
  local old = files.get("note")
  files.put("note", "new")
  for _ = 1, 2 do objects.call("stock", "POST") end
  schedule.after(60, "remind", { n = 7 }, { name = "r" })
  schedule.cancel("old")
  http.send{ url = "https://a.example/hook", body = "x" }
  log.info("ordered")
  return { count = objects.call("stock", "GET").left, old = old, new = files.get("note") }
end
function PUT()
  state.set("orders", 5)
  state.set("gone", true)
  files.put("note", "first")
  schedule.after(3600, "remind", nil, { name = "old" })
end
function remind() end`

const stock = `
function POST() state.set("left", (state.get("left") or 10) - 1) log.info("taken") end
function GET() return { left = state.get("left") or 10 } end`

func (s *station) try(t *testing.T, run kernel.DryRun) *model.DryRunResult {
	t.Helper()
	run.Call.Caller = id.Caller{Roles: []string{id.RoleOperator}}
	return s.Try(t.Context(), run)
}

func TestTry(t *testing.T) {
	s := newStation(t, kernel.DefaultLimits(), nil)
	s.put(t, "shop", ordering)
	s.put(t, "stock", stock)
	s.must(t, "shop", "PUT")
	before, calls := s.dumpStorage(t, "shop", "stock"), fmt.Sprint(s.CallCounts())

	tried := s.try(t, kernel.DryRun{Call: model.Call{Object: "shop", Method: "POST"}})
	if tried.Err != nil {
		t.Fatal(tried.Err)
	}
	if got := string(tried.Result.Body); got != `{"count":8,"new":"new","old":"first"}` {
		t.Errorf("unexpected response %s", got)
	}
	var got []string
	for _, k := range tried.State {
		got = append(got, fmt.Sprintf("%s %s %s→%s", k.Object, k.Key, k.Before, k.After))
	}
	for _, f := range tried.Files {
		got = append(got, fmt.Sprintf("%s %s %d→%d", f.Object, f.Name, f.Before.Size, f.After.Size))
	}
	for _, j := range tried.Jobs {
		got = append(got, fmt.Sprintf("%s %s %s %v", j.Object, j.Action, j.Payload, j.Cancelled))
	}
	for _, e := range tried.Log {
		got = append(got, fmt.Sprintf("%s says %s", e.Object, e.Message))
	}
	want := `stock left →8
shop orders 5→6
shop note 5→3
shop remind {"n":7} false
shop remind  true
shop POST https://a.example/hook  false
stock says taken
stock says taken
shop says ordered`
	if got := strings.Join(got, "\n"); got != want {
		t.Errorf("got changes\n%s\nwant\n%s", got, want)
	}
	r, err := tried.Open("shop", tried.Files[0].After, 1)
	if err != nil {
		t.Fatal(err)
	}
	if note, _ := io.ReadAll(r); string(note) != "ew" {
		t.Errorf("file content = %q, want the new content from offset 1", note)
	}
	if after := s.dumpStorage(t, "shop", "stock"); after != before || fmt.Sprint(s.CallCounts()) != calls {
		t.Errorf("the dry run changed\n%s\nto\n%s", before, after)
	}
}

// dumpStorage formats all stored data for the given objects.
func (s *station) dumpStorage(t *testing.T, objects ...id.Object) string {
	t.Helper()
	var b strings.Builder
	for _, o := range objects {
		stored, err := s.disk.Load(t.Context(), o)
		if err != nil {
			t.Fatal(err)
		}
		files, err := model.AllFiles(t.Context(), s.disk, o)
		if err != nil {
			t.Fatal(err)
		}
		text, err := json.Marshal([]any{stored, files, s.logs(t, o)})
		if err != nil {
			t.Fatal(err)
		}
		b.Write(text)
	}
	return b.String()
}

// TestTryDraft checks that a draft runs on the object's data, and that it also runs if the object does not exist yet.
func TestTryDraft(t *testing.T) {
	s := newStation(t, kernel.DefaultLimits(), nil)
	s.put(t, "c", counter)
	s.must(t, "c", "GET")
	draft := compile(t, `function GET() return { count = (state.get("count") or 0) + 100, there = objects.exists("new") } end`)
	for object, want := range map[id.Object]string{"c": `{"count":101,"there":false}`, "new": `{"count":100,"there":true}`} {
		tried := s.try(t, kernel.DryRun{Call: model.Call{Object: object, Method: "GET"}, Draft: draft})
		if tried.Err != nil || string(tried.Result.Body) != want {
			t.Errorf("%s: %s, %v; want %s", object, tried.Result.Body, tried.Err, want)
		}
	}
	if n := s.mustCount(t, "c", "GET"); n != 2 {
		t.Errorf("count = %d, want 2", n)
	}
	_, err := s.call("new", "GET")
	wantKind(t, err, errs.NotFound)
}

// TestTrySendsNothing checks that a dry run ends at the first outgoing request, unless a response is supplied.
func TestTrySendsNothing(t *testing.T) {
	p := newFakeServer()
	s := newStationWith(t, storagetest.NewMemory(), kernel.Options{Station: "s1", Limits: generousLimits(), Outgoing: p})
	s.put(t, "c", fetching)
	call := model.Call{Object: "c", Method: "POST"}
	tried := s.try(t, kernel.DryRun{Call: call})
	if tried.PendingRequest == nil || tried.PendingRequest.URL != "https://a.example" || len(tried.State) > 0 {
		t.Errorf("without a response: got %+v", tried)
	}
	tried = s.try(t, kernel.DryRun{Call: call, Responses: []outgoing.Response{{Status: 200, Body: outgoing.Plain("5")}}})
	if tried.Err != nil || len(tried.State) != 1 || string(tried.State[0].After) != "5" {
		t.Errorf("with a response: got %+v", tried)
	}
	if len(p.requests) > 0 {
		t.Error("a request was sent")
	}
}

// TestTryDoesNotWaitForCalls checks that a dry run does not wait for a call that hangs.
func TestTryDoesNotWaitForCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newFakeServer()
		s := newStationWith(t, storagetest.NewMemory(), kernel.Options{Station: "s1", Limits: generousLimits(), Outgoing: p})
		s.put(t, "c", fetching)
		slow := s.start("c", "POST")
		<-p.requests
		began := time.Now()
		tried := s.try(t, kernel.DryRun{Call: model.Call{Object: "c", Method: "GET"}})
		if tried.Err != nil || time.Since(began) >= time.Second { // Close polls, so the clock may advance by a few milliseconds
			t.Errorf("the dry run returned %v after %v, want immediate success", tried.Err, time.Since(began))
		}
		p.responses <- "1"
		<-slow
	})
}

// TestTryEndsWithItsClient checks that a dry run stops when its client disconnects, so that abandoned dry runs do not hold slots.
func TestTryEndsWithItsClient(t *testing.T) {
	limits := kernel.DefaultLimits()
	limits.Time, limits.MaxTime = time.Hour, time.Hour
	s := newStation(t, limits, nil)
	s.put(t, "a", `function GET() return objects.call("b", "GET") end`)
	s.put(t, "b", `function GET() while true do end end`)
	for _, object := range []id.Object{"b", "a"} {
		ctx, leave := context.WithCancel(t.Context())
		ended := make(chan *model.DryRunResult, 1)
		go func() { ended <- s.Try(ctx, kernel.DryRun{Call: model.Call{Object: object, Method: "GET"}}) }()
		testenv.Until(t, "the script is running", func() bool { return s.Slots() == 1 })
		leave()
		await(t, ended)
	}
}

// TestTryIsBounded checks that a dry run's writes are limited, because they are kept in memory.
func TestTryIsBounded(t *testing.T) {
	s := newStation(t, generousLimits(), nil)
	s.put(t, "a", `function GET() for _ = 1, 100 do objects.call("b", "POST") end return "all" end`)
	s.put(t, "b", `function POST() state.set("x" .. math.random(2^50), ("x"):rep(200000)) files.put("f", ("x"):rep(1000000)) end`)
	tried := s.try(t, kernel.DryRun{Call: model.Call{Object: "a", Method: "GET"}})
	if errs.From(tried.Err).CodeOf() != "dry_run_limit" {
		t.Errorf("got %v, want dry_run_limit", tried.Err)
	}
	s.put(t, "c", `function GET() for i = 1, 2000 do state.set("key" .. i, i) end end`)
	tried = s.try(t, kernel.DryRun{Call: model.Call{Object: "c", Method: "GET"}})
	if tried.Err != nil || len(tried.State) != model.MaxDryRunChanges || tried.Omitted != 2000-model.MaxDryRunChanges {
		t.Errorf("of 2000 keys, %d are listed and %d omitted; %v", len(tried.State), tried.Omitted, tried.Err)
	}
	for _, c := range []struct{ size, published, listed int }{{1, 1001, 1000}, {64<<10 - 3, 100, 64}} {
		s.put(t, "d", fmt.Sprintf(`function GET() for i = 1, %d do events.publish("a", ("x"):rep(%d)) end end`, c.published, c.size))
		tried = s.try(t, kernel.DryRun{Call: model.Call{Object: "d", Method: "GET"}})
		if tried.Err != nil || len(tried.Events) != c.listed || tried.Omitted != c.published-c.listed {
			t.Errorf("%+v: %d events are listed and %d omitted; %v", c, len(tried.Events), tried.Omitted, tried.Err)
		}
	}
}

// TestTryJob checks that a dry run executes a job as if the job were due, and leaves the job scheduled.
func TestTryJob(t *testing.T) {
	s := newStation(t, kernel.DefaultLimits(), nil)
	s.put(t, "shop", `
object = { schedules = { { cron = "0 3 1 1 *", run = "count" } } }
function PUT() schedule.after(3600, "remind", { n = 7 }, { name = "r" }) end
function remind(payload) state.set("sent", payload.n) end
function count() error("what?") end`)
	s.must(t, "shop", "PUT")
	if _, _, err := s.DueJobs(t.Context(), "shop"); err != nil { // stores the script's schedule
		t.Fatal(err)
	}
	before := s.dumpStorage(t, "shop")
	tried := s.try(t, kernel.DryRun{Call: model.Call{Object: "shop"}, Job: "r"})
	if tried.Err != nil || len(tried.State) != 1 || string(tried.State[0].After) != "7" || len(tried.Jobs) > 0 {
		t.Errorf("unexpected result %+v", tried)
	}
	tried = s.try(t, kernel.DryRun{Call: model.Call{Object: "shop"}, Job: "0 3 1 1 * count"})
	wantKind(t, tried.Err, errs.Script)
	tried = s.try(t, kernel.DryRun{Call: model.Call{Object: "shop"}, Job: "missing"})
	wantKind(t, tried.Err, errs.NotFound)
	if after := s.dumpStorage(t, "shop"); after != before {
		t.Errorf("the dry runs changed\n%s\nto\n%s", before, after)
	}
}

// TestTryWithConcurrentCalls has calls and dry runs concurrently replace the same file. Each dry run must see the
// changes made by calls, but calls must never see a dry run's changes.
func TestTryWithConcurrentCalls(t *testing.T) {
	s := newStation(t, kernel.DefaultLimits(), nil)
	s.put(t, "notes", `
function POST()
  local n = state.incr("n")
  local old = files.exists("all") and files.get("all") or ""
  assert(#old == n - 1, "the file does not match the state")
  files.put("all", old .. "x")
  log.info("noted")
  return objects.call("stock", "POST") or n
end`)
	s.put(t, "stock", `function POST() state.incr("n") end`)
	const rounds = 50
	var all sync.WaitGroup
	for range 2 {
		all.Go(func() {
			for range rounds {
				if _, err := s.call("notes", "POST"); err != nil {
					t.Error(err)
				}
			}
		})
		all.Go(func() {
			for range rounds {
				tried := s.try(t, kernel.DryRun{Call: model.Call{Object: "notes", Method: "POST"}})
				if tried.Err != nil && errs.From(tried.Err).CodeOf() != "file_replaced" || tried.Err == nil && len(tried.State) != 2 {
					t.Errorf("a dry run returned %v with changes %v", tried.Err, tried.State)
				}
			}
		})
	}
	all.Wait()
	r, err := s.call("notes", "POST")
	if n := string(r.Body); err != nil || n != fmt.Sprint(2*rounds+1) {
		t.Errorf("after %d calls the next one returned %s, %v", 2*rounds, n, err)
	}
}
