//go:build slow || soak

package bench_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// appBase is the only base commit of the app case, because the targets require an improvement over it.
const appBase = "d1f74f43"

// The variants that the app case compares.
const (
	bareRoute    = "bare route"
	loggedIn     = "logged in"
	mounted      = "through a mount"
	manySessions = "50 sessions"
	mountedMany  = manySessions + ", " + mounted
	pocketBase   = "PocketBase"
	checkout     = "checkout"
	noJobs       = "no other jobs"
	manyJobs     = "100,000 waiting jobs"
)

// variant is one way to do a workload.
type variant struct {
	name   string
	on     *subject
	host   string
	header string // as in caller
	path   string
}

// cpuTarget limits the CPU time of one variant, relative to that of another.
type cpuTarget struct {
	of, over string
	most     float64
}

// workload is a request whose CPU time is compared between variants.
type workload struct {
	what         string
	method, body string
	suffixes     [2]string // for the API: appended to the path on a station and on PocketBase
	want         any       // for the API: the JSON value that the response must contain
	requests     int       // per round; a fixed number, so that all variants store the same amount
	targets      []cpuTarget
}

// app measures an API that is written as the documentation recommends. testdata/app implements it for each server.
func (r *report) app(t *testing.T) {
	invoices := newSiteData(t).invoices
	variants, versions := apiVariants(t, stationtest.LaunchIn(t, appWorkDir(t)), invoices), ""
	hasBase := strings.HasPrefix(*speedBase, appBase)
	var baseProgram string
	if hasBase {
		baseProgram = buildCommit(t, appBase)
		base := apiVariants(t, launchProgram(t, baseProgram, appWorkDir(t)), invoices)[1]
		base.name = appBase
		variants = append(variants, base)
	}
	if *pocketBasePath != "" {
		s := startPocketBase(t, pocketBaseWorkDir(t))
		s.fetch(t, request{http.MethodPost, "/seed", invoices})
		header := fmt.Sprintf("Authorization: %s\r\n", s.fetch(t, request{http.MethodPost, "/signup", ""}))
		variants = append(variants, variant{name: pocketBase, on: s.on, header: header, path: "/api/collections/invoices/records"})
		versions = s.version
	}
	table := fmt.Sprintf("%s%s. Medians of %d rounds.\n\n", machineText(), versions, appRounds)
	table += "| Work | Variant | CPU per request | Ratio and target |\n|---|---|---:|---|\n"
	for _, w := range apiWorkloads(t, invoices) {
		table += r.compareVariants(t, w, checkedVariants(t, w, variants))
	}
	table += r.namedJobs(t)
	if hasBase {
		now, base := subjectOf(stationtest.LaunchIn(t, t.TempDir())), subjectOf(launchProgram(t, baseProgram, t.TempDir()))
		for _, c := range []struct{ what, path string }{{"Hello", stationtest.HelloPath}, {"Counter", stationtest.CounterPath}} {
			w := workload{what: c.what, method: http.MethodGet, requests: 5000, targets: []cpuTarget{{checkout, appBase, 1.05}}}
			table += r.compareVariants(t, w, []variant{{name: checkout, on: now, path: c.path}, {name: appBase, on: base, path: c.path}})
		}
	}
	r.sections["Results for a logged-in API"] = table
}

// apiWorkloads lists the insert last, because it changes the list and enlarges the heap.
func apiWorkloads(t *testing.T, invoices string) []workload {
	var seed struct{ Items []any }
	if err := json.Unmarshal([]byte(invoices), &seed); err != nil {
		t.Fatal(err)
	}
	newest := seed.Items[len(seed.Items)-100:]
	slices.Reverse(newest)
	added := seed.Items[13].(map[string]any)
	delete(added, "n")
	return []workload{
		{
			what: "List 100 records", method: http.MethodGet, suffixes: [2]string{"", "?perPage=100&sort=-n&skipTotal=1"},
			want: newest, requests: 200,
			targets: []cpuTarget{{loggedIn, bareRoute, 2.2}, {mounted, bareRoute, 2.4}, {loggedIn, pocketBase, 0.6}},
		},
		{
			what: "Read a record", method: http.MethodGet, suffixes: [2]string{"/7", "/000000000000007"},
			want: seed.Items[6], requests: 1500,
			targets: []cpuTarget{{loggedIn, appBase, 0.85}, {manySessions, loggedIn, 1.25}, {mountedMany, mounted, 1.25}},
		},
		{
			what: "Insert a record", method: http.MethodPost, body: jsonText(t, added),
			want: added, requests: 600,
			targets: []cpuTarget{{loggedIn, appBase, 0.9}},
		},
	}
}

func jsonText(t *testing.T, v any) string {
	t.Helper()
	text, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// checkedVariants completes the paths for a workload. It checks each variant's response, and that it needs a login and valid input.
func checkedVariants(t *testing.T, w workload, all []variant) (variants []variant) {
	for _, v := range all {
		hasTarget := slices.ContainsFunc(w.targets, func(c cpuTarget) bool { return c.of == v.name })
		if !hasTarget && (v.name == manySessions || v.name == mountedMany) {
			continue
		}
		want, suffix := w.want, w.suffixes[0]
		if v.name == pocketBase {
			suffix = w.suffixes[1]
			if list, ok := want.([]any); ok {
				want = map[string]any{"items": list}
			}
		}
		v.path += suffix
		if got, err := v.fetch(request{w.method, v.path, w.body}); err != nil || !sameResponse([]byte(jsonText(t, want)), got) {
			t.Fatalf("%s, %s: got %.300s, %v", w.what, v.name, got, err)
		}
		variants = append(variants, v)
		if v.name == bareRoute {
			continue
		}
		if _, err := v.fetch(request{w.method, v.path, strings.ReplaceAll(w.body, "@", "")}); w.body != "" && err == nil {
			t.Fatalf("%s, %s: an invalid email address was accepted", w.what, v.name)
		}
		v.header = ""
		if got, err := v.fetch(request{w.method, v.path, w.body}); err == nil && strings.Contains(string(got), "@example.com") {
			t.Fatalf("%s, %s: no login is required", w.what, v.name)
		}
	}
	return variants
}

func (v variant) fetch(r request) ([]byte, error) {
	c := caller{addr: strings.TrimPrefix(v.on.url, "http://"), host: v.host, header: v.header}
	defer c.close()
	return c.fetch(r)
}

// namedJobs compares a call that replaces two named jobs on a station with many waiting jobs, and on one without.
func (r *report) namedJobs(t *testing.T) string {
	var variants []variant
	for _, name := range []string{noJobs, manyJobs} {
		s := stationtest.LaunchIn(t, appWorkDir(t))
		defer s.Shutdown()
		variants = append(variants, variant{name: name, on: subjectOf(s), path: "/objects/shop/reminders"})
	}
	fillShop(t, variants[1], orderRange{First: 1, Last: testenv.Size(50, 100_000)})
	return r.compareVariants(t, workload{
		what: "Schedule two named jobs", method: http.MethodPost, body: `{"first":50000,"last":50001}`, requests: 500,
		targets: []cpuTarget{{manyJobs, noJobs, 4}},
	}, variants)
}

var appRounds = testenv.Size(1, 21)

// compareVariants runs the variants in shuffled order, checks the targets whose variants are present, and returns a row for each variant.
func (r *report) compareVariants(t *testing.T, w workload, variants []variant) (rows string) {
	cpu := map[string][]time.Duration{}
	random := rand.New(rand.NewPCG(1, 2))
	for round := range 1 + appRounds {
		for _, i := range random.Perm(len(variants)) {
			v := variants[i]
			load := traffic{requests: []request{{w.method, v.path, w.body}}, unique: w.method == http.MethodGet}
			m := measureSteps(t, v.on, testenv.Size(4, w.requests), 16, func(c *caller, i int) error {
				c.host, c.header = v.host, v.header
				_, err := c.fetch(load.at(i))
				return err
			})
			if m.cpu == 0 {
				t.Skip("the OS does not report CPU time")
			}
			if round > 0 { // the first round warms up
				cpu[v.name] = append(cpu[v.name], m.cpu)
			}
		}
	}
	notes := map[string][]string{}
	for _, c := range w.targets {
		var ratios []float64
		for round, over := range cpu[c.over] {
			ratios = append(ratios, float64(cpu[c.of][round])/float64(over))
		}
		if ratios == nil {
			continue
		}
		ratio := stationtest.Median(ratios)
		notes[c.of] = append(notes[c.of], fmt.Sprintf("%s %s (at most %v)", times(ratio), c.over, c.most))
		if testenv.Soak && ratio > c.most {
			r.missTarget("%s: %s ÷ %s is %.3f, want at most %v", w.what, c.of, c.over, ratio, c.most)
		}
	}
	for _, v := range variants {
		median := brief(stationtest.Median(cpu[v.name]))
		rows += fmt.Sprintf("| %s | %s | %s | %s |\n", w.what, v.name, median, strings.Join(notes[v.name], "; "))
	}
	return rows
}

// apiVariants creates a station's tenant and data, and logs its users in.
func apiVariants(t *testing.T, s *stationtest.Station, invoices string) []variant {
	const tenant = "acme.teams.example"
	s.Fetch(http.MethodPost, "/objects/bare/signup", nil, http.StatusOK)
	logIn := func(name string) string {
		response := stationtest.LogIn(t, strings.Replace(s.PublicURL, "127.0.0.1", tenant, 1), name, "correct horse", "192.0.2.1", "")
		cookie, _, _ := strings.Cut(response.Header.Get("Set-Cookie"), ";")
		return "Cookie: " + cookie + "\r\n"
	}
	on := &subject{url: s.PublicURL, pids: s.PIDs()}
	ada, bob := logIn("ada"), logIn("bob")
	variants := []variant{
		{bareRoute, on, "bare.localhost", "", "/invoices"},
		{loggedIn, on, tenant, ada, "/invoices"},
		{mounted, on, tenant, ada, "/books/main/invoices"},
	}
	for _, v := range variants {
		if _, err := v.fetch(request{http.MethodPost, strings.TrimSuffix(v.path, "invoices") + "seed", invoices}); err != nil {
			t.Fatal(err)
		}
	}
	return append(variants,
		variant{manySessions, on, tenant, bob, "/invoices"},
		variant{mountedMany, on, tenant, bob, "/books/main/invoices"})
}

// appWorkDir returns a working folder with the application's scripts, and a public listener without a rate limit.
func appWorkDir(t *testing.T) string {
	const settings = "transport \"http\" {\n  listen = \"127.0.0.1:0\"\n  serves = \"objects\"\n  rate = 0\n}\n"
	work := workDirFrom(t, "testdata/app/station", "scripts")
	if err := stationtest.WriteNew(filepath.Join(work, "station.hcl"), settings); err != nil {
		t.Fatal(err)
	}
	return work
}

func pocketBaseWorkDir(t *testing.T) string {
	return workDirFrom(t, "testdata/app/pocketbase", "pb_hooks")
}

// workDirFrom returns a new folder with a copy of source in a subfolder.
func workDirFrom(t *testing.T, source, subfolder string) string {
	work := t.TempDir()
	if err := os.CopyFS(filepath.Join(work, subfolder), os.DirFS(source)); err != nil {
		t.Fatal(err)
	}
	return work
}
