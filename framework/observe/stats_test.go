package observe_test

import (
	"testing"
	"time"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/observe/stats"
	"github.com/dbbasic/station/sdk/errs"
)

// TestStats: calls that the object or the station failed to answer are errors, and so is each job that fails. What a script
// refuses is none.
func TestStats(t *testing.T) {
	b := newBench(t, "shop.lua", `
function GET() return "well" end
function POST(request)
  if request.status then return "", tonumber(request.status) end
  if request.fail then fail(tonumber(request.fail), "no", "No.") end
  error("broken")
end
function PUT() schedule.after(0, "refuse") schedule.after(0, "work") end
function refuse() fail(404, "no", "No.") end
function work() end`, "quiet.lua", returns("well"))
	began := time.Now()
	call := func(method string, query ...model.Field) {
		_, _ = b.Kernel.Invoke(t.Context(), model.Call{Object: "shop", Method: method, Query: query, Caller: operator}) // the figures say how it went
	}
	for range 10 {
		call("GET")
	}
	call("PATCH") // which it does not answer
	for _, status := range []string{"404", "500", "503"} {
		call("POST", model.Field{Name: "status", Value: status})
		call("POST", model.Field{Name: "fail", Value: status})
	}
	call("POST")
	call("PUT")
	b.answer("quiet")
	b.answer("nobody")
	want := stats.CallCount{Calls: 10 + 1 + 6 + 1 + 1 + 2, Errors: 4 + 1 + 1}
	var f stats.Report
	b.until("all calls and jobs are counted", func() bool {
		var err error
		f, err = b.Views.Stats(t.Context(), stats.Query{Sort: stats.ByErrors, Limit: 1})
		b.must(err)
		return f.Total.Calls == want.Calls+1
	})
	if len(f.Objects) != 1 || f.Objects[0].Object != "shop" || f.Objects[0].Home != "s1" || f.Objects[0].CallCount != want || f.Objects[0].LastError.IsZero() {
		t.Errorf("the first object is %+v, want %+v", f.Objects, want)
	}
	if f.Others != (stats.CallCount{Calls: 1}) || len(f.Unreachable) > 0 || !f.ObjectsSince.IsZero() {
		t.Errorf("the others are %+v", f)
	}
	one, err := b.Views.Stats(t.Context(), stats.Query{Sort: stats.BySlow, Limit: 9, Object: "quiet", Since: began})
	if err != nil || len(one.Objects) != 1 || one.Objects[0].Object != "quiet" || len(one.Total.Minutes) > 2+int(time.Since(began)/time.Minute) {
		t.Errorf("of one object and minute: %+v, %v", one, err)
	}
	_, err = b.Views.Stats(t.Context(), stats.Query{Sort: stats.BySlow, Object: "nobody"})
	fails(t, "to look at no object", err, errs.NotFound, "not_found")
	_, err = b.Views.Stats(t.Context(), stats.Query{Sort: "size"})
	fails(t, "to sort by size", err, errs.Invalid, "bad_parameter")
	b.must(b.Sources.Delete(t.Context(), "shop", ""))
	f, err = b.Views.Stats(t.Context(), stats.Query{Sort: stats.ByErrors, Limit: 9})
	if err != nil || len(f.Objects) != 1 || f.Objects[0].Object != "quiet" || f.Others != want {
		t.Errorf("once the object is deleted, %d are listed, and the others have %+v, %v", len(f.Objects), f.Others, err)
	}
}
