package schedule

import (
	"testing"
	"time"

	"github.com/dbbasic/station/framework/backup"
	"github.com/dbbasic/station/framework/backup/logship"
	"github.com/dbbasic/station/framework/internal/rpc"
	"github.com/dbbasic/station/sdk/id"
)

// withSilentPeer is a cluster whose second station does not respond.
type withSilentPeer struct{ standalone }

func (withSilentPeer) Stations() []id.Station { return []id.Station{"station1", "station2"} }

func TestBackupsHaveEnded(t *testing.T) {
	f := newFixture(t)
	o := f.Options
	o.Settings = Settings{}
	o.RPC = rpc.New(o.Station, nil)
	successor := New(o)
	wantWarning := func(when string, want bool) {
		t.Helper()
		successor.watchEnd(t.Context())
		if got := successor.Notes(); len(got) > 0 != want {
			t.Fatalf("%s: got %v, want a warning: %t", when, got, want)
		}
	}
	wantWarning("before the first backup", false)
	for range 2 { // the next backup ends the acceptance
		must(t, f.backUp(t.Context(), time.Now(), true))
		successor.Cluster = withSilentPeer{}
		wantWarning("while a station is silent", false)
		successor.Cluster = standalone{}
		wantWarning("after a backup", true)
		for _, object := range []id.Object{"shop", tableID} {
			_, err := successor.AcceptEnd(t.Context(), object)
			must(t, err)
			wantWarning("after accepting "+string(object), object != tableID)
		}
	}
}

func TestInterruptedBackupStartsOver(t *testing.T) {
	f := newFixture(t)
	f.Create = writes(backup.Manifest{}, backup.ErrInterrupted)
	f.step(t.Context(), time.Now())
	f.wantProblem("")
	f.Create = writes(backup.Manifest{}, nil)
	f.step(t.Context(), time.Now())
	f.wantFiles(1)
}

// TestLogCoversKeep checks that a backup stays for as long as a moment within Keep depends on its log.
func TestLogCoversKeep(t *testing.T) {
	s, now := Settings{Every: day, Keep: day}, time.Now()
	var backups []Backup
	for i, name := range []string{"newest", "needed", "expired"} {
		age := time.Hour + time.Duration(i)*day
		backups = append(backups, Backup{ID: name, Time: now.Add(-age), State: Good, Log: logship.Span{Stream: "s"}})
	}
	if got := s.expired(backups, now); len(got) != 1 || got[0] != "expired" {
		t.Errorf("%v have expired, want only the oldest", got)
	}
}
