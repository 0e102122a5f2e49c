//go:build external

package docs_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// selfContained lists the pages and folders whose examples need nothing but a fresh station. The other pages have dedicated tests.
var selfContained = []string{
	"docs/concepts",
	"docs/how-to/ai-clients.md",
	"docs/how-to/audit.md",
	"docs/how-to/checking.md",
	"docs/how-to/configure.md",
	"docs/how-to/copy-object.md",
	"docs/how-to/customers.md",
	"docs/how-to/debugging.md",
	"docs/how-to/import.md",
	"docs/how-to/libraries.md",
	"docs/how-to/migrations.md",
	"docs/how-to/multi-step.md",
	"docs/how-to/testing.md",
	"docs/how-to/tokens.md",
	"docs/how-to/undo.md",
	"docs/how-to/when-something-is-wrong.md",
	"docs/recipes",
	"docs/reference/http",
	"docs/reference/lua",
}

// TestDocs runs the examples of each self-contained page on its own station.
//
//   - A Lua block whose first line names a file is a module, or an object that a command on the page must call.
//   - Any other Lua block is a snippet. Its lines run in order, and "EXPRESSION --> VALUE" asserts a result.
//   - A sh block runs line by line. A json, http, diff or text block directly after the sh block holds the last command's output.
//   - A block without a language is a diagram.
//   - A txt block holds a recipe's next steps, which TestInitRecipes follows.
func TestDocs(t *testing.T) {
	t.Parallel()
	testenv.Program(t, "curl")
	for _, path := range selfContained {
		for _, page := range stationtest.Pages(t, path) {
			if page.Path == "recipes/built-app" {
				continue // needs npm, so TestTodoApp in the browser package covers it
			}
			if blocks := stationtest.ParseCodeBlocks(page.Markdown); len(blocks) > 0 {
				t.Run(page.Path, func(t *testing.T) { runExamples(t, blocks) })
			}
		}
	}
}

func runExamples(t *testing.T, blocks []stationtest.CodeBlock) {
	t.Parallel()
	work, scripts := stationtest.WorkDir(t)
	_, env := startMailServer(t)
	env = append(env, stationtest.RecipeSecrets()...)
	showsStepLimit := func(b stationtest.CodeBlock) bool { return strings.Contains(b.Text, `"step_limit"`) }
	if slices.ContainsFunc(blocks, showsStepLimit) {
		env = append(env, stationtest.CallTimeVariable+"=")
	}
	if err := os.MkdirAll(filepath.Join(work, "dist", "assets"), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"cat.png", "dist/index.html", "dist/assets/app.js"} { // files that commands upload
		if err := stationtest.WriteNew(filepath.Join(work, name), stationtest.ExampleFiles[name]); err != nil {
			t.Fatal(err)
		}
	}
	commands, settings := "", ""
	var objects []string
	var snippets []int // indexes into blocks
	for i, b := range blocks {
		name, text := "", b.Text
		switch {
		case b.Language == "sh":
			commands += b.Text
			continue
		case b.Language == "hcl":
			settings += b.Text
			continue
		case b.Language != "lua":
			stationtest.WriteBlock(t, scripts, b)
			continue
		case scriptName.MatchString(b.Text):
			name = scriptName.FindStringSubmatch(b.Text)[1]
			if !strings.HasPrefix(name, "lib/") {
				objects = append(objects, name)
			}
		default:
			name, text = snippetObject(i), snippetScript(t, b.Text)
			snippets = append(snippets, i)
		}
		file := filepath.Join(scripts, name+".lua")
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	if err := stationtest.WriteNew(filepath.Join(work, "station.hcl"), settings); err != nil {
		t.Fatal(err)
	}
	for _, name := range objects {
		call := regexp.MustCompile(`(/objects/|station run |station (test|check) scripts/)` + name + `\b|//` + name + `\.localhost` +
			`|\.localhost:8001/` + name + `s/`) // a mount
		if !call.MatchString(commands) {
			t.Errorf("no command calls the object %s", name)
		}
	}
	s := stationtest.LaunchIn(t, work, env...)
	for _, i := range snippets {
		checkSnippet(t, s, i)
	}
	checkCommands(t, s, work, blocks)
	s.Shutdown()
}

func snippetObject(i int) string { return fmt.Sprintf("snippet_%d", i) }

// snippetScript turns a snippet into a script whose GET handler runs the lines and returns the assertions that failed.
func snippetScript(t *testing.T, text string) string {
	t.Helper()
	var b strings.Builder
	b.WriteString(`
local function show(...)
  local parts = {}
  for i = 1, select("#", ...) do
    local v = select(i, ...)
    parts[i] = type(v) == "table" and json.encode(v) or type(v) .. " " .. tostring(v)
  end
  return table.concat(parts, ", ")
end

local failures
local function expect_values(line, run, want)
  local ok, got = pcall(function() return show(run()) end)
  if not ok or got ~= show(want()) then table.insert(failures, line .. "   got " .. got) end
end

local function expect_error(line, run, want)
  local ok, e = pcall(run)
  if ok or not string.find(tostring(e), want, 1, true) then table.insert(failures, line .. "   got " .. tostring(e)) end
end

function GET()
  failures = json.array()
`)
	assertions := 0
	for line := range strings.SplitSeq(strings.TrimSpace(text), "\n") {
		expression, want, isAssertion := strings.Cut(line, " --> ")
		if !isAssertion {
			b.WriteString(line + "\n")
			continue
		}
		assertions++
		if message, ok := strings.CutPrefix(want, "error: "); ok {
			fmt.Fprintf(&b, "expect_error([==[%s]==], function() return %s end, [==[%s]==])\n", line, expression, message)
		} else {
			fmt.Fprintf(&b, "expect_values([==[%s]==], function() return %s end, function() return %s end)\n", line, expression, want)
		}
	}
	if assertions == 0 {
		t.Errorf("a Lua block must name a file or assert a result with -->:\n%s", text)
	}
	b.WriteString("return failures\nend\n")
	return b.String()
}

func checkSnippet(t *testing.T, s *stationtest.Station, i int) {
	t.Helper()
	response := stationtest.Get(t.Context(), stationtest.NewClient(t), s.URL+"/objects/"+snippetObject(i))
	var failures []string
	if err := json.Unmarshal([]byte(response.Body), &failures); response.Status != http.StatusOK || err != nil {
		t.Errorf("the snippet in block %d failed: %d %s", i, response.Status, response.Body)
	}
	for _, line := range failures {
		t.Error(line)
	}
}

// checkCommands runs the commands in order and compares their output.
func checkCommands(t *testing.T, s *stationtest.Station, work string, blocks []stationtest.CodeBlock) {
	t.Helper()
	for i, b := range blocks {
		switch {
		case b.Language == "sh":
			lines := strings.Split(strings.TrimSpace(b.Text), "\n")
			for n, line := range lines {
				out := runCommand(t, s, work, line)
				if n+1 == len(lines) && i+1 < len(blocks) && isOutput(blocks[i+1]) {
					stationtest.CompareOutput(t, line, out, blocks[i+1])
				} else if strings.Contains(out, `"status":"error"`) {
					t.Errorf("%s\nfailed: %s", line, out)
				}
			}
		case isOutput(b):
			if i == 0 || blocks[i-1].Language != "sh" {
				t.Errorf("this output follows no command:\n%s", b.Text)
			}
		case !slices.Contains([]string{"", "lua", "hcl", "html", "css", "js", "txt"}, b.Language):
			t.Errorf("nothing checks blocks in the language %q:\n%s", b.Language, b.Text)
		}
	}
}

func isOutput(b stationtest.CodeBlock) bool {
	return slices.Contains([]string{"json", "http", "diff", "text"}, b.Language)
}

// runCommand runs a documented command against s. It retries a command that ran out of time, as happens on a busy machine.
func runCommand(t *testing.T, s *stationtest.Station, work, line string) string {
	t.Helper()
	line = strings.ReplaceAll(line, ":8001", s.URL[strings.LastIndexByte(s.URL, ':'):])
	out := stationtest.Shell(t, work, s.URL, line, s.Cmd.Env...)
	deadline := time.Now().Add(stationtest.Patience)
	for strings.Contains(out, `"code":"time_limit"`) && time.Now().Before(deadline) {
		out = stationtest.Shell(t, work, s.URL, line, s.Cmd.Env...)
	}
	for seconds := 2; out == "" && strings.Contains(line, "timeout 1 "); seconds *= 2 {
		out = stationtest.Shell(t, work, s.URL, strings.ReplaceAll(line, "timeout 1 ", fmt.Sprintf("timeout %d ", seconds)))
	}
	return out
}
