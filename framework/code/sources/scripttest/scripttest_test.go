package scripttest_test

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/dbbasic/station/framework/code/sources/scripttest"
	"github.com/dbbasic/station/framework/code/workspace/offline"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/plugin"
)

func loader(t *testing.T, source string) func() (*luahost.VM, error) {
	t.Helper()
	p, err := luahost.Compile([]byte(source))
	if err != nil {
		t.Fatal(err)
	}
	limits := luahost.DefaultLimits()
	limits.Steps, limits.Time = 1<<60, time.Minute
	return func() (*luahost.VM, error) { return p.NewVM(limits, nil) }
}

func options() scripttest.Options {
	return scripttest.Options{Object: "a", Station: "s1", Version: 3, Limits: kernel.DefaultLimits()}
}

func run(t *testing.T, source string, o scripttest.Options) scripttest.Report {
	t.Helper()
	r, err := scripttest.Run(t.Context(), loader(t, source), o)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// wantOutcomes compares each test result, formatted as "name outcome reason", with want.
func wantOutcomes(t *testing.T, r scripttest.Report, want ...string) {
	t.Helper()
	var got []string
	for _, x := range r.Tests {
		got = append(got, strings.TrimSpace(x.Name+" "+string(x.Outcome)+" "+x.Reason))
	}
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("(-want +got):\n%s", d)
	}
}

// TestTestsAreIsolated checks that no test sees another test's changes to the state, the log, or the script's locals and tables.
func TestTestsAreIsolated(t *testing.T) {
	const body = `
  seen = seen + 1
  assert(seen == 1, "locals")
  assert(next(state.all()) == nil, "state")
  state.set("k", 1)
  assert(not shared.touched, "tables")
  shared.touched = true
  log.info("entry", { seen = seen })
`
	r := run(t, "local seen = 0\nshared = {}\nfunction test_b()"+body+"end\nfunction test_a()"+body+
		"error(\"x\", 0) end\nfunction test_c()"+body+"end", options())
	wantOutcomes(t, r, "test_b passed", "test_a failed x", "test_c passed")
	for _, x := range r.Tests {
		if len(x.Log) != 1 || x.Log[0].Message != "entry" || string(x.Log[0].Fields) != `{"seen":1}` || x.Log[0].Time.IsZero() {
			t.Errorf("%s logged %+v", x.Name, x.Log)
		}
	}
	if r.Object != "a" || r.Count(scripttest.Passed) != 2 || r.Count(scripttest.Failed) != 1 || r.Count(scripttest.Skipped) != 0 {
		t.Errorf("wrong object or counts in the report: %+v", r)
	}
}

func TestResults(t *testing.T) {
	r := run(t, `function POST() fail(418, "teapot", "No coffee.") end
function test_call(request, call)
  assert(call.method == "GET" and call.object == "a" and call.station == "s1" and call.version == 3, "call")
  assert(call.path == "/objects/a" and #call.request_id > 0 and call.roles[1] == "operator" and next(request) == nil, "more of call")
end
function test_refused() POST() end
function test_skipped() return "skip", "later" end`, options())
	wantOutcomes(t, r, "test_call passed", `test_refused failed fail(418, "teapot"): No coffee.`, "test_skipped skipped later")
	if x := r.Tests[1]; x.Code != "teapot" || x.Line != 1 || !strings.Contains(x.Traceback, "script.lua:6:") || x.Duration <= 0 {
		t.Errorf("unexpected result of a test that calls fail: %+v", x)
	}
}

func TestOnly(t *testing.T) {
	o := options()
	o.Only = regexp.MustCompile("b$")
	wantOutcomes(t, run(t, `function test_a() error("x") end function test_b() end`, o), "test_b passed")
}

// TestObjectLimits checks that each test runs under the same limits as a call, including the per-object limits.
func TestObjectLimits(t *testing.T) {
	o := options()
	o.Limits.Staged = 1000
	r := run(t, `function test_state() for i = 1, 100 do state.set("k" .. i, i) end end
function test_log() for i = 1, 100 do log.info("x") end end
function test_few() state.set("k", 1) log.info("x") end`, o)
	for i, code := range []string{"staged_limit", "staged_limit", ""} {
		if r.Tests[i].Code != code {
			t.Errorf("code of %s = %q, want %q", r.Tests[i].Name, r.Tests[i].Code, code)
		}
	}
}

// TestDeadlineOfARun checks that the deadline stops the running test, and that the remaining tests fail without being loaded.
func TestDeadlineOfARun(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Second) // long enough for the first test to start on a busy machine
	defer cancel()
	loads, load := 0, loader(t, `function test_a() log.info("began") while true do end end function test_b() end`)
	r, err := scripttest.Run(ctx, func() (*luahost.VM, error) { loads++; return load() }, options())
	if err != nil || len(r.Tests) != 2 || r.Tests[0].Code != "time_limit" || r.Tests[1].Code != "not_run" ||
		r.Count(scripttest.Failed) != 2 {
		t.Errorf("%v, %+v", err, r)
	}
	if loads != 2 { // once to list the tests, and once for the first test
		t.Errorf("the script was loaded %d times, want 2", loads)
	}
}

// TestLoadBeyondTheDeadline checks that a test does not run if its script finishes loading after the deadline.
func TestLoadBeyondTheDeadline(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer cancel()
	loads, load := 0, loader(t, `function test_a() end`)
	r, err := scripttest.Run(ctx, func() (*luahost.VM, error) {
		loads++
		if loads == 2 {
			<-ctx.Done()
		}
		return load()
	}, options())
	if err != nil || len(r.Tests) != 1 || r.Tests[0].Code != "not_run" {
		t.Errorf("%v, %+v", err, r)
	}
}

func TestCanceledRun(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	time.AfterFunc(20*time.Millisecond, cancel)
	if r, err := scripttest.Run(ctx, loader(t, `function test_a() while true do end end`), options()); !errs.Is(err, errs.Unavailable) {
		t.Errorf("%v, %+v", err, r)
	}
}

// TestReportIsBounded checks that a report's size is bounded regardless of what the tests log or raise, and that every outcome is kept.
func TestReportIsBounded(t *testing.T) {
	r := run(t, `for i = 1, 200 do
  _G[string.format("test_%04d", i)] = function()
    for n = 1, 20 do log.info(("x"):rep(8000), { n = n }) end
    error(("y"):rep(4000), 0)
  end
end`, options())
	size := 0
	for i, x := range r.Tests {
		size += len(x.Name) + len(x.Reason) + len(x.Traceback)
		for _, e := range x.Log {
			size += len(e.Message) + len(e.Fields)
		}
		if x.Outcome != scripttest.Failed || !strings.HasPrefix(x.Reason, "yyyy") || len(x.Log)+x.Omitted != 20 {
			t.Fatalf("test %d is %s with a reason of %d bytes, %d entries and %d omitted",
				i, x.Outcome, len(x.Reason), len(x.Log), x.Omitted)
		}
		if last := len(x.Log) - 1; i < 5 && (last < 0 || string(x.Log[last].Fields) != `{"n":20}`) {
			t.Errorf("test %d lost the end of its log: %d entries", i, len(x.Log))
		}
	}
	if len(r.Tests) != 200 || size > 5<<18 || size < 1<<20 {
		t.Errorf("the report of %d tests has %d bytes", len(r.Tests), size)
	}
}

// TestLoadThatFails checks that Run returns the error if the first load fails, whereas a later load error fails only the affected
// test.
func TestLoadThatFails(t *testing.T) {
	broken := errs.New(errs.Source, "", "broken")
	_, err := scripttest.Run(t.Context(), func() (*luahost.VM, error) { return nil, broken }, options())
	if err == nil || err.Error() != "broken" {
		t.Errorf("got %v", err)
	}
	n, load := 0, loader(t, `function test_a() end function test_b() end`)
	r, err := scripttest.Run(t.Context(), func() (*luahost.VM, error) {
		n++
		if n == 2 {
			return nil, broken
		}
		return load()
	}, options())
	if err != nil {
		t.Fatal(err)
	}
	wantOutcomes(t, r, "test_a failed broken", "test_b passed")
}

// TestPass checks that a run yields to other scripts between tests and during a long test.
func TestPass(t *testing.T) {
	passed := 0
	o := options()
	o.Pass = func() { passed++ }
	run(t, `function test_a() end function test_b() end`, o)
	if passed != 2 {
		t.Errorf("yielded %d times during two short tests, want 2", passed)
	}
	run(t, fmt.Sprintf(`function test_a() local t = time.now() while time.now() < t + %g do end end`, 0.1), o)
	if passed < 5 {
		t.Errorf("yielded %d times in total after a test of 100 ms, want at least 5", passed)
	}
}

// TestCheckAccess checks that Check reports an invalid object.access with its line number.
func TestCheckAccess(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "a.lua")
	if err := os.WriteFile(path, []byte("object = {\n  access = 'Public' }"), 0o644); err != nil {
		t.Fatal(err)
	}
	problems, _, err := offline.Scripts{Folder: dir, Script: luahost.DefaultLimits()}.Check(t.Context())
	if err != nil || len(problems) != 1 || !strings.HasPrefix(problems[0].String(), path+":2: ") {
		t.Errorf("Check = %v, %v; want one problem at line 2", problems, err)
	}
}

// TestFailuresCountAsWritten checks that the log entries of failed calls count toward MaxWritten, so they cannot grow without limit even if
// the script's test ignores the failures.
func TestFailuresCountAsWritten(t *testing.T) {
	o := options()
	load := loader(t, `function POST(r) if r.fill then state.set("k", ("x"):rep(2 ^ 16)) else error(("x"):rep(4000)) end end`)
	o.Others = scripttest.Objects{"b": {Version: 1, Load: func(func()) (*luahost.VM, error) { return load() }}}
	r := run(t, `function test_a()
  for _ = 1, 1000 do objects.call("b", "POST", { fill = true }) end -- 62.5 MiB
  assert(select(2, objects.call("b", "POST", {})) == 500)
  for _ = 1, 500 do objects.call("b", "POST", {}) end
end`, o)
	wantOutcomes(t, r, "test_a failed The requests and calls of one test can write at most 64 MiB.")
	if log := r.Tests[0].Log; cap(log) > 2*len(log) || r.Tests[0].Omitted == 0 {
		t.Errorf("the report holds %d log entries in an array of %d", len(log), cap(log))
	}
}

// TestJobsOfTheTestedObject checks that its jobs share the test's variables, but have transactions of their own. A failure keeps its line.
func TestJobsOfTheTestedObject(t *testing.T) {
	r := run(t, `local runs = 0
function work(job)
  runs = runs + 1
  state.set("runs", runs)
  if job.refuse then fail(409, "no", "Refused.") end
  if job.crash then error("crashed") end
end
function test_rollback()
  schedule.after(1, "work")
  schedule.after(2, "work", { crash = true }, { retries = 0 })
  local ok, err = pcall(test.advance, 5)
  assert(not ok and err == "script.lua:6: crashed", err)
  test.advance(60)
  assert(runs == 2 and state.get("runs") == 1)
end
function test_in_coroutine()
  schedule.after(1, "work", { crash = true })
  assert(not coroutine.wrap(function() return (pcall(test.advance, 1)) end)())
end
function test_crash() schedule.after(0, "work", { crash = true }) test.advance(0) end
function test_refusal() schedule.after(0, "work", { refuse = true }) test.advance(0) end`, options())
	wantOutcomes(t, r, "test_rollback passed", "test_in_coroutine passed", "test_crash failed script.lua:6: crashed",
		`test_refusal failed fail(409, "no"): Refused.`)
	if r.Tests[2].Line != 6 || r.Tests[3].Line != 5 {
		t.Errorf("the failures are at lines %d and %d, want 6 and 5", r.Tests[2].Line, r.Tests[3].Line)
	}
}

// TestNothingKeepsRunning checks that a test leaves no goroutine behind, however it ends. synctest.Test fails if one is left.
func TestNothingKeepsRunning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := run(t, `object.schedules = { { every = 3600, run = "work" } }
function work() state.incr("n") objects.send("a", "count") end
function count() files.put("n", tostring(state.incr("counted"))) end
function test_jobs() test.advance(3 * 3600) assert(state.get("counted") == 3) end
function test_mock() test.answer(function() error("no", 0) end) http.send{ url = "https://example.com" } test.advance(0) end
function test_files() local data = ("x"):rep(2 ^ 22) while true do files.put("big", data) end end`, options())
		wantOutcomes(t, r, "test_jobs passed", "test_mock failed no",
			"test_files failed The requests and calls of one test can write at most 64 MiB.")
	})
}

func TestClockAfterFailedJob(t *testing.T) {
	wantOutcomes(t, run(t, `function work() error("crashed") end
function test_clock()
  local began = time.now()
  schedule.after(3600, "work", nil, { retries = 0 })
  assert(not pcall(test.advance, 7200))
  assert(time.now() - began >= 3600 and time.now() - began < 7200)
end`, options()), "test_clock passed")
}

// TestMockCallsOtherObjects has a mock function call other objects while the test's own call to "pay" is waiting for it.
func TestMockCallsOtherObjects(t *testing.T) {
	o := options()
	o.Others = scripttest.Objects{}
	for name, source := range map[id.Object]string{
		"pay":  `function GET() end function POST() return http.fetch{ url = "https://bank.example/" }.json end`,
		"slow": `function GET() while true do end end`,
	} {
		load := loader(t, source)
		o.Others[name] = scripttest.Script{Version: 1, Load: func(func()) (*luahost.VM, error) { return load() }}
	}
	const source = `function test_mock()
  test.answer(function() return { json = (objects.call("%s", "GET")) } end)
  assert(objects.call("pay", "POST").code == "call_cycle")
end`
	wantOutcomes(t, run(t, fmt.Sprintf(source, "pay"), o), "test_mock passed")

	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond) // the call to "slow" ends only at the deadline
	defer cancel()
	r, err := scripttest.Run(ctx, loader(t, fmt.Sprintf(source, "slow")), o)
	if err != nil || r.Tests[0].Outcome != scripttest.Failed {
		t.Errorf("got %+v, %v; want a failed test", r, err)
	}
}

// TestSlowPureFunction checks that an extension's function has as much time as on a station: more in a job than in a call.
func TestSlowPureFunction(t *testing.T) {
	p, err := luahost.Compile([]byte(`local pdf = require "station.ext.pdf"
function finished(response) state.set("status", response.status) end
function test_call() assert(not http.fetch{ url = pdf.render }) end
function test_job()
  http.send{ url = pdf.render, done = "finished" }
  test.advance(1)
  assert(state.get("status") == 200)
end`))
	if err != nil {
		t.Fatal(err)
	}
	p.Settings.Extensions = map[string][]plugin.Function{"pdf": {{Name: "render", Effect: plugin.Pure}}}
	p.Settings.Outgoing.CallExtension = func(_ *outgoing.Request, r *http.Request) (*http.Response, error) {
		time.Sleep(30 * time.Second)
		return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody, Request: r}, r.Context().Err()
	}
	p, _, err = p.Link(nil)
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		r, err := scripttest.Run(t.Context(), func() (*luahost.VM, error) { return p.NewVM(luahost.DefaultLimits(), nil) }, options())
		if err != nil {
			t.Fatal(err)
		}
		wantOutcomes(t, r, "test_call passed", "test_job passed")
	})
}
