//go:build slow || external || browser || soak

package agents_test

import (
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// initProject runs "station init" and returns the project folder and the contents of its AGENTS.md.
func initProject(t *testing.T) (dir, text string) {
	t.Helper()
	dir = t.TempDir()
	if out, err := command(t, dir, "init").CombinedOutput(); err != nil {
		t.Fatalf("station init: %v\n%s", err, out)
	}
	file, err := os.ReadFile(filepath.Join(dir, "AGENTS.md"))
	if err != nil {
		t.Fatal(err)
	}
	return dir, string(file)
}

// TestInstructionsWork runs the script and the commands in AGENTS.md.
func TestInstructionsWork(t *testing.T) {
	t.Parallel()
	dir, text := initProject(t)
	if lines := strings.Count(text, "\n"); lines > 80 {
		t.Errorf("AGENTS.md has %d lines, want at most 80", lines)
	}
	commands := ""
	for _, block := range stationtest.ParseCodeBlocks(text) {
		stationtest.WriteBlock(t, filepath.Join(dir, "scripts"), block)
		if block.Language == "sh" {
			commands += block.Text
		}
	}
	for _, inline := range regexp.MustCompile("`(station docs [^`]+)`|also: (station .+)").FindAllStringSubmatch(text, -1) {
		commands += inline[1] + inline[2] + "\n"
	}
	recipes := regexp.MustCompile(`recipe.*also: (.+)`).FindStringSubmatch(text)[1]
	for recipe := range strings.SplitSeq(recipes, ", ") {
		commands += "station docs recipes/" + recipe + "\n"
	}
	s := stationtest.LaunchIn(t, dir)
	out := ""
	for line := range strings.Lines(commands + "station deploy --dry-run\nstation deploy --yes") {
		out += run(t, s, dir, line)
	}
	if r := stationtest.Send(t, stationtest.LoopbackClient(), "GET", s.URL+"/objects/shop", `{"q":{}}`, nil); r.Status != http.StatusOK {
		t.Errorf("searching for a table: %s", r)
	}
	for _, want := range []string{"no problems found", "303 See Other", "order:00000001", "PASS scripts/shop.lua test_order"} {
		if !strings.Contains(out, want) {
			t.Errorf("the output of the commands does not contain %q:\n%s", want, out)
		}
	}
	s.Shutdown()
}

// TestInstructionsAreTrue checks that the limits, names and pitfalls described in AGENTS.md are accurate.
func TestInstructionsAreTrue(t *testing.T) {
	dir, text := initProject(t)
	_, limits, _ := strings.Cut(text, "## Limits")

	// The reference page can serve as the source of truth for the limits because other tests generate it from the station's own constants.
	reference := stationtest.Pages(t, "docs/reference/limits.md")[0].Markdown
	stated := regexp.MustCompile(`([A-Z][a-z ]+): (\d+ \w+)`)
	for _, limit := range stated.FindAllStringSubmatch(limits, -1) {
		if !regexp.MustCompile(`(?m)^\| ` + limit[1] + `([,:][^|]*)? \| ` + limit[2] + ` `).MatchString(reference) {
			t.Errorf("the reference has no limit %q", limit[0])
		}
	}
	numbers := regexp.MustCompile(`\d[\d,]*\d|\d`).FindAllString(stated.ReplaceAllString(limits, ""), -1)
	if len(numbers) != 2 {
		t.Fatalf("the other numbers are %q, want only the default and the maximum page size", numbers)
	}
	script := "local default_rows, max_rows = " + numbers[0] + ", " + strings.ReplaceAll(numbers[1], ",", "") + "\n"

	script += "local login, web, admin = require 'station.login', require 'station.web', require 'station.admin'\nfunction test_names()\n"
	libraries := regexp.MustCompile(`Other libraries: .*`).FindString(text)
	names := regexp.MustCompile("`([a-z]+)`").FindAllStringSubmatch(libraries, -1)
	names = append(names, regexp.MustCompile("`([a-z]+\\.[a-z_]+)").FindAllStringSubmatch(text, -1)...)
	// These names are nil in a test function. traps.lua checks the first four, and TestDocs and TestTour use the others.
	unset := []string{"object.access", "object.before", "call.route", "io.open", "object.instances", "object.host", "object.mounts",
		"call.account"}
	for _, name := range names {
		if !slices.Contains(unset, name[1]) {
			script += "  assert(" + name[1] + ", '" + name[1] + " does not exist')\n"
		}
	}
	traps, err := os.ReadFile("testdata/traps.lua")
	if err != nil {
		t.Fatal(err)
	}
	if err := stationtest.WriteNew(filepath.Join(dir, "scripts/traps.lua"), script+"end\n"+string(traps)); err != nil {
		t.Fatal(err)
	}
	out, err := command(t, dir, "test", "scripts/traps.lua", "--timeout", "1m").CombinedOutput()
	if err != nil || !strings.Contains(string(out), "PASS scripts/traps.lua test_names") {
		t.Errorf("station test: %v\n%s", err, out)
	}
}
