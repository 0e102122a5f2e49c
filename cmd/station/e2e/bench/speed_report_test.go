//go:build slow || soak

package bench_test

import (
	"bufio"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// report collects the results of TestSpeed as Markdown.
type report struct {
	rows     strings.Builder
	sections map[string]string // the tables of cases that have their own section, by heading
	missed   []string
}

// missTarget fails TestSpeed once the results have been published. A slow result is still a valid one.
func (r *report) missTarget(format string, args ...any) {
	r.missed = append(r.missed, fmt.Sprintf(format, args...))
}

// rate adds a row with the median throughput, p99 latency and CPU time of a case's runs.
func (r *report) rate(t *testing.T, what string, runs []measured) {
	t.Helper()
	var rates []float64
	var p99, cpu []time.Duration
	for _, m := range runs {
		rates, p99, cpu = append(rates, m.rate()), append(p99, m.p99), append(cpu, m.cpu)
	}
	rate := stationtest.FormatCount(int(stationtest.Median(rates))) + "/s"
	r.row(t, what, rate, brief(stationtest.Median(p99)), brief(stationtest.Median(cpu)))
}

// addValue adds a row with a single value.
func (r *report) addValue(t *testing.T, what, value string) {
	t.Helper()
	r.row(t, what, value, "", "")
}

func (r *report) row(t *testing.T, what, result, p99, cpu string) {
	t.Helper()
	fmt.Fprintf(&r.rows, "| `%s` | %s | %s | %s | %s |\n", strings.Split(t.Name(), "/")[1], what, result, p99, cpu)
}

// end logs the tables and reports the missed targets. If -speed-file is set and every run was valid, it writes the tables there.
func (r *report) end(t *testing.T) {
	t.Helper()
	if *speedFile != "" && len(r.sections) == 0 && r.rows.Len() == 0 {
		t.Fatalf("%s was not updated, because no case produced a result", *speedFile)
	}
	machine := machineText() // before publishing makes the checkout dirty
	for _, heading := range slices.Sorted(maps.Keys(r.sections)) {
		publish(t, "## "+heading+"\n", r.sections[heading])
	}
	if r.rows.Len() > 0 {
		text := fmt.Sprintf("%s. Medians of %d runs of %v each, with load from %s.\n\n",
			machine, *speedRuns, *speedTime, generatorName(*speedTime))
		text += "| Case | Measurement | Result | Latency (p99) | CPU per request |\n|---|---|---:|---:|---:|\n"
		publish(t, "## Results\n", text+r.rows.String())
	}
	for _, missed := range r.missed {
		t.Errorf("missed a target: %s", missed)
	}
}

func publish(t *testing.T, head, text string) {
	t.Helper()
	t.Logf("%s%s", head, text)
	switch {
	case *speedFile == "":
	case t.Failed():
		t.Errorf("%s was not updated, because a case failed", *speedFile)
	default:
		if err := writeSection(*speedFile, head, text); err != nil {
			t.Fatal(err)
		}
	}
}

// writeSection replaces a section of a Markdown file. It creates the file or the section if necessary.
func writeSection(file, head, text string) error {
	was, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	before, old, _ := strings.Cut(string(was), head)
	if _, after, ok := strings.Cut(old, "\n## "); ok {
		text += "\n## " + after
	}
	return os.WriteFile(file, []byte(strings.TrimSpace(before)+"\n\n"+head+"\n"+text), 0o644)
}

// times formats a ratio.
func times(ratio float64) string { return fmt.Sprintf("%.2f×", ratio) }

// brief formats a duration with about three significant digits. It returns "" for 0, which stands for an unknown duration.
func brief(d time.Duration) string {
	switch {
	case d == 0:
		return ""
	case d < time.Millisecond:
		return fmt.Sprintf("%.0f µs", float64(d)/float64(time.Microsecond))
	case d < time.Second:
		return fmt.Sprintf("%.1f ms", float64(d)/float64(time.Millisecond))
	}
	return fmt.Sprintf("%.1f s", d.Seconds())
}

// machineText describes the date, commit and machine used for the measurements.
func machineText() string {
	model := firstLine("/proc/cpuinfo", "model name")
	_, model, _ = strings.Cut(model, ": ")
	commit, err := exec.Command("git", "-C", stationtest.Root, "describe", "--always", "--dirty").Output()
	if err != nil {
		commit = []byte("unknown")
	}
	return fmt.Sprintf("%s, commit %s, %d CPUs (%s), %s", time.Now().UTC().Format(time.DateOnly), strings.TrimSpace(string(commit)),
		runtime.NumCPU(), model, runtime.Version())
}

// firstLine returns the file's first line with the prefix begin, or "" if there is none.
func firstLine(file, begin string) string {
	f, err := os.Open(filepath.Clean(file))
	if err != nil {
		return ""
	}
	defer func() { _ = f.Close() }() // read-only
	for lines := bufio.NewScanner(f); lines.Scan(); {
		if strings.HasPrefix(lines.Text(), begin) {
			return lines.Text()
		}
	}
	return ""
}
