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
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestDocs follows the reference pages and the recipes, each on a station of its own. A Lua
// block whose first line names a file is an object, which a command must call, or a module.
// The lines of any other Lua block run in order, and those that say what they give
// are held to it. A command gives what the json, http, diff or text block behind it shows.
func TestDocs(t *testing.T) {
	testenv.Program(t, "curl")
	for _, page := range append(pages, "RECIPES.md") {
		t.Run(page, func(t *testing.T) { follow(t, stationtest.CodeBlocks(t, page)) })
	}
}

func follow(t *testing.T, all []stationtest.CodeBlock) {
	work, scripts := stationtest.WorkDir(t)
	stationtest.SetSecrets(t)
	setMailServer(t)
	if err := os.MkdirAll(filepath.Join(work, "dist", "assets"), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"cat.png", "dist/index.html", "dist/assets/app.js"} { // which commands upload
		if err := stationtest.WriteNew(filepath.Join(work, name), stationtest.ExampleFiles[name]); err != nil {
			t.Fatal(err)
		}
	}
	commands, settings := "", ""
	var objects []string // of the page
	var lines []int      // numbers of the blocks of lines
	for i, b := range all {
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
			name, text = linesObject(i), linesScript(t, b.Text)
			lines = append(lines, i)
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
		if !regexp.MustCompile(`/objects/` + name + `\b|//` + name + `\.localhost`).MatchString(commands) {
			t.Errorf("no command calls the object %s", name)
		}
	}
	s := stationtest.LaunchIn(t, work)
	for _, i := range lines {
		checkLines(t, s, i)
	}
	checkCommands(t, s, work, all)
	s.Shutdown()
}

func linesObject(i int) string { return fmt.Sprintf("lines_%d", i) }

// linesScript makes an object of lines: GET runs them and answers a list of
// those that gave something else than they say.
func linesScript(t *testing.T, text string) string {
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

local wrong
local function gives(line, got, want)
  local ok, g = pcall(function() return show(got()) end)
  local w = show(want())
  if not ok or g ~= w then table.insert(wrong, line .. "   gives " .. g) end
end

local function raises(line, run, want)
  local ok, e = pcall(run)
  if ok or not string.find(tostring(e), want, 1, true) then table.insert(wrong, line .. "   gives " .. tostring(e)) end
end

function GET()
  wrong = json.array()
`)
	claims := 0
	for _, line := range strings.Split(strings.TrimSpace(text), "\n") {
		got, want, claim := strings.Cut(line, " --> ")
		if !claim {
			b.WriteString(line + "\n")
			continue
		}
		claims++
		if message, ok := strings.CutPrefix(want, "error: "); ok {
			fmt.Fprintf(&b, "raises([==[%s]==], function() return %s end, [==[%s]==])\n", line, got, message)
		} else {
			fmt.Fprintf(&b, "gives([==[%s]==], function() return %s end, function() return %s end)\n", line, got, want)
		}
	}
	if claims == 0 {
		t.Errorf("a Lua block names no file and says of no line what it gives:\n%s", text)
	}
	b.WriteString("return wrong\nend\n")
	return b.String()
}

func checkLines(t *testing.T, s *stationtest.Station, i int) {
	t.Helper()
	a := stationtest.Get(t.Context(), stationtest.NewClient(t), s.URL+"/objects/"+linesObject(i))
	var wrong []string
	if err := json.Unmarshal([]byte(a.Body), &wrong); a.Status != http.StatusOK || err != nil {
		t.Errorf("the lines of block %d: %d %s", i, a.Status, a.Body)
	}
	for _, line := range wrong {
		t.Error(line)
	}
}

// checkCommands runs the commands in order.
func checkCommands(t *testing.T, s *stationtest.Station, work string, all []stationtest.CodeBlock) {
	t.Helper()
	for i, b := range all {
		switch b.Language {
		case "lua", "hcl", "html", "css", "js":
		case "json", "http", "diff", "text":
			if i == 0 || all[i-1].Language != "sh" {
				t.Errorf("no command gives this:\n%s", b.Text)
			}
		case "sh":
			list := strings.Split(strings.TrimSpace(b.Text), "\n")
			for n, line := range list {
				out := stationtest.Shell(t, work, s.URL, strings.ReplaceAll(line, ":8001", s.URL[strings.LastIndexByte(s.URL, ':'):]))
				for end := time.Now().Add(stationtest.Patience); strings.Contains(out, `"code":"time_limit"`) && time.Now().Before(end); { // a busy machine
					out = stationtest.Shell(t, work, s.URL, strings.ReplaceAll(line, ":8001", s.URL[strings.LastIndexByte(s.URL, ':'):]))
				}
				for n := 2; out == "" && strings.Contains(line, "timeout 1 "); n *= 2 { // a busy machine
					out = stationtest.Shell(t, work, s.URL, strings.NewReplacer(":8001", s.URL[strings.LastIndexByte(s.URL, ':'):], "timeout 1 ", fmt.Sprintf("timeout %d ", n)).Replace(line))
				}
				if n+1 == len(list) && i+1 < len(all) && all[i+1].Language != "sh" && all[i+1].Language != "lua" {
					stationtest.CompareOutput(t, line, out, all[i+1])
				} else if strings.Contains(out, `"status":"error"`) {
					t.Errorf("%s\ngives %q", line, out)
				}
			}
		default:
			t.Errorf("a block of the language %q, which nothing checks:\n%s", b.Language, b.Text)
		}
	}
}
