//go:build slow || soak

package bench_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// clubScript stores a club's members and invoices and serves three typical queries.
const clubScript = `
function POST(request)
  for i = request.from, request.to do
    if i <= request.members then
      state.set(("member:%08d"):format(i), { name = "Member " .. (i * 7919 % 30011), email = "m" .. i .. "@example.com" })
    end
    state.set(("invoice:%08d"):format(i), { member = i % 30000, status = i % 7 == 0 and "open" or "paid", total = i * 7919 % 9973 })
  end
  return {}
end

function GET(request)
  local open = { "status", "=", "open" }
  if request.q == "page" then
    local rows = state.find{ prefix = "invoice:", where = open, sort = "total", limit = 50 }
    return { items = rows, total = state.count{ prefix = "invoice:", where = open } }
  elseif request.q == "search" then
    return { items = (state.find{ prefix = "member:", search = "123", within = { "name", "email" }, sort = "name", limit = 50 }) }
  end
  return { items = state.group{ prefix = "invoice:", by = "status", sum = "total" } }
end`

// fillClub stores members and invoices in an object that runs clubScript, and checks the result of each query.
func fillClub(s *stationtest.Station, object string, members, invoices int) {
	s.T.Helper()
	for from := 1; from <= invoices; from += 2000 {
		body := fmt.Sprintf(`{"from":%d,"to":%d,"members":%d}`, from, min(from+1999, invoices), members)
		s.Fetch(http.MethodPost, "/objects/"+object, strings.NewReader(body), http.StatusOK)
	}
	for _, q := range []string{"page", "search", "sums"} {
		var got struct {
			Items []any
			Total int
		}
		s.GetJSON("/objects/"+object+"?q="+q, &got)
		if len(got.Items) == 0 || q == "page" && got.Total != invoices/7 {
			s.T.Fatalf("invalid run: the query %q returned %d items and the total %d", q, len(got.Items), got.Total)
		}
	}
}

func (r *report) queries(t *testing.T) {
	members, invoices := testenv.Size(600, 30_000), testenv.Size(2000, 100_000)
	s := stationtest.StartWithScripts(t, "club", clubScript)
	fillClub(s, "club", members, invoices)
	for _, c := range []struct{ q, what string }{
		{"page", "Filter, sort and count " + stationtest.FormatCount(invoices) + " invoices, and return 50"},
		{"search", "Search two fields of " + stationtest.FormatCount(members) + " members"},
		{"sums", "Group and add up " + stationtest.FormatCount(invoices) + " invoices"},
	} {
		r.measure(t, benchCase{what: c.what, on: subjectOf(s), traffic: uncached("/objects/club?q="+c.q, 4)})
	}
	s.Shutdown()
}

// queryGrowth measures how much longer it takes to fetch a filtered and sorted page when there are ten times as many rows.
func (r *report) queryGrowth(t *testing.T) {
	n := testenv.Size(500, 100_000)
	s := stationtest.StartWithScripts(t, "small", clubScript, "large", clubScript)
	objects := [2]string{"small", "large"}
	fillClub(s, "small", 200, n)
	fillClub(s, "large", 200, 10*n)
	var ratios []float64
	for pair := range sizes().pairs {
		var rates [2]float64
		for i := range objects {
			i = (i + pair) % 2 // alternate which object goes first
			c := benchCase{what: objects[i], on: subjectOf(s), traffic: uncached("/objects/"+objects[i]+"?q=page", 1), brief: true}
			rates[i] = r.run(t, c).rate()
		}
		ratios = append(ratios, rates[0]/rates[1])
	}
	ratio := stationtest.Median(ratios)
	if stationtest.Strict && ratio > 15 {
		t.Errorf("a page takes %.1f times as long with ten times as many rows, want at most 15", ratio)
	}
	what := fmt.Sprintf("Time for a page of %s invoices, relative to %s", stationtest.FormatCount(10*n), stationtest.FormatCount(n))
	r.addValue(t, what, times(ratio))
	s.Shutdown()
}
