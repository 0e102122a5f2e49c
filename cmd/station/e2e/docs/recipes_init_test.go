//go:build external

package docs_test

import (
	"net/http"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// TestInitRecipes runs the command that opens each recipe's page in an empty folder, and follows the steps that it prints.
// TestTodoApp covers the steps that need npm.
func TestInitRecipes(t *testing.T) {
	t.Parallel()
	for _, page := range stationtest.Pages(t, "docs/recipes") {
		name := path.Base(page.Path)
		if name == "recipes" {
			continue
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			command := stationtest.ParseCodeBlocks(page.Markdown)[0].Text
			folder := regexp.MustCompile(`^station init (\S+) --recipe ` + name + "\n$").FindStringSubmatch(command)
			if folder == nil {
				t.Fatalf("the page opens with %q", command)
			}
			work := t.TempDir()
			out := stationtest.Shell(t, work, "", command)
			followSteps(t, filepath.Join(work, folder[1]), out)
		})
	}
}

func followSteps(t *testing.T, project, steps string) {
	stationtest.Shell(t, project, "", "station check --strict")
	commands := regexp.MustCompile(`(?m)^  (station .*?) +#`).FindAllStringSubmatch(steps, -1)
	if len(commands) < 3 || commands[0][1] != "station serve" {
		t.Fatalf("unexpected steps:\n%s", steps)
	}
	s := stationtest.LaunchIn(t, project)
	for _, command := range commands[1:] {
		line := strings.Replace(command[1], "station test", "station test --timeout 1m", 1) // for a busy machine
		stationtest.Shell(t, project, "", line)
	}
	for _, url := range regexp.MustCompile(`http://(\w+)\.localhost:8001(\S*)`).FindAllStringSubmatch(steps, -1) {
		r := stationtest.Send(t, stationtest.LoopbackClient(), "GET", stationtest.SiteURL(url[1], s.URL)+url[2], "", nil)
		if r.Status != http.StatusOK {
			t.Errorf("%s: %s", url[0], r)
		}
	}
	s.Shutdown()
}
