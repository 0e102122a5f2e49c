package migrate

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/kernel/kerneltest"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/migration"
	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

// script is a Program that counts how often it is loaded.
type script struct {
	kerneltest.Program
	text  string
	loads atomic.Int64
}

func (s *script) NewVM(yield func()) (kernel.VM, error) {
	s.loads.Add(1)
	p, err := luahost.CompileFile("shop.lua", []byte(s.text))
	if err != nil {
		return nil, err
	}
	limits := luahost.DefaultLimits()
	limits.Time = testenv.Patience
	return p.NewVM(limits, yield)
}

func (s *script) MayMigrate() bool { return luahost.MayMigrate([]byte(s.text), nil) }

// station runs a kernel and a Runner on in-memory storage.
type station struct {
	*Runner
	t       *testing.T
	store   kerneltest.Store
	version uint64
	woken   atomic.Int64       // number of times that the scheduler was woken
	fetched chan chan struct{} // receives a channel for each http.fetch, which returns when that channel is closed
}

func newStation(t *testing.T) *station {
	t.Helper()
	s := &station{t: t, store: kerneltest.Open(t, storagetest.NewMemory(), "s1"), fetched: make(chan chan struct{})}
	s.start()
	t.Cleanup(s.stop)
	return s
}

func (s *station) start() {
	log, limits := slog.New(slog.DiscardHandler), kernel.DefaultLimits()
	limits.Time, limits.MaxTime = testenv.Patience, testenv.Patience
	s.Runner = New(s.store)
	k := kerneltest.New(s.t, kernel.Options{Store: s.store, Limits: limits, Migrator: s.Runner, Jobs: s, Outgoing: s})
	s.Start(Options{Kernel: k, IsHome: func(id.Object) bool { return true }, Log: log})
}

func (s *station) stop() {
	s.Close()
	kerneltest.Close(s.t, s.Kernel)
}

func (s *station) Do(context.Context, *outgoing.Request) outgoing.Response {
	release := make(chan struct{})
	s.fetched <- release
	<-release
	return outgoing.Response{Status: 200}
}

func (s *station) Due(id.Object, uint64) {}
func (s *station) Wake(id.Object)        { s.woken.Add(1) }

func (s *station) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *station) serve(text string) *script {
	s.version++
	p := &script{text: text}
	s.Kernel.Serve("shop", kernel.Source{Version: s.version, Program: p})
	return p
}

func (s *station) call(method string) (string, error) {
	r, err := s.Kernel.Invoke(context.Background(), model.Call{Object: "shop", Method: method})
	return string(r.Body), err
}

// callPatiently is like call, but retries while a migration is running.
func (s *station) callPatiently(method string) (body string, err error) {
	testenv.Until(s.t, "the migrations have stopped", func() bool {
		body, err = s.call(method)
		return !errors.Is(err, migration.ErrPending)
	})
	return body, err
}

// awaitRunner waits until the runner has finished or failed, without calling the object.
func (s *station) awaitRunner() {
	s.t.Helper()
	testenv.Until(s.t, "the runner has stopped", func() bool { return !s.Running("shop") })
}

func (s *station) status(name string) Status {
	s.t.Helper()
	list, err := s.Status(s.t.Context(), "shop", []string{name})
	s.check(err)
	return list[0]
}

func (s *station) get(key string) (value string) {
	s.t.Helper()
	s.check(s.Kernel.View(s.t.Context(), "shop", func(_ context.Context, tx kernel.Tx) error {
		stored, _ := tx.Get(key)
		value = string(stored)
		return nil
	}))
	return value
}

func (s *station) want(key, want string) {
	s.t.Helper()
	if got := s.get(key); got != want {
		s.t.Errorf("the key %q has the value %q, want %q", key, got, want)
	}
}

func (s *station) update(fn func(kernel.Tx) error) error {
	return s.Kernel.Update(s.t.Context(), "shop", "", model.Normal, func(_ context.Context, tx kernel.Tx) error { return fn(tx) })
}

const steps = `object.migrations = { "first", "second" }
local function note(text) state.set("steps", state.get("steps", "") .. text) end
function first(cursor)
  note(cursor and cursor.text or "a")
  if not cursor then return { text = "<b>" } end
end
function second() note("c") return false end
function GET() return state.get("steps") end`

func TestMigrationsRunOnceInOrder(t *testing.T) {
	s := newStation(t)
	s.serve(steps)
	if got, err := s.callPatiently("GET"); got != "a<b>c" || err != nil {
		t.Errorf("the first call returned %q, %v", got, err)
	}
	s.serve(strings.Replace(steps, `"first", "second"`, `"second", "first"`, 1))
	s.awaitRunner()
	s.want("steps", `"a<b>c"`)
}

func TestStartupLoadsLittle(t *testing.T) {
	s := newStation(t)
	s.serve(steps)
	s.awaitRunner()
	s.want("steps", `"a<b>c"`)
	s.stop()
	if s.woken.Swap(0) == 0 {
		t.Error("the scheduler was not woken after the migrations")
	}
	s.start()
	plain := s.serve(`function GET() end`)
	s.awaitRunner()
	if n := plain.loads.Load(); n > 0 {
		t.Errorf("a script without migrations was loaded %d times", n)
	}
	s.serve(steps)
	s.awaitRunner()
	if status, err := s.Kernel.Status("shop"); err != nil || status.Warm || s.woken.Load() > 0 {
		t.Errorf("a migrated object was loaded, or the scheduler was told to load it (%v)", err)
	}
}

func TestRemovingAMarkerRunsTheMigrationAgain(t *testing.T) {
	s := newStation(t)
	s.serve(steps)
	s.awaitRunner()
	s.check(s.update(func(tx kernel.Tx) error { return tx.Delete(migration.Key("second")) }))
	s.awaitRunner()
	s.want("steps", `"a<b>cc"`)
}

const endless = `object.migrations = { "count" }
function count(cursor) state.incr("n") return (cursor or 0) + 1 end
function GET() state.set("called", true) end`

func TestRunningMigrationRejectsCallsAndEdits(t *testing.T) {
	t.Parallel()
	s := newStation(t)
	s.serve(endless)
	var rejected sync.WaitGroup
	for _, request := range []func() error{
		func() error { _, err := s.call("GET"); return err },
		func() error { return s.update(func(tx kernel.Tx) error { return tx.Set("called", []byte("true")) }) },
	} {
		rejected.Go(func() {
			if e := errs.From(request()); e == nil || e.Code != "migrating" || e.HTTPStatus() != 503 || e.RetryAfter == 0 {
				t.Errorf("got %v, want a 503 with Retry-After", e)
			}
		})
	}
	rejected.Wait()
	s.check(s.Kernel.UpdateJobs(t.Context(), "shop", model.Normal, func(context.Context, kernel.Tx) error { return nil }))
	testenv.Until(s.t, "the status shows progress", func() bool {
		return s.status("count").Batches > 1 && s.status("count").State == Running
	})
	if all := s.Blockages(); len(all) != 1 || all[0].Migration != "count" || all[0].Err != nil {
		t.Errorf("Blockages returned %+v", all)
	}
	s.want("called", "")

	s.stop()
	s.start()
	s.serve(`object.migrations = { "count" } function count(cursor) state.set("missed", cursor - state.get("n")) end`)
	s.awaitRunner()
	s.want("missed", "0")
}

// TestRerunCallWaits checks that a call that began on the old version and is rerun on the new one waits for migrations like any other call.
func TestRerunCallWaits(t *testing.T) {
	t.Parallel()
	s := newStation(t)
	s.serve(`function POST() http.fetch{ url = "http://example.com/" } state.set("old", true) end`)
	done := make(chan error)
	go func() {
		_, err := s.call("POST")
		done <- err
	}()
	release := <-s.fetched
	s.serve(endless)
	testenv.Until(s.t, "a batch has committed", func() bool { return s.get("n") != "" })
	close(release)
	if err := <-done; !errors.Is(err, migration.ErrPending) {
		t.Errorf("the call returned %v, want ErrPending", err)
	}
	s.want("old", "")
}

func TestFailures(t *testing.T) {
	for body, want := range map[string]string{
		`error("broken")`:                                  "shop.lua:4: broken (in the migration convert)",
		`fail(409, "no", "Not today.")`:                    "Not today. (in the migration convert)",
		`return cursor`:                                    "shop.lua:2: The migration returned the same cursor that it received (1).",
		`return string.rep("x", 5000)`:                     "The cursor exceeds the size limit",
		`return print`:                                     "the cursor cannot be stored",
		`pcall(objects.call, "other", "GET")`:              "A migration cannot use objects.call.",
		`pcall(http.fetch, { url = "http://a.example/" })`: "A migration cannot use http.fetch.",
	} {
		t.Run(body, func(t *testing.T) {
			s := newStation(t)
			s.serve("object.migrations = { 'convert' }\nfunction convert(cursor)\nstate.incr('n') if not cursor then return 1 end\n" +
				body + "\nend")
			s.awaitRunner()
			status := s.status("convert")
			if status.State != Failed || status.Batches != 1 {
				t.Fatalf("the status is %+v", status)
			}
			if text := errs.From(status.Err).Text(); !strings.Contains(text, want) || !strings.HasPrefix(text, "shop.lua:") {
				t.Errorf("the error is %q, want a position and %q", text, want)
			}
			s.want("n", "1")
		})
	}
}

// TestAccidentalResults checks that a batch is not committed if it returns a value that was not meant as a cursor. If it were committed,
// the migration would convert the same data again after the script was fixed.
func TestAccidentalResults(t *testing.T) {
	for function, want := range map[string]string{
		`convert() return state.incr("n")`:                     "which would be treated as a cursor",
		`convert(cursor) state.incr("n") return true`:          "returned true, which would be treated as a cursor",
		`convert(cursor) state.incr("n") return nil, "failed"`: "a second value",
	} {
		t.Run(function, func(t *testing.T) {
			s := newStation(t)
			s.serve("object.migrations = { 'convert' } function " + function + " end")
			testenv.Until(s.t, "the migration has stopped or repeated", func() bool { return !s.Running("shop") || s.get("n") != "" })
			if status := s.status("convert"); status.State != Failed || !strings.Contains(errs.From(status.Err).Text(), want) {
				t.Errorf("the status is %+v, want a failure with %q", status, want)
			}
			s.serve(`object.migrations = { "convert" } function convert(...) state.incr("n") return ... == nil and 1 end`)
			s.awaitRunner()
			s.want("n", "2")
		})
	}
}

func TestSuspensions(t *testing.T) {
	s := newStation(t)
	want := func(names ...string) {
		t.Helper()
		s.awaitRunner()
		got, err := s.Suspensions(t.Context())
		s.check(err)
		if !slices.Equal(got["shop"], names) {
			t.Errorf("Suspensions returned %v, want %v", got, names)
		}
	}
	s.serve(`object.migrations = { "a", "b" } function a() end function b(cursor) assert(not cursor) return 1 end`)
	want() // a failed migration is a Blockage
	s.serve(`function GET() end`)
	want("b")
	want("b")

	s.stop()
	s.start()
	s.serve(`function GET() end`)
	want() // the object is cold
	_, err := s.call("GET")
	s.check(err)
	want("b")

	s.check(s.update(func(tx kernel.Tx) error { return tx.Delete(migration.Key("b")) }))
	want()
	s.check(s.update(func(tx kernel.Tx) error {
		return tx.Set(migration.Key("c"), migration.Marker{Cursor: []byte("1")}.Value())
	}))
	want("c")
	s.Kernel.Withdraw("shop")
	want()
}

func TestCallsDoNotRetryAFailedMigration(t *testing.T) {
	s := newStation(t)
	began := time.Now()
	s.serve(`object.migrations = { "convert" } function convert() error("broken") end`)
	s.awaitRunner()
	for range 100 {
		if _, err := s.callPatiently("GET"); !migration.Blocked(err) {
			t.Fatalf("the call returned %v", err)
		}
	}
	page, err := s.store.Logs(t.Context(), storage.LogsQuery{Object: "shop", Limit: 1000})
	s.check(err)
	if most := 1 + int(time.Since(began)/firstRetry); len(page.Entries) == 0 || len(page.Entries) > most {
		t.Errorf("the migration failed %d times, want 1 to %d", len(page.Entries), most)
	}
}

func TestInvalidDeclarations(t *testing.T) {
	for text, want := range map[string]string{
		`object.migrations = "a"`:                      "must be a list",
		`object.migrations = { "a", b = "a" }`:         "must be a list",
		`object.migrations = { a }`:                    "use a function's name in quotes",
		`object.migrations = { "a-b" }`:                "letters, digits and underscores",
		`object.migrations = { "b" }`:                  "not a global function",
		`object.migrations = { "a", "a" }`:             "twice",
		`object.migration = { "a" }`:                   "has no effect",
		`object.migrations = { "a" } object = { x=1 }`: "overwrites",
	} {
		_, err := (&script{text: "function a() end\n" + text}).NewVM(nil)
		if e := errs.From(err); e == nil || e.Kind != errs.Source || e.Line != 2 || !strings.Contains(e.Text(), want) {
			t.Errorf("%s: got %v, want %q at line 2", text, err, want)
		}
	}
}

func TestDryRun(t *testing.T) {
	const large = `object.migrations = { "fill", "later" } function later() end
	function fill(cursor) for i = 1, 20 do state.set("k" .. i, string.rep(cursor or 0, math.floor(200000 / #tostring(cursor or 0)))) end
	  return (cursor or 0) + 1 end`
	for _, c := range []struct {
		name, draft   string
		limit         time.Duration
		want, stopped string
	}{
		{"finished", steps, testenv.Patience, "second done", ""},
		{"failed", strings.Replace(steps, `note("c")`, `error(state.get("steps"))`, 1), testenv.Patience, "second failed", ""},
		{"slow", endless, 20 * time.Millisecond, "count running", "stopped after 0.02 seconds"},
		{"large", large, testenv.Patience, "fill running later pending", "at most 64 MiB"},
		{"none", `function GET() end`, testenv.Patience, "", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newStation(t)
			s.serve(strings.Replace(steps, `, "second"`, "", 1))
			s.awaitRunner()
			report, err := DryRun(t.Context(), s.Kernel, "shop", &script{text: c.draft}, c.limit)
			s.check(err)
			var got []string
			var failures []error
			for _, m := range report.Migrations {
				got = append(got, m.Name, string(m.State))
				failures = append(failures, m.Err)
			}
			stoppedAsExpected := strings.Contains(report.Stopped, c.stopped) && (c.stopped == "") == (report.Stopped == "")
			if strings.Join(got, " ") != c.want || !stoppedAsExpected {
				t.Errorf("got %v, stopped by %q; want %s, stopped by %q", got, report.Stopped, c.want, c.stopped)
			}
			err = errors.Join(failures...)
			if (err != nil) != (c.name == "failed") || err != nil && !strings.Contains(err.Error(), "a<b>") {
				t.Errorf("the report's error is %v", err)
			}
			s.want("steps", `"a<b>"`)
			s.want(migration.Key("second"), "")
		})
	}
}

func TestDryRunOfANewObject(t *testing.T) {
	s := newStation(t)
	report, err := DryRun(t.Context(), s.Kernel, "new", &script{text: steps}, time.Minute)
	s.check(err)
	if len(report.Migrations) != 2 || report.Migrations[0].Batches != 2 || report.Migrations[1].State != Done {
		t.Errorf("the report is %+v", report)
	}
}
