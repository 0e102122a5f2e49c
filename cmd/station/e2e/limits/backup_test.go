//go:build slow || soak

package limits_test

import (
	"archive/tar"
	"bufio"
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// backedUp is a script that increments two counters in each call. If a backup contains only part of a commit, the two counts differ.
const backedUp = `
function POST() state.incr("a") log.info("counted") return { count = state.incr("b") } end
function GET() return { count = state.get("a", 0) == state.get("b", 0) and state.get("a", 0) or -1 } end`

// TestBackupUnderLoad backs up many objects while clients write to some of them, and restores the backup into an empty folder.
func TestBackupUnderLoad(t *testing.T) {
	t.Parallel()
	const clients = 16
	objects, fileSize := testenv.Size(40, 1000), testenv.Size[int64](64<<10, 1<<30/1000+1)
	work, dir := t.TempDir(), t.TempDir()
	scripts := map[string]string{}
	for i := range objects {
		scripts[fmt.Sprintf("o%d.lua", i)] = backedUp
	}
	s := launchWithOnly(t, work, scripts)
	client := stationtest.NewClient(t)
	began := time.Now()
	uploaded := make([][sha256.Size]byte, objects)
	content, random := make([]byte, fileSize), rand.NewChaCha8([32]byte{})
	for i := range objects {
		_, _ = random.Read(content) // never fails
		uploaded[i] = sha256.Sum256(content)
		url := fmt.Sprintf("%s/api/objects/o%d/files/data.bin", s.URL, i)
		if err := sendOK(t, client, http.MethodPut, url, bytes.Clone(content)); err != nil {
			t.Fatal(err)
		}
	}
	t.Logf("the uploads took %v", time.Since(began))

	var counts [clients]atomic.Int64
	var stop atomic.Bool
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop.Store(true)
	busy := func(i int) string { return fmt.Sprintf("o%d", i*objects/clients) }
	for i := range clients {
		s.Fetch(http.MethodPost, "/objects/"+busy(i), nil, http.StatusOK)
		counts[i].Store(1)
		writers.Go(func() {
			for !stop.Load() {
				if err := sendOK(t, client, http.MethodPost, s.URL+"/objects/"+busy(i), nil); err != nil {
					t.Errorf("a request failed during the backup: %v", err)
					return
				}
				counts[i].Add(1)
			}
		})
	}
	var before [clients]int64
	for i := range counts {
		before[i] = counts[i].Load()
	}
	file := filepath.Join(dir, "backup.tar")
	runMeasured(t, s, "backup", "create", "--to", file)
	stop.Store(true)
	writers.Wait()
	s.Shutdown()

	s = launchWithOnly(t, t.TempDir(), nil)
	runMeasured(t, s, "restore", "--from", file)
	var requests int64
	for i := range clients {
		requests += counts[i].Load() - before[i]
		if got := int64(stationtest.Get(t.Context(), client, s.URL+"/objects/"+busy(i)).Count); got < before[i] || got > counts[i].Load() {
			t.Errorf("%s: got the count %d, want %d to %d", busy(i), got, before[i], counts[i].Load())
		}
	}
	t.Logf("%d requests succeeded during the backup", requests)

	// Hash the restored station's backup as it arrives to avoid writing and reading another file.
	began = time.Now()
	original, err := os.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	defer original.Close() //nolint:errcheck // read-only
	want := entryHashes(t, original)
	restored, err := client.Get(s.URL + "/api/backup")
	if err != nil {
		t.Fatal(err)
	}
	defer restored.Body.Close() //nolint:errcheck // read-only
	got := entryHashes(t, restored.Body)
	t.Logf("the comparison took %v", time.Since(began))
	if !maps.Equal(got, want) {
		t.Errorf("the restored station has %d entries that do not match the backup's %d", len(got), len(want))
	}
	for i, sum := range uploaded {
		if got[fmt.Sprintf("objects/o%d/files/%x", i, sum)] != string(sum[:]) {
			t.Errorf("o%d: the restored file differs from the uploaded one", i)
		}
	}
	s.Shutdown()
}

// launchWithOnly starts a station that has only the given scripts.
func launchWithOnly(t *testing.T, work string, scripts map[string]string) *stationtest.Station {
	t.Helper()
	if err := os.Mkdir(filepath.Join(work, "scripts"), 0o700); err != nil {
		t.Fatal(err)
	}
	for name, text := range scripts {
		if err := os.WriteFile(filepath.Join(work, "scripts", name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return stationtest.LaunchIn(t, work)
}

// sendOK sends a request and returns an error if it fails. Unlike Station.Fetch, it reuses the client's connections.
func sendOK(t *testing.T, client *http.Client, method, url string, content []byte) error {
	req, err := http.NewRequestWithContext(t.Context(), method, url, bytes.NewReader(content))
	if err != nil {
		return err
	}
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	body, err := io.ReadAll(resp.Body)
	if resp.StatusCode/100 != 2 {
		err = fmt.Errorf("%d %s", resp.StatusCode, body)
	}
	return errors.Join(err, resp.Body.Close())
}

// runMeasured runs a command against a station and checks how much the memory use of the command and of the station grows in the meantime.
func runMeasured(t *testing.T, s *stationtest.Station, args ...string) {
	t.Helper()
	const maxGrowth = 256 << 20
	path, err := stationtest.Binary()
	if err != nil {
		t.Fatal(err)
	}
	pids := s.PIDs()
	resident := func() (sum int64) {
		for _, pid := range pids {
			sum += stationtest.ResidentBytes(pid)
		}
		return sum
	}
	var out strings.Builder
	cmd := exec.CommandContext(t.Context(), path, append(args, "--url", s.URL)...)
	cmd.Stdout, cmd.Stderr = &out, &out
	base, began := resident(), time.Now()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	pids["command"] = cmd.Process.Pid
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	peak := base
	for running := true; running; {
		select {
		case err = <-ended:
			running = false
		case <-time.After(250 * time.Millisecond):
			peak = max(peak, resident())
		}
	}
	if err != nil {
		t.Fatalf("%v: %v\n%s", args, err, &out)
	}
	t.Logf("%s took %v; memory grew from %d to %d MiB", strings.TrimSpace(out.String()), time.Since(began), base>>20, peak>>20)
	if stationtest.Strict && peak-base > maxGrowth {
		t.Errorf("%v: memory grew by %d MiB, want at most %d", args, (peak-base)>>20, maxGrowth>>20)
	}
}

// entryHashes returns the hashes of the state, versions, files and logs in a backup.
func entryHashes(t *testing.T, backup io.Reader) map[string]string {
	t.Helper()
	hashes := map[string]string{}
	for entries := tar.NewReader(bufio.NewReaderSize(backup, 1<<20)); ; {
		h, err := entries.Next()
		if errors.Is(err, io.EOF) {
			return hashes
		}
		sum := sha256.New()
		if err == nil && (strings.HasSuffix(h.Name, "/state.tsv") || strings.HasSuffix(h.Name, "/end.tsv")) {
			var text []byte
			text, err = io.ReadAll(entries)
			sum.Write(importTraces.ReplaceAll(text, nil))
		} else if err == nil {
			_, err = io.Copy(sum, entries)
		}
		if err != nil {
			t.Fatal(err)
		}
		if strings.HasPrefix(h.Name, "objects/") && !strings.HasSuffix(h.Name, "/object.tsv") { // that entry counts local commits
			hashes[h.Name] = string(sum.Sum(nil))
		}
	}
}
