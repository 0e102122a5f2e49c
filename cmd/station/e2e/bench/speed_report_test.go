//go:build slow || soak

package bench_test

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// report is the table of a run of TestSpeed.
type report struct {
	rows strings.Builder
}

// rate adds a row of a case whose requests were counted, with the medians of its runs.
func (r *report) rate(t *testing.T, what string, runs []measured) {
	t.Helper()
	var rates []float64
	var p99, cpu []time.Duration
	for _, m := range runs {
		rates, p99, cpu = append(rates, m.rate()), append(p99, m.p99), append(cpu, m.cpu)
	}
	r.row(t, what, stationtest.FormatCount(int(stationtest.Median(rates)))+"/s", brief(stationtest.Median(p99)), brief(stationtest.Median(cpu)))
}

// fact adds a row with another figure.
func (r *report) fact(t *testing.T, what, figure string) {
	t.Helper()
	r.row(t, what, figure, "", "")
}

func (r *report) row(t *testing.T, what, result, p99, cpu string) {
	t.Helper()
	fmt.Fprintf(&r.rows, "| `%s` | %s | %s | %s | %s |\n", strings.Split(t.Name(), "/")[1], what, result, p99, cpu)
}

// end shows the table, and writes it where the flag says if no case failed.
func (r *report) end(t *testing.T) {
	t.Helper()
	text := fmt.Sprintf("%s. Medians of %d runs of %v each, made by %s.\n\n", machineText(), *speedRuns, *speedTime, generatorName(*speedTime)) +
		"| case | what is measured | result | p99 | CPU per request |\n|---|---|---:|---:|---:|\n" + r.rows.String()
	t.Logf("figures:\n%s", text)
	switch {
	case *speedFile == "":
	case t.Failed() || r.rows.Len() == 0:
		t.Fatalf("%s is left as it is, since a case failed or none ran", *speedFile)
	default:
		if err := writeSection(*speedFile, "## Results\n", text); err != nil {
			t.Fatal(err)
		}
	}
}

// writeSection writes the last section of a file, both of which are made if they are missing.
func writeSection(file, head, text string) error {
	was, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	before, _, _ := strings.Cut(string(was), head)
	return os.WriteFile(file, []byte(strings.TrimSpace(before)+"\n\n"+head+text), 0o644)
}

// times gives how many times as much something takes.
func times(ratio float64) string { return fmt.Sprintf("%.2f times", ratio) }

// brief gives three digits or so of a time; empty for 0, which is not known.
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

// machineText says what the figures were measured on.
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

// firstLine gives the first line of a file that begins with a text, empty where
// there is none.
func firstLine(file, begin string) string {
	f, err := os.Open(filepath.Clean(file))
	if err != nil {
		return ""
	}
	defer func() { _ = f.Close() }() // it was only read
	for lines := bufio.NewScanner(f); lines.Scan(); {
		if strings.HasPrefix(lines.Text(), begin) {
			return lines.Text()
		}
	}
	return ""
}
