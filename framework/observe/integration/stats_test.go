package integration_test

import (
	"testing"
	"time"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/observe/stats"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestStats checks that server-side failures and failed jobs count as errors, and that client errors do not.
func TestStats(t *testing.T) {
	b := newFixture(t, "shop.lua", `
function GET() return "ok" end
function POST(request)
  if request.status then return "", tonumber(request.status) end
  if request.fail then fail(tonumber(request.fail), "no", "No.") end
  error("broken")
end
function PUT() schedule.after(0, "refuse") schedule.after(0, "work") end
function refuse() fail(404, "no", "No.") end
function work() end`, "quiet.lua", returns("ok"))
	began := time.Now()
	call := func(method string, query ...model.Field) {
		// The test checks the outcome through the stats.
		_, _ = b.Kernel.Invoke(t.Context(), model.Call{Object: "shop", Method: method, Query: query, Caller: operator})
	}
	for range 10 {
		call("GET")
	}
	call("PATCH") // the script has no such handler
	for _, status := range []string{"404", "500", "503"} {
		call("POST", model.Field{Name: "status", Value: status})
		call("POST", model.Field{Name: "fail", Value: status})
	}
	call("POST")
	call("PUT")
	b.get("quiet")
	b.get("missing")
	want := stats.CallCount{Calls: 10 + 1 + 6 + 1 + 1 + 2, Errors: 4 + 1 + 1}
	var f stats.Report
	testenv.Until(b.t, "all calls and jobs are counted", func() bool {
		var err error
		f, err = b.Views.Stats(t.Context(), stats.Query{Sort: stats.ByErrors, Limit: 1})
		b.must(err)
		return f.Total.Calls == want.Calls+1
	})
	if len(f.Objects) != 1 || f.Objects[0].Object != "shop" || f.Objects[0].Home != "s1" ||
		f.Objects[0].CallCount != want || f.Objects[0].LastError.IsZero() {
		t.Errorf("got objects %+v, want shop with %+v", f.Objects, want)
	}
	if f.Others != (stats.CallCount{Calls: 1}) || len(f.Unreachable) > 0 || !f.ObjectsSince.IsZero() {
		t.Errorf("unexpected report %+v", f)
	}
	one, err := b.Views.Stats(t.Context(), stats.Query{Sort: stats.BySlow, Limit: 9, Object: "quiet", Since: began})
	if err != nil || len(one.Objects) != 1 || one.Objects[0].Object != "quiet" ||
		len(one.Total.Minutes) > 2+int(time.Since(began)/time.Minute) {
		t.Errorf("stats for one object since the start: got %+v, %v", one, err)
	}
	_, err = b.Views.Stats(t.Context(), stats.Query{Sort: stats.BySlow, Object: "missing"})
	wantError(t, "stats for an unknown object", err, errs.NotFound, "not_found")
	_, err = b.Views.Stats(t.Context(), stats.Query{Sort: "size"})
	wantError(t, "sorting by size", err, errs.Invalid, "bad_parameter")
	b.must(b.Sources.Delete(t.Context(), "shop", ""))
	f, err = b.Views.Stats(t.Context(), stats.Query{Sort: stats.ByErrors, Limit: 9})
	if err != nil || len(f.Objects) != 1 || f.Objects[0].Object != "quiet" || f.Others != want {
		t.Errorf("after the deletion: %d objects are listed and the others have %+v, %v", len(f.Objects), f.Others, err)
	}
}
