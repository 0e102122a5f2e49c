package schedule

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/backup"
	"github.com/dbbasic/station/framework/observe/health"
)

const mib = 1 << 20

// limit gives the folder a capacity in bytes, beyond the reserve.
func (f *fixture) limit(capacity int64) {
	f.dest.(*localFolder).measure = func(context.Context, string) (health.Disk, error) {
		entries, err := os.ReadDir(f.To)
		free := 10*mib + capacity
		for _, e := range entries {
			info, err := e.Info()
			must(f.t, err)
			free -= info.Size()
		}
		return health.Disk{Free: uint64(free), Total: 100 * mib}, err
	}
}

// plantDaily creates backups of the given size that are 1 to n days old, and returns their names, newest first.
func (f *fixture) plantDaily(n int, size int64) (names []string) {
	for age := range time.Duration(n) {
		name := f.plant(ourSeries, (age+1)*day)
		must(f.t, os.Truncate(filepath.Join(f.To, name), size))
		names = append(names, name)
	}
	return names
}

func TestOldestBackupsMakeRoom(t *testing.T) {
	const short = "warning: Fewer backups remain"
	f := newFixture(t)
	names := f.plantDaily(4, mib)
	foreign := f.plant("ffffffffffff", 9*day)
	f.limit(4*mib + mib/2)
	f.step(t.Context(), time.Now())
	f.wantFiles(1, foreign, names[0], names[1], names[2])
	f.wantProblem(short)

	restart := func(keep time.Duration) {
		f.Keep, f.progress = keep, progress{}
		f.step(t.Context(), time.Now())
	}
	restart(7 * day)
	f.wantProblem(short)
	restart(4 * day)
	f.wantProblem("")

	// The warning does not return when keep is raised later.
	f.limit(50 * mib)
	must(t, f.RequestBackup(false))
	f.step(t.Context(), time.Now())
	restart(30 * day)
	f.wantProblem("")
}

func TestRoomForExactlyKeep(t *testing.T) {
	f := newFixture(t)
	names := f.plantDaily(7, mib)
	f.limit(7*mib + mib/2)
	f.step(t.Context(), time.Now())
	f.wantFiles(1, names[:6]...)
	f.wantProblem("")
}

func TestRoomAfterSuddenGrowth(t *testing.T) {
	f := newFixture(t)
	names := f.plantDaily(4, mib/4)
	f.limit(mib + mib*5/8)
	f.step(t.Context(), time.Now())
	f.wantFiles(1, names[:2]...)
}

func TestNothingIsDeletedInVain(t *testing.T) {
	f := newFixture(t)
	names := f.plantDaily(3, mib/2)
	f.limit(mib + mib/2) // enough only without the last good backup
	f.step(t.Context(), time.Now())
	f.wantFiles(0, names...)
	f.wantProblem("too little free disk space")

	f.limit(2 * mib)
	f.Create = writes(backup.Manifest{}, errors.New("storage is down"))
	f.step(t.Context(), time.Now().Add(time.Hour))
	f.wantFiles(0, names...)
	f.wantProblem("storage is down")
}

func TestLoweredKeepNeedsNoBackup(t *testing.T) {
	f := newFixture(t)
	names := f.plantDaily(7, mib)
	f.Keep, f.Create = 2*day, writes(backup.Manifest{}, errors.New("storage is down"))
	f.step(t.Context(), time.Now())
	f.wantFiles(0, names[:2]...)
}

func TestExpendable(t *testing.T) {
	for backups, want := range map[string]string{
		"0i 1g 2d 3g 4g": "2d 0i 4g 3g",
		"0l 1l 2g 3g":    "3g 1l 0l",
		"0l 1l":          "1l",
		"1g 2g -5g":      "2g",
	} {
		var got []string
		for _, b := range expendable(parseBackups(t, backups, time.Now()), time.Now()) {
			got = append(got, b.ID)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: got %v, want %s", backups, got, want)
		}
	}
}
