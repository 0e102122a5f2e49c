package schedule

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/backup"
	"github.com/dbbasic/station/framework/observe/health"
	"github.com/dbbasic/station/sdk/id"
)

const (
	day       = 24 * time.Hour
	ourSeries = "0123456789ab"
)

type memoryTable map[string]json.RawMessage

func (m memoryTable) Records() map[string]json.RawMessage { return m }

func (m memoryTable) Update(_ context.Context, change func(map[string]json.RawMessage) (map[string]json.RawMessage, error)) error {
	changed, err := change(m)
	maps.Copy(m, changed)
	return err
}

type standalone struct{}

func (standalone) HasLeader() bool           { return true }
func (standalone) Stations() []id.Station    { return nil }
func (standalone) ActivePeers() []id.Station { return nil }

// fixture is a test scheduler that uses the default settings and backs up to a folder. Its backups are not valid archives and would fail
// verification, so the fixture starts with no verification due.
type fixture struct {
	*Scheduler
	t    *testing.T
	free uint64 // of 100 MiB
}

func newFixture(t *testing.T) *fixture {
	t.Parallel()
	table := memoryTable{}
	f := &fixture{t: t, free: 50 << 20, Scheduler: New(Options{
		Settings: Settings{To: t.TempDir(), Every: day, Keep: 7 * day, MinFree: 5 << 30},
		Replaced: t.TempDir(),
		Station:  "station1",
		Log:      slog.New(slog.DiscardHandler),
		Cluster:  standalone{},
		Table:    table,
		Needed:   func(string) bool { return false },
		IsEmpty:  func(context.Context) bool { return false },
		Create:   writes(backup.Manifest{}, nil),
	})}
	f.dest.(*localFolder).measure = func(context.Context, string) (health.Disk, error) {
		return health.Disk{Free: f.free, Total: 100 << 20}, nil
	}
	must(t, f.store(t.Context(), record{Series: ourSeries, Verified: time.Now()}))
	return f
}

// writes returns a Create function that writes 1 MiB and then returns the given results.
func writes(m backup.Manifest, err error) func(context.Context, io.Writer) (backup.Manifest, error) {
	return func(_ context.Context, w io.Writer) (backup.Manifest, error) {
		if _, err := w.Write(make([]byte, 1<<20)); err != nil {
			return m, err
		}
		m.Size = 1 << 20
		return m, err
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// plant creates a backup file of the given age, and returns its name.
func (f *fixture) plant(series string, age time.Duration) string {
	return f.touch("station-" + time.Now().Add(-age).UTC().Format(timeInName) + "-" + series + ".tar")
}

func (f *fixture) touch(name string) string {
	must(f.t, os.WriteFile(filepath.Join(f.To, name), nil, 0o600))
	return name
}

// wantFiles checks that the folder holds the wanted files plus the given number of other files. It returns those other files.
func (f *fixture) wantFiles(others int, want ...string) (rest []string) {
	f.t.Helper()
	entries, err := os.ReadDir(f.To)
	must(f.t, err)
	for _, e := range entries {
		if !slices.Contains(want, e.Name()) {
			rest = append(rest, e.Name())
		}
	}
	if len(rest) != others || len(entries) != others+len(want) {
		f.t.Fatalf("the folder holds %v, want %v and %d more", entries, want, others)
	}
	return rest
}

// wantProblem checks the reported health problem. An empty string means that no problem is expected.
func (f *fixture) wantProblem(want string) {
	f.t.Helper()
	got := ""
	for _, r := range f.Reasons(f.t.Context()) {
		got = fmt.Sprintf("%s: %s", r.Grade, r.Text())
	}
	if !strings.Contains(got, want) || want == "" && got != "" {
		f.t.Fatalf("got the problem %q, want %q", got, want)
	}
}

func TestInconsistentBackupCounts(t *testing.T) {
	f := newFixture(t)
	f.Keep = day
	f.plant(ourSeries, 2*day)
	f.Create = writes(backup.Manifest{Inconsistent: true}, nil)
	must(t, f.backUp(t.Context(), time.Now(), false))
	name := f.wantFiles(1)[0] // the older backup has expired
	_, backups, err := f.refresh(t.Context())
	must(t, err)
	if latest := Latest(backups, time.Now()); latest == nil || latest.ID != name || !latest.Inconsistent {
		t.Errorf("got the latest backup %+v, want %s, marked as inconsistent", latest, name)
	}
}

func TestKeepsSevenDailyBackups(t *testing.T) {
	f := newFixture(t)
	kept := []string{f.touch("notes.txt"), f.touch("station-old.tar"), f.plant("ffffffffffff", 100*day)}
	for age := 1; age <= 9; age++ {
		if name := f.plant(ourSeries, time.Duration(age)*day); age < 7 {
			kept = append(kept, name)
		}
	}
	f.touch(".station-20260101T000000Z-" + ourSeries + ".partial.123.tmp")
	f.step(t.Context(), time.Now())
	info, err := os.Stat(filepath.Join(f.To, f.wantFiles(1, kept...)[0]))
	must(t, err)
	if info.Mode() != 0o600 || info.Size() != 1<<20 {
		t.Errorf("the backup has mode %v and %d bytes", info.Mode(), info.Size())
	}
	f.wantProblem("")
}

// parseBackups returns a backup for each word, which is an age in days and a letter for the state.
func parseBackups(t *testing.T, words string, now time.Time) (backups []Backup) {
	for word := range strings.FieldsSeq(words) {
		var age time.Duration
		var letter rune
		_, err := fmt.Sscanf(word, "%d%c", &age, &letter)
		must(t, err)
		state := map[rune]State{'g': Good, 'i': Incomplete, 'd': Damaged, 'l': Degraded, 'u': Incomplete}[letter]
		backups = append(backups, Backup{ID: word, Time: now.Add(-age * day), State: state})
		if letter == 'u' {
			backups[len(backups)-1].Log.Stream = "stream"
		}
	}
	return backups
}

func TestRetention(t *testing.T) {
	now := time.Now()
	for name, c := range map[string]struct {
		backups string // newest first
		want    string
	}{
		"after an outage":           {"0g 30g 31g 32g", "32g"},
		"manual backups":            {"0g 0g 0g 0g 1g 2g 3g", "3g"},
		"restarts after an outage":  {"0g 0g 0g 0g 30g 31g 32g", "32g"},
		"an unfinished restore":     {"0i 0u 1u 2g 3u", "3u"},
		"the only good one is kept": {"0i 1i 2d 50d 60g", "1i 50d"},
		"after a loss":              {"0l 1l 2l 3l 4g 5g", "3l 5g"},
		"the loss was accepted":     {"0g 1l 2l 3l 4g", "3l 4g"},
		"a good one is newer":       {"0g 1i", "1i"},
	} {
		backups := parseBackups(t, c.backups, now)
		if got := strings.Join(Settings{Every: day, Keep: 3 * day}.expired(backups, now), " "); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestScheduleContinuesFromTheDestination(t *testing.T) {
	f := newFixture(t)
	kept := []string{f.plant(ourSeries, 23*time.Hour), f.plant(ourSeries, -365*day)} // the second was made with a wrong clock
	f.step(t.Context(), time.Now())
	f.wantFiles(0, kept...)
	f.step(t.Context(), time.Now().Add(time.Hour))
	f.wantFiles(1, kept...)
}

func TestEmptyStationMakesNoBackup(t *testing.T) {
	f := newFixture(t)
	f.IsEmpty = func(context.Context) bool { return true }
	f.step(t.Context(), time.Now())
	f.wantFiles(0)
	f.wantProblem("")
	f.IsEmpty = func(context.Context) bool { return false }
	f.step(t.Context(), time.Now())
	f.wantFiles(1)
}

func TestFailedBackupIsRetried(t *testing.T) {
	f := newFixture(t)
	old := f.plant(ourSeries, 30*day)
	f.Create = writes(backup.Manifest{}, errors.New("storage is down"))
	start := time.Now()
	f.step(t.Context(), start)
	f.wantFiles(0, old)
	f.wantProblem("critical: The backup to " + f.To + " failed: storage is down. The last good backup is 720 hours old.")

	f.Create = writes(backup.Manifest{}, nil)
	f.step(t.Context(), start)
	f.wantFiles(0, old)
	f.step(t.Context(), time.Now().Add(time.Minute))
	f.wantFiles(1, old)
	f.wantProblem("")
}

func TestIncompleteBackupIsNotGood(t *testing.T) {
	f := newFixture(t)
	old := f.plant(ourSeries, 30*day)
	f.Create = writes(backup.Manifest{Failed: []backup.Failure{{Name: "shop"}}}, nil)
	for range 2 {
		f.step(t.Context(), time.Now().Add(time.Hour))
	}
	if name := f.wantFiles(1, old)[0]; !strings.HasSuffix(name, "-incomplete.tar") {
		t.Errorf("the incomplete backup is named %s", name)
	}
	f.wantProblem("could not read shop. The last good backup is 720 hours old.")
}

func TestDegradedBackupKeepsTheSchedule(t *testing.T) {
	f := newFixture(t)
	old := f.plant(ourSeries, 30*day)
	f.Create = writes(backup.Manifest{Failed: []backup.Failure{{Name: "shop", Lost: true}}}, nil)
	f.step(t.Context(), time.Now())
	first := f.wantFiles(1, old)[0]
	f.step(t.Context(), time.Now().Add(2*time.Hour))
	f.wantFiles(0, old, first)
	f.wantProblem("")
	if status := f.localStatus(); status.Last.ID != old || status.BackupError == "" {
		t.Errorf("the backup counts as good: %+v", status)
	}
}

func TestBackupLeavesSpaceFree(t *testing.T) {
	f := newFixture(t)
	f.free = 10<<20 + 1000
	f.step(t.Context(), time.Now())
	f.wantFiles(0)
	f.wantProblem("too little free disk space") // the reserve is a tenth of the disk

	f.dest.(*localFolder).minFree = 1 << 20
	f.step(t.Context(), time.Now().Add(day))
	f.wantFiles(1)
}

func TestOverdueBackup(t *testing.T) {
	f := newFixture(t)
	f.plant(ourSeries, 3*day)
	f.Create = func(context.Context, io.Writer) (backup.Manifest, error) {
		f.wantProblem("warning: A backup is overdue.")
		f.started = f.started.Add(-catchUpTime)
		f.wantProblem("critical: A backup is overdue. The last good backup is 72 hours old.")
		return backup.Manifest{}, nil
	}
	f.step(t.Context(), time.Now())
	f.wantFiles(2)
	f.wantProblem("")
}

func TestCloneIsForeign(t *testing.T) {
	f := newFixture(t)
	options := f.Options
	options.Table = maps.Clone(f.Table.(memoryTable))
	clone := &fixture{t: t, Scheduler: New(options)}
	f.step(t.Context(), time.Now())
	clone.step(t.Context(), time.Now().Add(2*day))
	clone.wantProblem("critical: Backups are paused")
	f.wantFiles(1)
	f.wantProblem("")
}

type fullTable struct{ backup.Table }

func (fullTable) Update(context.Context, func(map[string]json.RawMessage) (map[string]json.RawMessage, error)) error {
	return errors.New("the disk is full")
}

func TestBackupWithFullStorage(t *testing.T) {
	f := newFixture(t)
	f.Table = fullTable{f.Table}
	f.step(t.Context(), time.Now())
	f.wantFiles(1)
	f.wantProblem("")
}

func TestForeignBackups(t *testing.T) {
	t.Parallel()
	start := func(t *testing.T) (f *fixture, names []string) {
		f = newFixture(t)
		for age := range time.Duration(7) {
			names = append(names, f.plant("ffffffffffff", (10+age)*day))
		}
		must(t, f.RequestBackup(false))
		f.step(t.Context(), time.Now())
		f.wantFiles(0, names...)
		f.wantProblem("critical: Backups are paused")
		return f, names
	}
	t.Run("force", func(t *testing.T) {
		f, names := start(t)
		must(t, f.RequestBackup(true))
		f.step(t.Context(), time.Now())
		f.wantFiles(1, names...)
		f.wantProblem("")
	})
	t.Run("restore", func(t *testing.T) {
		f, names := start(t)
		for _, all := range []bool{false, true} {
			f.wantProblem("paused")
			must(t, f.Restore(t.Context(), names[0], func(io.Reader) (bool, error) { return all, nil }))
		}
		f.verify.retryAt = time.Now().Add(day)
		f.step(t.Context(), time.Now())
		f.wantFiles(1, names[:6]...)
		f.wantProblem("")
	})
}

// TestRestoreDuringBackup checks that a restore does not wait for a running backup, and that its source does not expire.
func TestRestoreDuringBackup(t *testing.T) {
	f := newFixture(t)
	f.Keep = day
	running, unfinished := f.plant(ourSeries, 2*day), f.plant(ourSeries, 3*day)
	f.plant(ourSeries, 4*day)
	f.Needed = func(id string) bool { return id == unfinished }
	uploading, restoring, saved := make(chan struct{}), make(chan struct{}), make(chan struct{})
	f.Create = func(context.Context, io.Writer) (backup.Manifest, error) {
		close(uploading)
		<-restoring
		return backup.Manifest{}, nil
	}
	go func() {
		defer close(saved)
		f.step(t.Context(), time.Now())
	}()
	<-uploading
	must(t, f.Restore(t.Context(), running, func(io.Reader) (bool, error) {
		close(restoring)
		<-saved
		return true, nil
	}))
	f.wantFiles(1, running, unfinished)
}

func TestDamagedBackupIsReportedAndReplaced(t *testing.T) {
	f := newFixture(t)
	name := f.plant(ourSeries, time.Hour)
	must(t, f.store(t.Context(), record{Series: ourSeries, Verified: time.Now().Add(-day)}))
	f.step(t.Context(), time.Now())
	f.wantProblem("critical: The backups in " + f.To + " failed verification: found damage in " + name + ". There is no good backup.")
	f.step(t.Context(), time.Now())
	f.wantFiles(1, name)

	f.progress = progress{} // a restart
	f.step(t.Context(), time.Now())
	f.wantProblem("failed verification")
}

func TestFindsNoRepository(t *testing.T) {
	for message, want := range map[string]bool{
		"Fatal: unable to open config file: Stat: The specified key does not exist.":                             true,
		"Stat(<config/>) returned error, retrying after 1s: Stat: The specified bucket does not exist":           true,
		"Fatal: unable to open config file: Stat: The Access Key Id you provided does not exist in our records.": false,
		"Fatal: unable to open config file: Stat: dial tcp: lookup s3.example.com: no such host":                 false,
		"Fatal: open /etc/restic-password: no such file or directory":                                            false,
		"Fatal: wrong password or no key found":                                                                  false,
	} {
		p := new(restic).command(t.Context(), "snapshots")
		p.stderr.text = []byte(message)
		if got := p.foundNoRepository(); got != want {
			t.Errorf("%s: got %v", message, got)
		}
	}
}

// fakeRestic puts a shell script named restic on the PATH.
func fakeRestic(t *testing.T, script string) {
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "restic"), []byte("#!/bin/sh\n"+script), 0o700))
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	t.Setenv("RESTIC_PASSWORD", "swordfish")
}

func TestResticGetsOnlyItsSecretsAndLeaksNone(t *testing.T) {
	fakeRestic(t, `echo "[$MAIL_KEY] [$RESTIC_PASSWORD] [$AWS_SECRET_ACCESS_KEY] [$RESTIC_REPOSITORY] [p@ss]" >&2; exit 1`)
	t.Setenv("MAIL_KEY", "for-scripts")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "opensesame")
	_, err := New(Options{Settings: Settings{To: "rest:https://ann:p%40ss@example.com/"}, Table: memoryTable{}}).List(t.Context())
	const repository = "rest:https://ann:(hidden)@example.com/"
	want := "Cannot read the backups in " + repository + ": restic snapshots failed (exit status 1): " +
		"[] [(hidden)] [(hidden)] [" + repository + "] [(hidden)]."
	if err == nil || describe(err) != want {
		t.Errorf("got %v, want %s", err, want)
	}
}

func TestResticHasADeadline(t *testing.T) {
	fakeRestic(t, "exec sleep 3600")
	ctx, cancel := withDeadline(t.Context(), 100*time.Millisecond)
	defer cancel()
	if _, err := new(restic).list(ctx); err == nil {
		t.Error("got no error")
	}
}

func TestBackupFromTheFutureIsNotTheNewest(t *testing.T) {
	t.Parallel()
	t.Run("foreign", func(t *testing.T) {
		f := newFixture(t)
		future := f.plant("ffffffffffff", -365*day)
		f.step(t.Context(), time.Now())
		f.wantProblem("paused")
		for _, force := range []bool{true, false} {
			must(t, f.RequestBackup(force))
			f.step(t.Context(), time.Now())
		}
		f.wantFiles(2, future)
		f.wantProblem("")
	})
	t.Run("verified", func(t *testing.T) {
		f := newFixture(t)
		f.plant(ourSeries, -365*day)
		name := f.plant(ourSeries, time.Hour)
		must(t, f.store(t.Context(), record{Series: ourSeries}))
		f.step(t.Context(), time.Now())
		f.wantProblem("found damage in " + name)
	})
}

// TestResticChangesAreConfirmed checks that a failure to tag or forget a snapshot is detected even though restic exits with status 0. Such
// failures occur, for example, if the repository is append-only.
func TestResticChangesAreConfirmed(t *testing.T) {
	fakeRestic(t, `case $1 in
		snapshots) echo '[{"short_id": "1234abcd"}]';;
		backup) cat >/dev/null; echo '{"snapshot_id": "1234abcd"}';;
		tag|forget) echo 403 Forbidden >&2;;
	esac`)
	r := new(restic)
	for command, err := range map[string]error{
		"tag":    r.save(t.Context(), ourSeries, func(io.Writer) (backup.Manifest, error) { return backup.Manifest{}, nil }),
		"forget": r.remove(t.Context(), nil),
	} {
		if want := "restic " + command + " could not change the repository: 403 Forbidden."; err == nil || describe(err) != want {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}
