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

// DeployBlock gives the block of DEPLOY.md in a language that has a text.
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

// OtherAddress is another address of this machine, from which the tests visit a station.
const OtherAddress = "127.0.0.2"

// RequireOtherAddress skips a test on a machine that lacks the address.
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

// CompareOutput compares what a command gave with a block. In it "…" stands
// for anything; of the headers in an http block each must be there.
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

// ExampleFiles are what the folder has in which the examples run.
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

// RunCommands runs lines of a shell in which "station" is the program, and its station is s.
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

// WorkDir is a folder in which a station finds the bundled scripts, which a
// test may change.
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

// Shell runs a line of a page in a folder and gives what it prints. What
// lies in the data folder may take a moment to be carried there. Commands ask the
// station at url.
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
