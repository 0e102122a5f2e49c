package schedule

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/backup/logship"
)

func TestEveryStartBacksUpTheSecrets(t *testing.T) {
	f := newFixture(t)
	recent := f.plant(ourSeries, time.Hour)
	f.HasSecrets = true
	f.step(t.Context(), time.Now())
	f.step(t.Context(), time.Now())
	f.wantFiles(1, recent)
}

func TestTakeOverAdoptsOnlyEarlierBackups(t *testing.T) {
	f := newFixture(t)
	f.plant("ffffffffffff", time.Hour)
	f.TookOver = time.Now().Add(-2 * time.Hour)
	if err := f.backUp(t.Context(), time.Now(), false); !errors.Is(err, errForeign) {
		t.Fatalf("got %v, want a pause for a backup from after the takeover", err)
	}
	f.TookOver = time.Now()
	must(t, f.backUp(t.Context(), time.Now(), false))
	f.plant("eeeeeeeeeeee", time.Minute)
	if err := f.backUp(t.Context(), time.Now(), false); !errors.Is(err, errForeign) {
		t.Fatalf("got %v, want the takeover to work only once", err)
	}
}

func TestNothingIsPrunedAfterUnlocking(t *testing.T) {
	f := newFixture(t)
	f.Keep = day
	recent, old := f.plant(ourSeries, time.Hour), f.plant(ourSeries, 9*day)
	must(t, f.store(t.Context(), record{Series: ourSeries, Unlocked: time.Now()}))
	must(t, f.backUp(t.Context(), time.Now().Add(20*time.Minute), false))
	f.wantFiles(0, recent, old)
	must(t, f.backUp(t.Context(), time.Now().Add(31*time.Minute), false))
	f.wantFiles(0, recent)
}

func TestNumbersOutrankClocks(t *testing.T) {
	backups := parseBackups(t, "0g 1g 2g 3g", time.Now())
	backups[0].Number, backups[2].Number = 1, 2
	var got []string
	for _, b := range new(record).annotate(backups) {
		got = append(got, b.ID)
	}
	if want := []string{"2g", "1g", "0g", "3g"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestRangesNeedTheirPieces(t *testing.T) {
	at := func(second int) time.Time { return time.Unix(int64(second), 0) }
	from := func(stream string, n int) Backup {
		return Backup{Number: n, Log: logship.Span{Stream: stream, First: n, Last: n, Time: at(n)}}
	}
	between := func(first, next int) logship.Extent { return logship.Extent{First: first, Next: next, Until: at(next)} }
	got := ranges([]Backup{from("new", 70), from("new", 60), from("new", 50), from("cut", 30), from("gone", 20), from("old", 10), {}},
		map[string]logship.Extent{"new": between(55, 80), "cut": between(0, 30), "old": between(0, 15)})
	if want := []Range{{at(10), at(15), "old"}, {at(60), at(80), "new"}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// TestAdviceAfterMoveToCluster checks that health does not suggest "station recover" for a cluster's backup, which that command refuses.
func TestAdviceAfterMoveToCluster(t *testing.T) {
	var standalone, cluster Backup
	standalone.Number, standalone.Time, standalone.Log.Stream = 1, time.Unix(1, 0), "old"
	cluster.Number, cluster.Time = 2, time.Unix(2, 0)
	for want, found := range map[string][]Backup{"station recover": {standalone}, "station restore": {standalone, cluster}} {
		p := progress{found: found, recoverable: []Range{{Stream: "old"}}, backup: attempts{err: errForeign}}
		if advice := new(Scheduler).backupReason(&p).Advice; !strings.Contains(advice, want) {
			t.Errorf("got the advice %q, want %q", advice, want)
		}
	}
}
