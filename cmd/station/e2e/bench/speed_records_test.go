//go:build slow || soak

package bench_test

import (
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// fillShop creates 100,000 orders or reminders, depending on the variant's path.
func fillShop(t *testing.T, v variant, status string) {
	batch := testenv.Size(50, 1000)
	for i := range testenv.Size(1, 100) {
		body := fmt.Sprintf(`{"first":%d,"last":%d,"status":%q}`, i*batch+1, (i+1)*batch, status)
		if _, err := v.fetch(request{http.MethodPost, v.path, body}); err != nil {
			t.Fatal(err)
		}
	}
}

// shop is a server with many orders, and its measurements.
type shop struct {
	siteServer
	start      func() siteServer
	fill, list string             // paths
	migrate    func(field string) // starts adding a field to every order

	first, migration []measured
	memory           []float64
}

// records measures the first request, the memory and a migration for a large collection.
func (r *report) records(t *testing.T) {
	shops := []*shop{stationShop(t)}
	if *pocketBasePath != "" {
		shops = append(shops, pocketBaseShop(t))
	}
	for _, s := range shops {
		s.siteServer = s.start()
		for _, status := range []string{"open", "paid", "sent"} { // fills the station's history
			fillShop(t, variant{on: s.on, path: s.fill}, status)
		}
	}
	for range *speedRuns {
		for _, s := range shops {
			s.stop()
			s.siteServer = s.start()
			s.first = append(s.first, s.measureUntil(t, `"status":"sent"`, func() {}))
		}
		time.Sleep(sizes().idle)
		for _, s := range shops {
			s.memory = append(s.memory, float64(totalPSS(s.on.pids)))
		}
	}
	for run := range *speedRuns {
		field := fmt.Sprint("currency", run)
		for _, s := range shops {
			s.migration = append(s.migration, s.measureUntil(t, field+`":"EUR"`, func() { s.migrate(field) }))
		}
	}
	var versions, rows string
	for _, s := range shops {
		s.stop()
		versions += s.version
		memory := mebibytes(int64(stationtest.Median(s.memory)))
		rows += fmt.Sprintf("| %s | %s | %s | %s |\n", s.name, memory, cpuAndElapsed(s.first), cpuAndElapsed(s.migration))
	}
	r.sections["Results for 100,000 records"] = fmt.Sprintf("%s%s. Medians of %d rounds.\n\n", machineText(), versions, *speedRuns) +
		"| Server | Idle memory | First request: CPU (elapsed) | Migration: CPU (elapsed) |\n|---|---:|---:|---:|\n" + rows
}

// measureUntil measures from the call of begin until the 20 newest orders contain want.
func (s *shop) measureUntil(t *testing.T, want string, begin func()) measured {
	before, began := stationtest.CPUTime(s.on.pids), time.Now()
	begin()
	testenv.Until(t, s.name+" returns "+want, func() bool {
		body, err := variant{on: s.on}.fetch(request{http.MethodGet, s.list, ""})
		if err != nil { // the station is migrating
			time.Sleep(100 * time.Millisecond) // faster polling would add to the CPU time
		}
		return strings.Count(string(body), want) == 20
	})
	return measured{outcome: outcome{took: time.Since(began)}, cpu: stationtest.CPUTime(s.on.pids) - before}
}

func cpuAndElapsed(runs []measured) string {
	var cpu, took []time.Duration
	for _, m := range runs {
		cpu, took = append(cpu, m.cpu), append(took, m.took)
	}
	return fmt.Sprintf("%s (%s)", brief(stationtest.Median(cpu)), brief(stationtest.Median(took)))
}

func stationShop(t *testing.T) *shop {
	script, err := os.ReadFile("testdata/app/station/shop.lua")
	if err != nil {
		t.Fatal(err)
	}
	work, code := appWorkDir(t), string(script)+"object.migrations = {}\n"
	var s *stationtest.Station
	return &shop{
		fill: "/objects/shop/orders", list: "/objects/shop/orders",
		start: func() siteServer {
			s = stationtest.LaunchIn(t, work)
			return siteServer{name: "station", on: subjectOf(s), stop: s.Shutdown}
		},
		migrate: func(field string) {
			code += fmt.Sprintf("function %s(cursor) return add_field(%[1]q, cursor) end table.insert(object.migrations, %[1]q)\n", field)
			body := jsonText(t, map[string]string{"code": code})
			s.Fetch(http.MethodPut, "/api/objects/shop/source", strings.NewReader(body), http.StatusOK)
		},
	}
}

func pocketBaseShop(t *testing.T) *shop {
	work := pocketBaseWorkDir(t)
	s := &shop{fill: "/orders", list: "/api/collections/orders/records?perPage=20&sort=-id&skipTotal=1"}
	s.start = func() siteServer { return startPocketBase(t, work) }
	s.migrate = func(field string) { s.fetch(t, request{http.MethodPost, "/migrate/" + field, ""}) }
	return s
}
