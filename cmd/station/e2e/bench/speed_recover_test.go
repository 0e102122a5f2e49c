//go:build (slow && external) || soak

package bench_test

import (
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/sdk/testenv"
)

const (
	bucketLatency = 50 * time.Millisecond
	backlogLimit  = 64 << 20 // the station drops a larger backlog
)

// The targets of continuous backup.
const (
	maxLoss          = 2 * time.Second
	maxInsertWithLog = 1.15             // CPU time, relative to no log
	maxBacklogMemory = 4 * backlogLimit // leaves room for the piece being uploaded, and for garbage
)

// syncIntervals holds the settings that the case compares: no log, and the default.
var syncIntervals = [2]string{"off", "1s"}

// notesScript stores numbered strings and counts its writes.
const notesScript = `object.instances = { max = 100000 }
function POST(note)
  state.set("note:" .. note.n, { text = note.text })
  return { count = state.incr("count") }
end
function GET(request)
  local texts = {}
  for n = tonumber(request.first), tonumber(request.last) do table.insert(texts, state.get("note:" .. n).text) end
  return table.concat(texts), 200, "text/plain"
end`

func init() {
	recoverCase = func(t *testing.T, r *report) {
		b := &recoverBench{report: r}
		beside := &recoverBench{report: r}
		var counting sync.WaitGroup // these two parts mostly wait, so they overlap
		counting.Go(func() { t.Run("requests", beside.requests) })
		t.Run("kills", b.kills)
		counting.Wait()
		b.rows += beside.rows
		t.Run("inserts", b.inserts)
		t.Run("hang", b.hang)
		t.Run("log", b.fromLog)
		t.Run("backup", b.fromBackup)
		r.sections["Results for continuous backup"] = machineText() + ".\n\n| Measurement | Result | Target |\n|---|---:|---:|\n" + b.rows
	}
}

// recoverBench collects the table of the "recover" case.
type recoverBench struct {
	report *report
	rows   string
}

func (b *recoverBench) add(what, result string) {
	b.rows += fmt.Sprintf("| %s | %s | |\n", what, result)
}

func (b *recoverBench) addWithTarget(what, result, most string, met bool) {
	b.rows += fmt.Sprintf("| %s | %s | at most %s |\n", what, result, most)
	if testenv.Soak && !met {
		b.report.missTarget("%s: %s, want at most %s", what, result, most)
	}
}

// backedUp is a station with a bucket of its own.
type backedUp struct {
	*stationtest.Station
	bucket   *stationtest.S3
	interval string
}

// startBackedUp starts a station with notesScript and further scripts, and waits until its first backup has been verified.
func startBackedUp(t *testing.T, interval string, scripts ...string) *backedUp {
	s := &backedUp{bucket: stationtest.StartS3(t, stationtest.S3Options{}), interval: interval}
	s.launch(t, stationtest.WorkDirWith(t, append(scripts, "notes", notesScript)...))
	testenv.Until(t, "the first backup is verified", func() bool {
		status := s.status()
		return !status.VerifiedAt.IsZero() && status.Running == ""
	})
	s.bucket.Inject(stationtest.S3Faults{Latency: bucketLatency})
	s.bucket.ResetRequests()
	return s
}

func (s *backedUp) launch(t *testing.T, work string) {
	program, err := stationtest.Binary()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(program, "serve", "--listen", "127.0.0.1:0")
	cmd.Dir = work
	cmd.Env = slices.Concat(os.Environ(), s.bucket.Env, []string{"STATION_BACKUP_SYNC_INTERVAL=" + s.interval})
	s.Station = stationtest.Launch(t, cmd)
}

func (s *backedUp) status() (status apitypes.BackupStatus) {
	s.GetJSON("/api/backups/status", &status)
	return status
}

// replace kills the station and starts a recovered one in a new folder. It returns how long "station recover" took.
func (s *backedUp) replace() time.Duration {
	s.Kill()
	work, began := s.T.TempDir(), time.Now()
	s.bucket.TakeOver(s.T, work)
	took := time.Since(began)
	s.launch(s.T, work)
	return took
}

// requireNoBackup fails the case if a backup has run since the first one.
func (s *backedUp) requireNoBackup() {
	if len(s.bucket.Requests(stationtest.PackUploads)) > 0 {
		s.T.Fatal("invalid run: the station made another backup")
	}
}

// noteText returns a string that depends only on its arguments, and barely compresses.
func noteText(n, size int) string {
	random := rand.NewPCG(1, uint64(n))
	data := make([]byte, size*3/4)
	for i := range data {
		data[i] = byte(random.Uint64())
	}
	return base64.RawURLEncoding.EncodeToString(data)
}

const noteSize = 256

func putNote(c *caller, instance, n int, text string) error {
	_, err := c.fetch(request{http.MethodPost, fmt.Sprint("/objects/notes:", instance), fmt.Sprintf(`{"n":%d,"text":"%s"}`, n, text)})
	return err
}

// checkNotes returns an error unless the notes from first to last hold their noteText.
func checkNotes(c *caller, instance, first, last int) error {
	var want strings.Builder
	for n := first; n <= last; n++ {
		want.WriteString(noteText(n, noteSize))
	}
	body, err := c.fetch(request{http.MethodGet, fmt.Sprintf("/objects/notes:%d?first=%d&last=%d", instance, first, last), ""})
	if err == nil && string(body) != want.String() {
		return fmt.Errorf("the notes %d to %d of instance %d have changed: %.300s", first, last, instance, body)
	}
	return err
}

// writeFor increments the counter up to 200 times per second for the duration d, and returns the time of each response.
func (s *backedUp) writeFor(d time.Duration) (acknowledged []time.Time) {
	c := caller{addr: strings.TrimPrefix(s.URL, "http://")}
	defer c.close()
	for began := time.Now(); time.Since(began) < d; {
		if _, err := c.fetch(request{http.MethodGet, stationtest.CounterPath, ""}); err != nil {
			s.T.Fatalf("invalid run: %v", err)
		}
		acknowledged = append(acknowledged, time.Now())
		time.Sleep(5 * time.Millisecond)
	}
	return acknowledged
}

// kills measures the age of the oldest acknowledged write that a recovery lacks.
func (b *recoverBench) kills(t *testing.T) {
	s := startBackedUp(t, "1s")
	random := testenv.Rand(t)
	losses := make([]time.Duration, testenv.Size(1, 10))
	for i := range losses {
		s.AwaitRecoverable(t, time.Now())
		before := s.StoredCount()
		acknowledged := s.writeFor(maxLoss*5/4 + time.Duration(random.Int64N(int64(time.Second)))) // long enough to miss the target
		killed := time.Now()
		s.replace()
		kept := s.StoredCount() - before
		if kept < 0 || kept > len(acknowledged) {
			t.Fatalf("invalid run: after %d writes and a recovery, the count has changed by %d", len(acknowledged), kept)
		}
		if kept < len(acknowledged) {
			losses[i] = killed.Sub(acknowledged[kept])
		}
		t.Logf("lost %d of %d writes, or %v", len(acknowledged)-kept, len(acknowledged), losses[i])
	}
	seconds := func(d time.Duration) string { return fmt.Sprintf("%.2f s", d.Seconds()) }
	worst := slices.Max(losses)
	b.add(fmt.Sprintf("Median loss in %d kills", len(losses)), seconds(stationtest.Median(losses)))
	b.addWithTarget("Largest loss", seconds(worst), seconds(maxLoss), worst <= maxLoss)
}

// inserts compares the CPU time of the site's "insert-64" with and without the log. Each run fills a new instance. A run's last upload
// comes after its last response, so a run counts all CPU time since the same station's previous run.
func (b *recoverBench) inserts(t *testing.T) {
	site, err := os.ReadFile("testdata/site/station/site.lua")
	if err != nil {
		t.Fatal(err)
	}
	ticket, n := newSiteData(t).ticket, testenv.Size(200, 4000)
	var stations [2]*backedUp
	var used [2]time.Duration
	run := func(i int) measured {
		on := subjectOf(stations[i].Station)
		m := measureSteps(t, on, n, 64, func(c *caller, _ int) error {
			_, err := c.fetch(request{http.MethodPost, "/objects/site:a/tickets", ticket})
			return err
		})
		stations[i].Fetch(http.MethodDelete, "/api/objects/site:a", nil, http.StatusOK)
		total := stationtest.CPUTime(on.pids)
		m.cpu = (total - used[i]) / time.Duration(n)
		used[i] = total
		t.Logf("sync_interval %s: %.0f/s, %s CPU per request", syncIntervals[i], m.rate(), brief(m.cpu))
		return m
	}
	for i, interval := range syncIntervals {
		stations[i] = startBackedUp(t, interval, "site", "object.instances = { max = 1 }\n"+string(site))
		run(i) // warm-up
	}
	ratio := cpuRatio(t, testenv.Size(1, 20), run)
	stations[1].AwaitRecoverable(t, time.Now())
	for _, s := range stations {
		s.requireNoBackup()
	}
	const what = "CPU time of inserting 1 kB over 64 connections, relative to no log"
	b.addWithTarget(what, times(ratio), times(maxInsertWithLog), ratio <= maxInsertWithLog)
}

// hang overflows the backlog while the bucket does not respond. It overwrites keys, so that the state stays small.
func (b *recoverBench) hang(t *testing.T) {
	const size = 64 << 10
	n := testenv.Size(2, 6) * backlogLimit / size
	var peaks [2]int64
	for i, interval := range syncIntervals {
		s := startBackedUp(t, interval)
		s.bucket.Inject(stationtest.S3Faults{Hang: stationtest.AllRequests})
		on := subjectOf(s.Station)
		m := measureSteps(t, on, n, 4, func(c *caller, i int) error { return putNote(c, 0, i%16, noteText(i, size)) })
		peaks[i] = peakRSS(on.pids)
		what := fmt.Sprintf("Write %s while the bucket hangs, %s the log", mebibytes(int64(n*size)), []string{"without", "with"}[i])
		b.add(what, fmt.Sprintf("%s (p99: %s)", brief(m.took), brief(m.p99)))
		b.add("Peak memory in that run", mebibytes(peaks[i]))
		if interval != "off" {
			s.bucket.Heal()
			s.AwaitRecoverable(t, time.Now())
			s.replace()
		}
		if got := s.CountOf("/objects/notes:0"); got != n {
			t.Fatalf("invalid run: %d of %d writes remain", got, n)
		}
		s.Kill()
	}
	added := peaks[1] - peaks[0]
	b.addWithTarget("Peak memory that the log adds", mebibytes(added), mebibytes(maxBacklogMemory), added <= maxBacklogMemory)
}

// peakRSS returns the sum of the processes' peak resident sizes in bytes, or 0 if the OS does not report them.
func peakRSS(pids map[string]int) (sum int64) {
	for _, pid := range pids {
		var kib int64
		_, _ = fmt.Sscanf(firstLine(fmt.Sprintf("/proc/%d/status", pid), "VmHWM:"), "VmHWM: %d kB", &kib) // stays 0 if missing
		sum += kib << 10
	}
	return sum
}

// requests counts the requests to the bucket. The period includes a writing station's check for other stations' backups, once a minute.
func (b *recoverBench) requests(t *testing.T) {
	idle, busy := startBackedUp(t, "1s"), startBackedUp(t, "1s")
	busy.writeFor(testenv.Size(0, 75*time.Second)) // the first check after a start also runs restic, even on the idle station
	idle.bucket.ResetRequests()
	busy.bucket.ResetRequests()
	period := testenv.Size(time.Second, 65*time.Second)
	busy.writeFor(period)
	rate := func(s *backedUp) string {
		return fmt.Sprintf("%.2f/s", float64(len(s.bucket.Requests(stationtest.AllRequests)))/period.Seconds())
	}
	b.add("Requests to the bucket under constant writes", rate(busy))
	b.add("Requests to the bucket while idle", rate(idle))
}

// fromLog measures the recovery of an object whose records were inserted one by one after the only backup.
func (b *recoverBench) fromLog(t *testing.T) {
	const page = 500
	s, n := startBackedUp(t, "1s"), testenv.Size(page, 100_000)
	measureSteps(t, subjectOf(s.Station), n, 64, func(c *caller, i int) error { return putNote(c, 0, i, noteText(i, noteSize)) })
	s.AwaitRecoverable(t, time.Now())
	s.requireNoBackup()
	took := s.replace()
	measureSteps(t, subjectOf(s.Station), n/page, 1, func(c *caller, i int) error { return checkNotes(c, 0, i*page, (i+1)*page-1) })
	b.add("Recover "+stationtest.FormatCount(n)+" records from the log, each a separate commit", brief(took))
}

// fromBackup measures the recovery of instances that were created before the last backup.
func (b *recoverBench) fromBackup(t *testing.T) {
	s, n := startBackedUp(t, "1s"), testenv.Size(50, 10_000)
	measureSteps(t, subjectOf(s.Station), n, 16, func(c *caller, i int) error { return putNote(c, i, i, noteText(i, noteSize)) })
	if out, err := stationtest.RunCommands(t, s.Station, t.TempDir(), "station backup create"); err != nil {
		t.Fatalf("station backup create: %v\n%s", err, out)
	}
	s.AwaitRecoverable(t, time.Now())
	took := s.replace()
	measureSteps(t, subjectOf(s.Station), n, 16, func(c *caller, i int) error { return checkNotes(c, i, i, i) })
	b.add("Recover "+stationtest.FormatCount(n)+" instances from a backup", brief(took))
}
