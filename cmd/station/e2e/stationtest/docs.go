package stationtest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/scripts"
)

// DeployBlock returns the code block of DEPLOY.md that has the given language and contains text.
func DeployBlock(t *testing.T, language, text string) string {
	t.Helper()
	for _, b := range CodeBlocks(t, "DEPLOY.md") {
		if b.Language == language && strings.Contains(b.Text, text) {
			return b.Text
		}
	}
	t.Fatalf("DEPLOY.md has no %s with %q", language, text)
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

// fileName finds the file below the scripts folder that a block is: a script, or a text that one embeds.
var fileName = regexp.MustCompile(`^(?:--|<!--|/\*|//) scripts/([a-z0-9_/.]+)`)

// WriteBlock saves a block as the file that its first line names, if it does.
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

// ExampleFiles are the files that the documented commands expect in their working directory.
var ExampleFiles = map[string]string{
	"scripts/guestbook.lua": `function POST(request)
  state.set(string.format("entry:%08d", state.incr("total")), request.text)
end`,
	"scripts/orders.lua": `object = { schedules = { { cron = "15 3 * * *", tz = "Europe/Berlin", run = "cleanup" } } }
function POST() schedule.after(3600, "remind", nil, { name = "remind 1042" }) end
function remind() end
function cleanup() end`,
	"scripts/echo.lua":                    `function POST(request) return request end`,
	"scripts/notes.lua":                   `function GET() return files.list() end`,
	"scripts/shop.lua":                    `function GET() return files.list() end`,
	"dist/index.html":                     `<!doctype html><title>Shop</title><script type="module" src="/assets/app.js"></script>`,
	"dist/assets/app.js":                  `document.body.append("Welcome")`,
	"greeter.lua":                         `function GET() return "Hello again" end`,
	"plan.txt":                            "Buy milk\n",
	"cat.png":                             "\x89PNG\r\n\x1a\n",
	"../prototype/data/state/a/state.tsv": "key\tvalue\nn\t1\n",
}

var anyURL = regexp.MustCompile(`http://127\.0\.0\.1:\d+`)

// RunCommands runs shell commands in dir and returns their output. The station command in them talks to s.
func RunCommands(t *testing.T, s *Station, dir, lines string) (string, error) {
	t.Helper()
	path, err := Binary()
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute) // for one that does not end
	defer cancel()
	cmd := exec.CommandContext(ctx, "sh", "-c", anyURL.ReplaceAllString(lines, s.URL))
	cmd.Dir, cmd.WaitDelay = dir, time.Second
	cmd.Env = append(os.Environ(), "STATION_URL="+s.URL, fmt.Sprintf("PATH=%s:%s", filepath.Dir(path), os.Getenv("PATH")))
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// CodeBlock is one fenced block of a document.
type CodeBlock struct{ Language, Text string }

// CodeBlocks returns the fenced blocks of a Markdown file, whose path is relative to Root.
func CodeBlocks(t *testing.T, file string) []CodeBlock {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(Root, file))
	if err != nil {
		t.Fatal(err)
	}
	var list []CodeBlock
	for _, m := range regexp.MustCompile("(?ms)^```(\\w*)\n(.*?)^```$").FindAllStringSubmatch(string(text), -1) {
		list = append(list, CodeBlock{m[1], m[2]})
	}
	return list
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

// LaunchIn runs a station in a folder, with its scripts and data.
func LaunchIn(t *testing.T, work string) *Station {
	t.Helper()
	path, err := Binary()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(path, "serve", "--listen", "127.0.0.1:0")
	cmd.Dir = work
	return Launch(t, cmd)
}

// Shell runs a shell command in dir against the station at url, and returns its output. It retries cat commands, because files in the data
// folder are written with a delay.
func Shell(t *testing.T, dir, url, line string) (out string) {
	t.Helper()
	file := strings.HasPrefix(line, "cat ")
	station, err := Binary()
	if err != nil {
		t.Fatal(err)
	}
	Until(t, line, func() bool {
		cmd := exec.Command("sh", "-c", strings.Replace(line, "curl ", "curl -sS ", 1))
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "STATION_URL="+url, fmt.Sprintf("PATH=%s:%s", filepath.Dir(station), os.Getenv("PATH")))
		text, err := cmd.CombinedOutput()
		if err != nil && !file {
			t.Fatalf("%s: %v\n%s", line, err, text)
		}
		out = string(text)
		return err == nil
	})
	return out
}
