package docs_test

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/framework/sources"
	"github.com/dbbasic/station/sdk/errs"
)

// table is one table of a page: its head and its rows, cell by cell.
type table struct {
	head []string
	rows [][]string
}

func tables(t *testing.T, page string) []table {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(stationtest.Root, page))
	if err != nil {
		t.Fatal(err)
	}
	var list []table
	inside := false
	for _, line := range strings.Split(string(text), "\n") {
		if !strings.HasPrefix(line, "|") {
			inside = false
			continue
		}
		cells := strings.Split(strings.Trim(line, "|"), "|")
		for i := range cells {
			cells[i] = strings.TrimSpace(cells[i])
		}
		switch {
		case !inside:
			list = append(list, table{head: cells})
		case cells[0] != "---":
			last := &list[len(list)-1]
			last.rows = append(last.rows, cells)
		}
		inside = true
	}
	return list
}

// quoted gives the texts between backquotes.
func quoted(s string) []string {
	var list []string
	for i, part := range strings.Split(s, "`") {
		if i%2 == 1 {
			list = append(list, part)
		}
	}
	return list
}

// TestReferenceFunctions compares the functions in the tables of LUA.md with
// those that scripts get.
func TestReferenceFunctions(t *testing.T) {
	named := map[string]bool{}
	name := func(s string) {
		if named[s] {
			t.Errorf("%s stands twice in LUA.md", s)
		}
		named[s] = true
	}
	for _, tab := range tables(t, "LUA.md") {
		for _, row := range tab.rows {
			switch tab.head[0] {
			case "function":
				for _, signature := range quoted(row[0]) {
					name(regexp.MustCompile(`^[a-z0-9_.]+`).FindString(signature))
				}
			case "library":
				prefix := strings.Trim(row[0], "`") + "."
				if prefix == "(global)." {
					prefix = ""
				}
				for _, f := range strings.Fields(quoted(row[1])[0]) {
					name(prefix + f)
				}
			}
		}
	}
	for _, s := range regexp.MustCompile(`(?m)^function ([\w.]+)`).FindAllSubmatch(luahost.Stub(), -1) { // which has them all
		f := string(s[1])
		if !named[f] {
			t.Errorf("LUA.md does not name %s", f)
		}
		delete(named, f)
	}
	for _, f := range slices.Sorted(maps.Keys(named)) {
		t.Errorf("LUA.md names %s, which scripts do not get", f)
	}
}

// silent holds the codes of the sources that no HTTP client meets now.
var silent = map[string]string{
	"bad_method": "the API checks methods itself", "bad_request_id": "the API replaces bad ids",
	"bad_wait":  "only lines say how long to wait",
	"bad_limit": "the API checks limits itself", "bad_level": "the API checks levels itself",
	"bad_status":   "the Lua host checks statuses itself",
	"bad_entry_id": "no request has one", "bad_stamp": "no request has one",
	"loop":    "all such errors have codes of their own",
	"invalid": "all such errors have codes of their own", "forbidden": "all such errors have codes of their own",
	"limit": "all limits have codes of their own", "refused": "fail needs a code",
	"bad_media_type": "the Lua host raises its own, and the API checks types itself", "bad_offset": "the API asks for none that is wrong",
	"no_upload":  "it becomes upload_lost",
	"bad_action": "only lines name actions", "bad_piece": "only lines hold pieces", "dropped": "only who speaks lines can drop a file", "bad_id": "only lines have ids",
	"folder_in_use": "a station that cannot start answers nothing",
	"bad_was":       "the kernel gives the stamps of what it replaces",
	"bad_member":    "a station that joins logs it", "bad_token": "a station that joins logs it", "token_required": "a station that joins logs it",
	"station_removed": "a station that joins logs it", "no_stations": "a station that joins tries again", "other_generation": "stations tell each other",
	"old_version": "a station that joins logs it", "station_active": "a station that joins logs it", "unsupported_request": "stations tell each other", "parted": "stations tell each other",
	"hash_mismatch": "stations tell each other", "incarnation_mismatch": "stations tell each other", "object_moved": "stations tell each other",
	"no_such_test":      "nobody names a test",
	"reply_needed":      "a try that ends so has asks instead",
	"headers_too_large": "net/http answers itself", "peer_failed": "there are no other stations",
}

// TestReferenceCodes compares the codes in the tables of both pages with those
// in the sources, and in HTTP.md their statuses.
func TestReferenceCodes(t *testing.T) {
	sources := sourceCodes(t)
	named := map[string]bool{}
	for _, page := range pages {
		for _, tab := range tables(t, page) {
			column := slices.IndexFunc(tab.head, func(h string) bool { return strings.Contains(h, "code") })
			for _, row := range tab.rows {
				if column < 0 {
					break
				}
				status, _ := strconv.Atoi(row[0]) // 0 where the table has none
				for _, code := range quoted(row[column]) {
					if !regexp.MustCompile(`^[a-z_]+$`).MatchString(code) {
						continue // a call such as `error(x)`
					}
					named[code] = true
					if statuses, ok := sources[code]; !ok {
						t.Errorf("%s names the code %s, which no source has", page, code)
					} else if status > 0 && !statuses[status] {
						t.Errorf("%s gives %s the status %d, the sources have %v", page, code, status, slices.Collect(maps.Keys(statuses)))
					}
				}
			}
		}
	}
	for _, code := range slices.Sorted(maps.Keys(sources)) {
		switch why := silent[code]; {
		case named[code] && why != "":
			t.Errorf("the code %s is named, and yet said not to occur: %s", code, why)
		case !named[code] && why == "":
			t.Errorf("no page names the code %s", code)
		}
	}
}

// TestReferenceLimits compares the figures in the tables of LUA.md with those
// that hold.
func TestReferenceLimits(t *testing.T) {
	l, d := luahost.DefaultLimits(), kernel.DefaultLimits()
	want := map[string]string{
		"time_limit": seconds(l.Time), "timeout": seconds(d.Time), "step_limit": stationtest.FormatCount(int(l.Steps)), "memory_limit": size(l.Memory),
		"coroutine_limit": stationtest.FormatCount(l.Coroutines), "response_limit": size(l.Response), "staged_limit": size(d.Staged),
		"key_limit": size(l.Key), "value_limit": size(l.Value), "log_message_limit": size(l.Message), "log_entry_limit": size(l.Entry),
		"request_limit": size(l.Request), "call_depth": stationtest.FormatCount(d.Depth),
		"state_limit": size(d.State), "busy": stationtest.FormatCount(d.Waiting), "source_too_large": size(luahost.MaxSource),
		"the load": seconds(luahost.LoadTime), "station_memory": size(luahost.DefaultBudget),
		"test_limit": stationtest.FormatCount(luahost.MaxTests), "not_run": seconds(sources.TestTime),
	}
	for _, tab := range tables(t, "LUA.md") {
		if len(tab.head) != 3 || tab.head[1] != "limit" {
			continue
		}
		for _, row := range tab.rows {
			for _, code := range quoted(row[2]) {
				if row[0] == "time of its load" {
					code = "the load" // a load and a call share the code
				}
				if figure := want[code]; !strings.HasPrefix(row[1], figure) {
					t.Errorf("LUA.md says of %s %q, it is %s", code, row[1], figure)
				}
				delete(want, code)
			}
		}
	}
	for code := range want {
		t.Errorf("the tables of limits in LUA.md do not name %s", code)
	}
}

// TestReferenceHTTPLimits compares the figures of HTTP.md that are the kernel's;
// framework/api compares its own.
func TestReferenceHTTPLimits(t *testing.T) {
	d := kernel.DefaultLimits()
	want := map[string]string{
		"a call, waiting included": seconds(d.Time), "body of a script's answer": size(luahost.DefaultLimits().Response),
		"calls that wait for one object, with commits that are not durable yet": stationtest.FormatCount(d.Waiting),
		"tests of a script, waiting included":                                   seconds(sources.TestTime), "scripts whose tests run at the same time": stationtest.FormatCount(sources.TestRuns),
		"exports at once": stationtest.FormatCount(sources.MaxExports), "imports at once": stationtest.FormatCount(sources.MaxImports),
	}
	for _, tab := range tables(t, "HTTP.md") {
		for _, row := range tab.rows {
			if figure, ok := want[row[0]]; ok && row[1] != figure {
				t.Errorf("HTTP.md says of %s %q, it is %s", row[0], row[1], figure)
			}
			delete(want, row[0])
		}
	}
	for what := range want {
		t.Errorf("HTTP.md does not name the limit of %s", what)
	}
}

func seconds(d time.Duration) string { return fmt.Sprintf("%g s", d.Seconds()) }

func size(n int) string {
	switch {
	case n%(1<<20) == 0:
		return stationtest.FormatCount(n>>20) + " MiB"
	case n%(1<<10) == 0:
		return stationtest.FormatCount(n>>10) + " KiB"
	}
	return stationtest.FormatCount(n) + " bytes"
}

var (
	codeMade = regexp.MustCompile(`errs\.New\(\s*errs\.(\w+),\s+"(\w+)"(\+where)?`)
	codeSet  = regexp.MustCompile(`Kind:\s+errs\.(\w+),\s+Code:\s+"(\w+)"`)
	kindRow  = regexp.MustCompile(`(?m)^\t(\w+):\s+\{\s*"(\w+)", http\.`)
)

// sourceCodes reads from the sources which codes there are, with their statuses.
func sourceCodes(t *testing.T) map[string]map[int]bool {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(stationtest.Root, "sdk/errs/tables.go"))
	if err != nil {
		t.Fatal(err)
	}
	codes, kinds := map[string]map[int]bool{}, map[string]int{}
	add := func(code string, status int) {
		if codes[code] == nil {
			codes[code] = map[int]bool{}
		}
		codes[code][status] = true
	}
	for _, m := range kindRow.FindAllStringSubmatch(string(text), -1) {
		kinds[m[1]] = statusOf(t, m[2])
		add(m[2], kinds[m[1]])
	}
	for _, folder := range []string{"framework", "plugins", "sdk"} {
		err := filepath.WalkDir(filepath.Join(stationtest.Root, folder), func(path string, d fs.DirEntry, err error) error {
			switch {
			case err != nil:
				return err
			case d.IsDir() && folder == "sdk" && strings.HasSuffix(d.Name(), "test"): // suites and their fakes
				return filepath.SkipDir
			case d.IsDir() || filepath.Ext(path) != ".go" || strings.HasSuffix(path, "_test.go"):
				return nil
			}
			text, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			for _, m := range codeMade.FindAllStringSubmatch(string(text), -1) {
				if m[3] != "" { // "bad_"+where
					add(m[2]+"query", kinds[m[1]])
					add(m[2]+"form", kinds[m[1]])
				} else {
					add(m[2], kinds[m[1]])
				}
			}
			for _, m := range codeSet.FindAllStringSubmatch(string(text), -1) {
				add(m[2], kinds[m[1]])
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	add("cluster_down", kinds["Unavailable"]) // package pluginrpc puts it together for each kind of plugin
	if len(codes) < 50 {
		t.Fatalf("only %d codes were found in the sources", len(codes))
	}
	return codes
}

// statusOf gives the status of the kind with a code.
func statusOf(t *testing.T, code string) int {
	t.Helper()
	for k := errs.Internal; ; k++ {
		if k.String() == code {
			return (&errs.Error{Kind: k}).HTTPStatus()
		}
		if k > 0 && k.String() == errs.Internal.String() {
			t.Fatalf("no kind has the code %s", code)
		}
	}
}

// The reference pages.
var pages = []string{"LUA.md", "HTTP.md"}
