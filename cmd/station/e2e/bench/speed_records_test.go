//go:build slow || soak

package bench_test

import (
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

var speedRecords = flag.Int("speed-records", testenv.Size(50, 100_000),
	"number of orders in the records case; records/million has ten times as many")

// collection is a subcase of the records case.
type collection struct {
	name       string
	orders     int
	random     bool   // gives each order 128 random characters
	stateLimit string // limits.state; empty for the default
	rounds     int    // of all measurements except the migration
	migrations int
}

// orderRange is the body of a request that writes orders or reminders.
type orderRange struct {
	First  int    `json:"first"`
	Last   int    `json:"last"`
	Status string `json:"status"`
	Random bool   `json:"random"`
}

// fillShop writes orders or reminders in batches, depending on the variant's path.
func fillShop(t *testing.T, v variant, all orderRange) {
	const batchSize = 1000
	for batch := all; batch.First <= all.Last; batch.First += batchSize {
		batch.Last = min(batch.First+batchSize-1, all.Last)
		testenv.Eventually(t, "a batch is stored", func() error { // a call can time out while storage catches up
			_, err := v.fetch(request{http.MethodPost, v.path, jsonText(t, batch)})
			return err
		})
	}
}

// shop is a server with many orders, and its measurements.
type shop struct {
	siteServer
	start      func() siteServer
	fill, list string             // paths
	migrate    func(field string) // starts adding a field to every order
	hasHistory bool

	memory    []float64
	first     []measured
	listing   []measured
	undo      []measured
	migration []measured
}

// records measures the cost of large collections. Each subcase has its own section in the results.
func (r *report) records(t *testing.T) {
	var baseProgram string
	if *speedBase != "" {
		baseProgram = buildCommit(t, *speedBase)
	}
	fewer := min(*speedRuns, 3) // keeps the additional subcases short
	for _, c := range []collection{
		{name: "plain", orders: *speedRecords, rounds: *speedRuns, migrations: *speedRuns},
		{name: "random", orders: *speedRecords, random: true, rounds: fewer, migrations: fewer},
		{name: "million", orders: 10 * *speedRecords, stateLimit: "1GiB", rounds: fewer, migrations: 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.stateLimit != "" {
				t.Setenv("STATION_LIMITS_STATE", c.stateLimit)
			}
			shops := []*shop{stationShop(t, "")}
			if *pocketBasePath != "" {
				shops = append(shops, pocketBaseShop(t))
			}
			if baseProgram != "" {
				shops = append(shops, stationShop(t, baseProgram))
			}
			c.measure(t, shops)
			r.sections[c.heading()] = c.table(shops)
		})
	}
}

// measure starts and fills the shops, takes all measurements, and stops the shops.
func (c collection) measure(t *testing.T, shops []*shop) {
	for _, s := range shops {
		s.siteServer = s.start()
		c.fill(t, s)
	}
	for round := range c.rounds {
		for _, s := range shops {
			awaitIdle(t, shops)
			s.stop()
			s.siteServer = s.start()
			s.first = append(s.first, s.cost(func() { s.awaitOrders(t, `"status":"sent"`) }))
		}
		time.Sleep(sizes().idle)
		for _, s := range shops {
			s.memory = append(s.memory, float64(totalPSS(s.on.pids)))
		}
		for _, s := range shops {
			if !s.hasHistory {
				continue
			}
			id := fmt.Sprint("mistake-", round)
			writer := variant{on: s.on, path: s.fill, header: "X-Request-Id: " + id + "\r\n"}
			fillShop(t, writer, orderRange{First: c.orders, Last: c.orders, Status: "wrong", Random: c.random})
			awaitIdle(t, shops)
			s.listing = append(s.listing, s.cost(func() { s.listHistory(t, id) }))
			awaitIdle(t, shops)
			s.undo = append(s.undo, s.cost(func() { s.undoRequest(t, id) }))
			s.awaitOrders(t, `"status":"sent"`)
		}
	}
	for run := range c.migrations {
		field := fmt.Sprint("currency", run)
		for _, s := range shops {
			awaitIdle(t, shops)
			s.migration = append(s.migration, s.cost(func() {
				s.migrate(field)
				s.awaitOrders(t, field+`":"EUR"`)
			}))
		}
	}
	for _, s := range shops {
		s.stop()
	}
}

// fill writes all orders. It first writes the newest ones twice, which fills a station's history.
func (c collection) fill(t *testing.T, s *shop) {
	writer := variant{on: s.on, path: s.fill}
	newest := c.orders - *speedRecords + 1
	fillShop(t, writer, orderRange{First: newest, Last: c.orders, Status: "open", Random: c.random})
	fillShop(t, writer, orderRange{First: newest, Last: c.orders, Status: "paid", Random: c.random})
	fillShop(t, writer, orderRange{First: 1, Last: c.orders, Status: "sent", Random: c.random})
}

// awaitIdle waits until the shops have finished their background work, which would distort the next measurement.
func awaitIdle(t *testing.T, shops []*shop) {
	if !testenv.Soak {
		return
	}
	cpuTime := func() (sum time.Duration) {
		for _, s := range shops {
			sum += stationtest.CPUTime(s.on.pids)
		}
		return sum
	}
	testenv.Until(t, "the servers are idle", func() bool {
		before := cpuTime()
		time.Sleep(time.Second)
		return cpuTime()-before < 50*time.Millisecond
	})
}

// cost returns the elapsed time of work, and the CPU time that the shop's processes used meanwhile.
func (s *shop) cost(work func()) measured {
	before := stationtest.CPUTime(s.on.pids)
	began := time.Now()
	work()
	return measured{outcome: outcome{took: time.Since(began)}, cpu: stationtest.CPUTime(s.on.pids) - before}
}

// awaitOrders waits until the 20 newest orders contain want.
func (s *shop) awaitOrders(t *testing.T, want string) {
	testenv.Until(t, s.name+" returns "+want, func() bool {
		body, err := variant{on: s.on}.fetch(request{http.MethodGet, s.list, ""})
		if err != nil { // the station is migrating
			time.Sleep(100 * time.Millisecond) // faster polling would add to the CPU time
		}
		return strings.Count(string(body), want) == 20
	})
}

// history sends a request to a station's history API, and decodes the response into result.
func (s *shop) history(t *testing.T, method, suffix string, result any) {
	body, err := variant{on: s.on}.fetch(request{method, "/api/objects/shop/history" + suffix, ""})
	if err != nil {
		t.Fatalf("%s: %v", s.name, err)
	}
	if err := json.Unmarshal(body, result); err != nil {
		t.Fatalf("%s: %v in %.300s", s.name, err, body)
	}
}

// listHistory lists the 50 newest changes, and checks that the request id made the first one.
func (s *shop) listHistory(t *testing.T, id string) {
	var page struct {
		Changes []struct {
			RequestID string `json:"request_id"`
		}
	}
	s.history(t, http.MethodGet, "?limit=50", &page)
	if len(page.Changes) != 50 || page.Changes[0].RequestID != id {
		t.Fatalf("%s: got the changes %v, want 50 that start with %s", s.name, page.Changes, id)
	}
}

// undoRequest previews and applies the undo of the request id, as "station undo" does.
func (s *shop) undoRequest(t *testing.T, id string) {
	var plan struct{ Preview string }
	s.history(t, http.MethodGet, "/undo?request_id="+id, &plan)
	var result struct{ Changed int }
	s.history(t, http.MethodPost, "/undo?request_id="+id+"&preview="+url.QueryEscape(plan.Preview), &result)
	if result.Changed != 1 {
		t.Fatalf("%s: the undo changed %d keys, want 1", s.name, result.Changed)
	}
}

func (c collection) heading() string {
	if c.random {
		return "Results for " + stationtest.FormatCount(c.orders) + " random records"
	}
	return "Results for " + stationtest.FormatCount(c.orders) + " records"
}

// table formats the measurements. The first shop is the checkout, and the last one is the base commit, if there is one.
func (c collection) table(shops []*shop) string {
	var versions, rows string
	for _, s := range shops {
		versions += s.version
		rows += "| " + s.name + " | " + mebibytes(int64(stationtest.Median(slices.Clone(s.memory)))) + " |"
		for _, runs := range s.timings() {
			rows += " " + cpuAndElapsed(runs) + " |"
		}
		rows += "\n"
	}
	if *speedBase != "" {
		rows += ratioRow(shops[0], shops[len(shops)-1])
	}
	method := fmt.Sprintf("Medians of %d rounds", c.rounds)
	if c.migrations < c.rounds {
		method += fmt.Sprintf(" (%d for the migration)", c.migrations)
	}
	return fmt.Sprintf("%s%s. %s. Times are CPU (elapsed).\n\n", machineText(), versions, method) +
		"| Server | Idle memory | First request | Migration | List the history | Undo a request |\n" +
		"|---|---:|---:|---:|---:|---:|\n" + rows
}

// timings returns the timed measurements in the order of the table's columns.
func (s *shop) timings() [][]measured { return [][]measured{s.first, s.migration, s.listing, s.undo} }

func cpuAndElapsed(runs []measured) string {
	if len(runs) == 0 {
		return "no history"
	}
	var cpu, took []time.Duration
	for _, m := range runs {
		cpu = append(cpu, m.cpu)
		took = append(took, m.took)
	}
	return fmt.Sprintf("%s (%s)", brief(stationtest.Median(cpu)), brief(stationtest.Median(took)))
}

// ratioRow returns a table row with the medians of the rounds' ratios of s to base.
func ratioRow(s, base *shop) string {
	var memory []float64
	for round, used := range s.memory {
		memory = append(memory, used/base.memory[round])
	}
	row := "| station ÷ base | " + times(stationtest.Median(memory)) + " |"
	for column, runs := range s.timings() {
		var cpu, took []float64
		for round, m := range runs {
			other := base.timings()[column][round]
			cpu = append(cpu, float64(m.cpu)/float64(other.cpu))
			took = append(took, float64(m.took)/float64(other.took))
		}
		row += fmt.Sprintf(" %s (%s) |", times(stationtest.Median(cpu)), times(stationtest.Median(took)))
	}
	return row + "\n"
}

// stationShop returns a shop that runs on baseProgram, or on the checkout's station if baseProgram is empty.
func stationShop(t *testing.T, baseProgram string) *shop {
	script, err := os.ReadFile("testdata/app/station/shop.lua")
	if err != nil {
		t.Fatal(err)
	}
	work := appWorkDir(t)
	code := string(script) + "object.migrations = {}\n"
	var s *stationtest.Station
	return &shop{
		fill:       "/objects/shop/orders",
		list:       "/objects/shop/orders",
		hasHistory: true,
		start: func() siteServer {
			if baseProgram == "" {
				s = stationtest.LaunchIn(t, work)
				return siteServer{name: "station", on: subjectOf(s), stop: s.Shutdown}
			}
			s = launchProgram(t, baseProgram, work)
			return siteServer{name: "base", version: ", base commit " + *speedBase, on: subjectOf(s), stop: s.Shutdown}
		},
		migrate: func(field string) {
			code += fmt.Sprintf("function %s(cursor) return add_field(%[1]q, cursor) end\n", field)
			code += fmt.Sprintf("table.insert(object.migrations, %q)\n", field)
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
