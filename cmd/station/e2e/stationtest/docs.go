package stationtest

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/api/docsite"
	"github.com/dbbasic/station/scripts"
	"github.com/dbbasic/station/sdk/testenv"
)

// DeployBlock returns the first code block in the production guides that has the given language and contains the given text.
func DeployBlock(t *testing.T, language, text string) string {
	t.Helper()
	for _, b := range SectionBlocks(t, "Production guides") {
		if b.Language == language && strings.Contains(b.Text, text) {
			return b.Text
		}
	}
	t.Fatalf("the production guides have no %s block that contains %q", language, text)
	return ""
}

// OtherAddress is a second loopback address, from which tests send visitor requests.
const OtherAddress = "127.0.0.2"

// RequireOtherAddress skips the test if the machine does not have OtherAddress.
func RequireOtherAddress(t *testing.T) {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", OtherAddress+":0")
	if err != nil {
		t.Skipf("this machine has no address %s: %v", OtherAddress, err)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
}

// fileName matches the comment that names a code block's file in the scripts folder: a script or an embedded file.
var fileName = regexp.MustCompile(`^(?:--|<!--|/\*|//) scripts/([a-z0-9_/.]+)`)

// WriteBlock saves a code block to the file named in its first line. It ignores a block that names no file.
func WriteBlock(t *testing.T, scripts string, b CodeBlock) {
	t.Helper()
	name := fileName.FindStringSubmatch(b.Text)
	if name == nil {
		return
	}
	file := filepath.Join(scripts, name[1])
	if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(b.Text), 0o600)); err != nil {
		t.Fatal(err)
	}
}

// CompareOutput compares a command's output with a code block, in which "…" matches anything. The output must contain every header of an
// http block.
func CompareOutput(t *testing.T, line, out string, b CodeBlock) {
	t.Helper()
	out = strings.ReplaceAll(out, "\r\n", "\n")
	want := strings.TrimSpace(b.Text)
	if b.Language == "http" {
		head, body, _ := strings.Cut(want, "\n\n")
		gotHead, gotBody, _ := strings.Cut(out, "\n\n")
		got := strings.Split(gotHead, "\n")
		for i, h := range strings.Split(head, "\n") {
			if i == 0 && got[0] != h || !slices.Contains(got, h) {
				t.Errorf("%s\ngot %s\nwant the line %s", line, gotHead, h)
			}
		}
		out, want = gotBody, strings.TrimSpace(body)
	}
	pattern := strings.ReplaceAll(regexp.QuoteMeta(want), "…", ".*")
	if !regexp.MustCompile("(?s)^" + pattern + "$").MatchString(strings.TrimSpace(out)) {
		t.Errorf("%s\ngot %s\nwant (as documented) %s", line, out, want)
	}
}

// ExampleFiles are the files that the documented commands expect in their working directory.
var ExampleFiles = map[string]string{
	"scripts/guestbook.lua": `function POST(request)
  state.set(string.format("entry:%08d", state.incr("total")), request.text)
end`,
	"scripts/orders.lua": `object = { schedules = { { cron = "15 3 * * *", tz = "Europe/Berlin", run = "cleanup" } } }
function POST() schedule.after(3600, "remind", nil, { name = "remind 1042" }) end
function remind() end
function cleanup() end`,
	"scripts/echo.lua":   `function POST(request) return request end`,
	"scripts/notes.lua":  `function GET() return files.list() end`,
	"scripts/shop.lua":   `function GET() return files.list() end`,
	"dist/index.html":    `<!doctype html><title>Shop</title><script type="module" src="/assets/app.js"></script>`,
	"dist/assets/app.js": `document.body.append("Welcome")`,
	"greeter.lua":        `function GET() return "Hello again" end`,
	"plan.txt":           "Buy milk\n",
	"cat.png":            GrayPNG(64, 48),
}

var anyURL = regexp.MustCompile(`http://127\.0\.0\.1:\d+`)

// RunCommands runs shell commands in dir and returns their output. Any "station" command among them connects to s.
func RunCommands(t *testing.T, s *Station, dir, lines string) (string, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), max(2*time.Minute, testenv.Patience)) // in case a command hangs
	defer cancel()
	cmd := exec.CommandContext(ctx, "sh", "-c", anyURL.ReplaceAllString(lines, s.URL))
	cmd.Dir, cmd.WaitDelay = dir, time.Second
	cmd.Env = append(os.Environ(), "STATION_URL="+s.URL, fmt.Sprintf("PATH=%s:%s", filepath.Dir(program(t)), os.Getenv("PATH")))
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// CodeBlock is a fenced code block in a document.
type CodeBlock struct{ Language, Text string }

// Pages returns the pages of the documentation at or under a path, such as "docs/how-to" or "docs/how-to/https.md", in reading
// order. It reads the docs folder, not the copy in the binary.
func Pages(t *testing.T, path string) []*docsite.Page {
	t.Helper()
	site, err := docsite.Load(os.DirFS(filepath.Join(Root, "docs")))
	if err != nil {
		t.Fatal(err)
	}
	var pages []*docsite.Page
	for _, page := range site.Pages {
		if strings.HasPrefix("docs/"+page.File+"/", path+"/") {
			pages = append(pages, page)
		}
	}
	if len(pages) == 0 {
		t.Fatalf("docs/README.md lists no page at or below %s", path)
	}
	return pages
}

// CodeBlocks returns the fenced blocks of Pages(t, path), including the source files that these pages include.
func CodeBlocks(t *testing.T, path string) []CodeBlock {
	t.Helper()
	var blocks []CodeBlock
	for _, page := range Pages(t, path) {
		blocks = append(blocks, ParseCodeBlocks(page.Markdown)...)
	}
	return blocks
}

// SectionBlocks returns the fenced blocks of all pages in a section of the table of contents, such as "Plugin guides".
func SectionBlocks(t *testing.T, section string) []CodeBlock {
	t.Helper()
	var blocks []CodeBlock
	for _, page := range Pages(t, "docs") {
		if page.Section == section {
			blocks = append(blocks, ParseCodeBlocks(page.Markdown)...)
		}
	}
	if len(blocks) == 0 {
		t.Fatalf("the section %q of docs/README.md has no code blocks", section)
	}
	return blocks
}

var fencedBlock = regexp.MustCompile("(?ms)^```(\\w*)\n(.*?)^```$")

// ParseCodeBlocks returns the fenced blocks in a Markdown document.
func ParseCodeBlocks(markdown string) []CodeBlock {
	var blocks []CodeBlock
	for _, m := range fencedBlock.FindAllStringSubmatch(markdown, -1) {
		blocks = append(blocks, CodeBlock{m[1], m[2]})
	}
	return blocks
}

// WorkDir returns a temporary working directory and its scripts folder, which holds a copy of the bundled scripts.
func WorkDir(t *testing.T) (work, folder string) {
	t.Helper()
	work = t.TempDir()
	folder = filepath.Join(work, "scripts")
	if err := os.CopyFS(folder, scripts.Files); err != nil {
		t.Fatal(err)
	}
	return work, folder
}

// LaunchIn runs a station that keeps its scripts and data in the given folder. Each element of env is an additional
// environment variable, as NAME=VALUE.
func LaunchIn(t *testing.T, work string, env ...string) *Station {
	t.Helper()
	cmd := exec.Command(program(t), "serve", "--listen", "127.0.0.1:0")
	cmd.Dir = work
	cmd.Env = append(os.Environ(), env...)
	return Launch(t, cmd)
}

// Shell runs a shell command in dir against the station at url and returns its output. It retries cat commands because the station writes
// the files in the data folder after a delay. "curl -N URL" would never exit, so for that command Shell returns the stream's first event.
// Each element of env is an additional environment variable, as NAME=VALUE.
func Shell(t *testing.T, dir, url, line string, env ...string) (out string) {
	t.Helper()
	if stream, ok := strings.CutPrefix(line, "curl -N "); ok {
		return firstEvent(t, stream)
	}
	file := strings.HasPrefix(line, "cat ")
	testenv.Until(t, line, func() bool {
		cmd := exec.Command("sh", "-c", strings.Replace(line, "curl ", "curl -sS ", 1))
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), env...)
		cmd.Env = append(cmd.Env, "STATION_URL="+url, "PATH="+filepath.Dir(program(t))+":"+os.Getenv("PATH"))
		text, err := cmd.CombinedOutput()
		if err != nil && !file {
			t.Fatalf("%s: %v\n%s", line, err, text)
		}
		out = string(text)
		return err == nil
	})
	return out
}

// firstEvent returns the first server-sent event that curl would receive with the given arguments.
func firstEvent(t *testing.T, args string) string {
	t.Helper()
	url, watches := strings.CutPrefix(args, `-H "Accept: text/event-stream" `)
	request, err := http.NewRequest(http.MethodGet, strings.Trim(url, "'"), nil)
	if err != nil {
		t.Fatal(err)
	}
	if watches {
		request.Header.Set("Accept", "text/event-stream")
	}
	response, err := LoopbackClient().Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close() //nolint:errcheck // read-only
	var event strings.Builder
	for lines := bufio.NewScanner(response.Body); lines.Scan() && lines.Text() != ""; {
		event.WriteString(lines.Text() + "\n")
	}
	return event.String()
}
