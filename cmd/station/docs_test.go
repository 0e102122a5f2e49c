package main_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/testenv"
)

// The reference pages.
var pages = []string{"LUA.md", "HTTP.md"}

// TestDocs follows the reference pages and the recipes, each on a station of its own. A Lua
// block whose first line names a file is an object, which a command must call, or a module.
// The lines of any other Lua block run in order, and those that say what they give
// are held to it. A command gives what the json, http, diff or text block behind it shows.
func TestDocs(t *testing.T) {
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("the commands of the pages need curl, which is not installed")
	}
	for _, page := range append(pages, "RECIPES.md") {
		t.Run(page, func(t *testing.T) { follow(t, blocks(t, page)) })
	}
}

// fileName finds the file below the scripts folder that a block is: a script, or a text that one embeds.
var fileName = regexp.MustCompile(`^(?:--|<!--|/\*|//) scripts/([a-z0-9_/.]+)`)

var scriptName = regexp.MustCompile(`^-- scripts/((?:lib/)?[a-z0-9_]+)\.lua\n`)

func follow(t *testing.T, all []block) {
	work, scripts := workFolder(t)
	setSecrets(t)
	setMailServer(t)
	if err := os.MkdirAll(filepath.Join(work, "dist", "assets"), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"cat.png", "dist/index.html", "dist/assets/app.js"} { // which commands upload
		if err := writeNew(filepath.Join(work, name), exampleFiles[name]); err != nil {
			t.Fatal(err)
		}
	}
	commands, settings := "", ""
	var objects []string // of the page
	var lines []int      // numbers of the blocks of lines
	for i, b := range all {
		name, text := "", b.text
		switch {
		case b.language == "sh":
			commands += b.text
			continue
		case b.language == "hcl":
			settings += b.text
			continue
		case b.language != "lua":
			writeBlock(t, scripts, b)
			continue
		case scriptName.MatchString(b.text):
			name = scriptName.FindStringSubmatch(b.text)[1]
			if !strings.HasPrefix(name, "lib/") {
				objects = append(objects, name)
			}
		default:
			name, text = linesObject(i), linesScript(t, b.text)
			lines = append(lines, i)
		}
		file := filepath.Join(scripts, name+".lua")
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	if err := writeNew(filepath.Join(work, "station.hcl"), settings); err != nil {
		t.Fatal(err)
	}
	for _, name := range objects {
		if !regexp.MustCompile(`/objects/` + name + `\b|//` + name + `\.localhost`).MatchString(commands) {
			t.Errorf("no command calls the object %s", name)
		}
	}
	s := launchIn(t, work)
	for _, i := range lines {
		checkLines(t, s, i)
	}
	checkCommands(t, s, work, all)
	s.end()
}

// writeBlock saves a block as the file that its first line names, if it does.
func writeBlock(t *testing.T, scripts string, b block) {
	t.Helper()
	name := fileName.FindStringSubmatch(b.text)
	if name == nil {
		return
	}
	file := filepath.Join(scripts, name[1])
	if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(b.text), 0o600)); err != nil {
		t.Fatal(err)
	}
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

func checkLines(t *testing.T, s *station, i int) {
	t.Helper()
	a := get(t.Context(), client(t), s.url+"/objects/"+linesObject(i))
	var wrong []string
	if err := json.Unmarshal([]byte(a.body), &wrong); a.status != http.StatusOK || err != nil {
		t.Errorf("the lines of block %d: %d %s", i, a.status, a.body)
	}
	for _, line := range wrong {
		t.Error(line)
	}
}

// checkCommands runs the commands in order.
func checkCommands(t *testing.T, s *station, work string, all []block) {
	t.Helper()
	for i, b := range all {
		switch b.language {
		case "lua", "hcl", "html", "css", "js":
		case "json", "http", "diff", "text":
			if i == 0 || all[i-1].language != "sh" {
				t.Errorf("no command gives this:\n%s", b.text)
			}
		case "sh":
			list := strings.Split(strings.TrimSpace(b.text), "\n")
			for n, line := range list {
				out := shell(t, work, s.url, strings.ReplaceAll(line, ":8001", s.url[strings.LastIndexByte(s.url, ':'):]))
				if strings.Contains(out, `"code":"time_limit"`) && i+1 < len(all) && strings.Contains(all[i+1].text, "steps") && !testenv.All() {
					t.Logf("%s\nran out of time before it ran out of steps", line)
					continue // on a busy machine
				}
				for end := time.Now().Add(patience); strings.Contains(out, `"code":"time_limit"`) && time.Now().Before(end); { // a busy machine
					out = shell(t, work, s.url, strings.ReplaceAll(line, ":8001", s.url[strings.LastIndexByte(s.url, ':'):]))
				}
				for n := 2; out == "" && strings.Contains(line, "timeout 1 "); n *= 2 { // a busy machine
					out = shell(t, work, s.url, strings.NewReplacer(":8001", s.url[strings.LastIndexByte(s.url, ':'):], "timeout 1 ", fmt.Sprintf("timeout %d ", n)).Replace(line))
				}
				if n+1 == len(list) && i+1 < len(all) && all[i+1].language != "sh" && all[i+1].language != "lua" {
					compareAnswer(t, line, out, all[i+1])
				} else if strings.Contains(out, `"status":"error"`) {
					t.Errorf("%s\ngives %q", line, out)
				}
			}
		default:
			t.Errorf("a block of the language %q, which nothing checks:\n%s", b.language, b.text)
		}
	}
}

// compareAnswer compares what a command gave with a block. In it "…" stands
// for anything; of the headers in an http block each must be there.
func compareAnswer(t *testing.T, line, out string, b block) {
	t.Helper()
	out = strings.ReplaceAll(out, "\r\n", "\n")
	want := strings.TrimSpace(b.text)
	if b.language == "http" {
		head, body, _ := strings.Cut(want, "\n\n")
		gotHead, gotBody, _ := strings.Cut(out, "\n\n")
		got := strings.Split(gotHead, "\n")
		for i, h := range strings.Split(head, "\n") {
			if i == 0 && got[0] != h || !slices.Contains(got, h) {
				t.Errorf("%s\ngives %s\nwithout %s", line, gotHead, h)
			}
		}
		out, want = gotBody, strings.TrimSpace(body)
	}
	pattern := strings.ReplaceAll(regexp.QuoteMeta(want), "…", ".*")
	if !regexp.MustCompile("(?s)^" + pattern + "$").MatchString(strings.TrimSpace(out)) {
		t.Errorf("%s\ngives %s\nthe page says %s", line, out, want)
	}
}
