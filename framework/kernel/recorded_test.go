package kernel_test

import (
	"fmt"
	"testing"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/outgoing"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage/storagetest"
)

// recorded returns the method, status, version, error code and caller for each of an object's recent calls.
func (s *station) recorded(t *testing.T, name id.Object) (list []string) {
	t.Helper()
	calls, err := s.RecentCalls(name, "")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range calls {
		list = append(list, fmt.Sprintf("%s %d v%d %s%s", c.Method, c.Status, c.Version, c.Code, c.Caller))
	}
	return list
}

// TestRecentCalls checks that nested calls are recorded but jobs are not, and that deleting the object clears the recorded calls.
func TestRecentCalls(t *testing.T) {
	s := newStation(t, kernel.DefaultLimits(), nil)
	s.put(t, "a", worker+`
function PUT() objects.call("b", "GET") return nil, 503 end`)
	s.put(t, "b", `function GET() return "hello" end`)
	s.must(t, "a", "POST")
	_ = s.runDue(t, "a")
	if r, err := s.call("a", "PUT"); err != nil || r.Status != 503 {
		t.Fatal(r.Status, err)
	}
	if _, err := s.call("a", "PATCH"); !errs.Is(err, errs.MethodNotAllowed) {
		t.Fatal(err)
	}
	got := fmt.Sprint(s.recorded(t, "a"), s.recorded(t, "b"))
	if got != "[PATCH 405 v1 method_not_allowed PUT 503 v1  POST 204 v1 ] [GET 200 v1 a]" {
		t.Errorf("recorded: %s", got)
	}
	if err := s.Delete(t.Context(), "a"); err != nil {
		t.Fatal(err)
	}
	s.put(t, "a", worker)
	if got := s.recorded(t, "a"); len(got) > 0 {
		t.Errorf("the new incarnation has the calls %q, want none", got)
	}
}

// TestReplayReusesResponses checks that replaying a failed call reuses the original http.fetch responses.
func TestReplayReusesResponses(t *testing.T) {
	p := newFakeServer()
	s := newStationWith(t, storagetest.NewMemory(), kernel.Options{Station: "s1", Limits: generousLimits(), Outgoing: p})
	s.put(t, "c", `
function POST()
  local response = http.fetch{ url = "https://a.example", body = "x" }
  if response.body == "7" and not state.get("fixed") then error("seven") end
  return response.body
end
function PUT() state.set("fixed", true) end`)
	p.responses <- "7"
	if _, err := s.Invoke(t.Context(), model.Call{Object: "c", Method: "POST", RequestID: "night"}); !errs.Is(err, errs.Script) {
		t.Fatal(err)
	}
	s.must(t, "c", "PUT")
	for range 2 {
		c, memo, err := s.RecordedCall("c", "night")
		if err != nil {
			t.Fatal(err)
		}
		tried := s.Try(t.Context(), kernel.DryRun{Call: c, Memo: memo})
		if tried.Err != nil || string(tried.Result.Body) != "7" || tried.PendingRequest != nil {
			t.Errorf("dry run = %+v, want body 7", tried)
		}
		other := []outgoing.Response{{Status: 200, Body: outgoing.Plain("8")}}
		if tried := s.Try(t.Context(), kernel.DryRun{Call: c, Memo: memo, Responses: other}); string(tried.Result.Body) != "8" {
			t.Errorf("dry run with a supplied response = %+v, want body 8", tried)
		}
	}
}

// TestMoveClearsRecentCalls checks that a station forgets the recent calls of an object that has moved away.
func TestMoveClearsRecentCalls(t *testing.T) {
	m := newMember(t, storagetest.NewMemory(), "s1")
	m.put(t, "c", `function GET() return "hello" end`)
	m.Open("c", 1)
	m.must(t, "c", "GET")
	if got := m.recorded(t, "c"); len(got) != 1 {
		t.Fatalf("recorded: %q", got)
	}
	if err := m.Yield(t.Context(), "c"); err != nil {
		t.Fatal(err)
	}
	if _, err := m.call("c", "GET"); err == nil {
		t.Fatal("a call succeeded after the object moved")
	}
	if got := m.recorded(t, "c"); len(got) > 0 {
		t.Errorf("recent calls after the move = %q, want none", got)
	}
}

// TestRecordingDisabledDuringCall checks that `object.recorded = false` also applies to calls that started on an earlier
// version.
func TestRecordingDisabledDuringCall(t *testing.T) {
	s := newStation(t, generousLimits(), nil)
	p := s.pause(t, "d", `function POST() return crypto.hash_password("secret") end`)
	slow := s.start("d", "POST")
	await(t, p.began)
	s.Serve("d", kernel.Source{Version: 2, Program: unrecorded{compile(t, `object = { recorded = false }`)}})
	close(p.end)
	if o := await(t, slow); o.err != nil {
		t.Fatal(o.err)
	}
	if got := s.recorded(t, "d"); len(got) > 0 {
		t.Errorf("recorded: %q", got)
	}
}

// unrecorded is a script that disables call recording.
type unrecorded struct{ kernel.Program }

func (unrecorded) Recorded() bool { return false }
