package pluginhost_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"github.com/dbbasic/station/framework/pluginhost"
	"github.com/dbbasic/station/sdk/testenv"
)

// logBuffer collects log output.
type logBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (w *logBuffer) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.text.Write(p)
}

// lines returns the lines that contain a substring.
func (w *logBuffer) lines(with string) []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	var found []string
	for line := range strings.Lines(w.text.String()) {
		if strings.Contains(line, with) {
			found = append(found, line)
		}
	}
	return found
}

// newLoggingHost returns a host and its log output.
func newLoggingHost(t *testing.T) (*pluginhost.Host, *logBuffer) {
	t.Helper()
	w := &logBuffer{}
	h, err := pluginhost.New(slog.New(slog.NewTextHandler(w, nil)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(h.Close)
	return h, w
}

// TestPluginLogs checks that a plugin's structured and raw output both reach the station's log, with the plugin's name and a bounded
// line length.
func TestPluginLogs(t *testing.T) {
	h, log := newLoggingHost(t)
	var s pluginhost.Storage
	supervise(t, h, "logs", s.Use(config))
	for _, want := range []string{
		`level=INFO msg="a line of the log" plugin=fake a=1 b=2 c=0.5 d=4000000 key=value`,
		`level=INFO msg="a line of text" plugin=fake`,
		`level=INFO msg="long long `,
	} {
		testenv.Until(t, want, func() bool { return len(log.lines(want)) > 0 })
	}
	for _, line := range log.lines("") {
		if len(line) > 9<<10 {
			t.Errorf("line of %d bytes was not truncated: %.100s", len(line), line)
		}
		if strings.Contains(line, "not for everybody") || strings.Contains(line, "stdio") {
			t.Errorf("unexpected log line: %s", line)
		}
	}
}

// TestPanicIsLogged checks that a crashed plugin's stack trace is logged in full.
func TestPanicIsLogged(t *testing.T) {
	h, log := newLoggingHost(t)
	var s pluginhost.Storage
	sup := supervise(t, h, "crash", s.Use(config))
	_ = stored(&s, commit("a"))
	testenv.Until(t, "another process serves", func() bool { return sup.Status().Restarts == 1 && s.Up() })
	for _, want := range []string{
		`level=ERROR msg="panic: on purpose" plugin=fake`, `level=ERROR msg="\tin two lines" plugin=fake`,
		`level=ERROR msg="goroutine `, `fakeplugin_test.go:`,
	} {
		testenv.Until(t, want, func() bool { return len(log.lines(want)) > 0 })
	}
	if !strings.Contains(sup.Status().LastProblem, "exit status 2") {
		t.Errorf("status = %+v, want exit status 2", sup.Status())
	}
}

// TestLogRateLimit checks that a plugin that writes continuously cannot flood the station's log.
func TestLogRateLimit(t *testing.T) {
	h, log := newLoggingHost(t)
	var s pluginhost.Storage
	sup := supervise(t, h, "floods the log", s.Use(config))
	testenv.Until(t, "the plugin starts writing", func() bool { return len(log.lines("flood 0")) > 0 })
	sup.Stop() // returns once all of the plugin's output has been read
	n := len(log.lines(`msg="flood`))
	if n < 1000 || n > 5000 {
		t.Errorf("%d of 10000 lines were logged, want 1000 to 5000", n)
	}
	left := 0
	for _, line := range log.lines("lines were dropped") {
		_, count, _ := strings.Cut(line, " lines=")
		var some int
		if _, err := fmt.Sscan(count, &some); err != nil {
			t.Fatalf("%q: %v", line, err)
		}
		left += some
	}
	if n+left < 10_000 {
		t.Errorf("%d lines were logged and %d dropped, want at least 10000 in total", n, left)
	}
}
