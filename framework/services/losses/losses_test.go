package losses_test

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/services/losses"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

// disk is a store whose own losses a test sets.
type disk struct {
	*storagetest.Queued
	lost chan []storage.Loss // holds the current list
}

func newDisk(t *testing.T) *disk {
	opened := storagetest.NewMemory().Open(t, plugin.Config{Station: "s1", DataDir: "data"})
	d := &disk{&storagetest.Queued{Storage: opened}, make(chan []storage.Loss, 1)}
	d.lost <- nil
	return d
}

func (d *disk) set(lost ...storage.Loss) {
	<-d.lost
	d.lost <- lost
}

func (d *disk) Losses(context.Context) ([]storage.Loss, error) {
	lost := <-d.lost
	d.lost <- lost
	return slices.Clone(lost), nil
}

// commit stores an empty commit of the object "shop".
func commit(t *testing.T, to losses.Wrapped, incarnation, sequence uint64) {
	t.Helper()
	stamp := hlc.Stamp{Time: hlc.Time(sequence), Station: "s1"}
	results := make(chan []error, 1)
	c := storage.Commit{Object: "shop", Incarnation: incarnation, Sequence: sequence, Stamp: stamp}
	to.Begin([]storage.Commit{c}, func(all []error) { results <- all })
	must(t, (<-results)[0])
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// want checks which objects have losses, and whether "shop" loads with lost state.
func want(t *testing.T, l *losses.Ledger, objects ...id.Object) {
	t.Helper()
	shop, err := l.Load(t.Context(), "shop")
	must(t, err)
	all, err := l.Losses(t.Context())
	must(t, err)
	var got []id.Object
	for _, loss := range all {
		got = append(got, loss.Object)
	}
	if !slices.Equal(got, objects) || shop.LostState != slices.Contains(objects, "shop") {
		t.Fatalf("got the losses %q and LostState = %t, want %q", got, shop.LostState, objects)
	}
}

func TestInheritedLossEnds(t *testing.T) {
	for name, end := range map[string]func(*testing.T, *losses.Ledger, *disk){
		"accepted": func(t *testing.T, l *losses.Ledger, _ *disk) {
			if n, err := l.AcceptLosses(t.Context(), "shop"); n != 1 || err != nil {
				t.Errorf("accepted %d losses (%v), want 1", n, err)
			}
		},
		"deleted":                     func(t *testing.T, l *losses.Ledger, _ *disk) { commit(t, l, 2, 3) },
		"deleted just before a crash": func(t *testing.T, _ *losses.Ledger, d *disk) { commit(t, d, 2, 3) },
	} {
		t.Run(name, func(t *testing.T) {
			d, data := newDisk(t), t.TempDir()
			l := losses.Open(d, data)
			commit(t, l, 1, 1)
			must(t, l.Inherit(t.Context(), storage.Loss{Object: "shop", What: "it was copied", State: true}))
			must(t, l.Inherit(t.Context(), storage.Loss{Object: "blog", What: "it was copied"}))
			commit(t, l, 1, 2)
			l = losses.Open(d, data)
			want(t, l, "blog", "shop")
			end(t, l, d)
			want(t, losses.Open(d, data), "blog")
		})
	}
}

func TestFileOfVersion030(t *testing.T) {
	d, data := newDisk(t), t.TempDir()
	const text = `[{"Object": "shop", "Since": "2027-01-02T10:00:00Z", "What": "a line is damaged", "State": true, "Incarnation": 1}]`
	must(t, os.WriteFile(filepath.Join(data, "recovered-losses.json"), []byte(text), 0o600))
	l := losses.Open(d, data)
	want(t, l, "shop")
	must(t, l.Poll(t.Context()))
	l = losses.Open(d, data)
	want(t, l, "shop")
	_, err := l.AcceptLosses(t.Context(), "")
	must(t, err)
	want(t, losses.Open(d, data))
	if left, _ := os.ReadDir(data); len(left) > 0 {
		t.Errorf("%v is left in the data folder", left)
	}
}

func TestUnreadableFileIsALoss(t *testing.T) {
	for _, name := range []string{losses.FileName, "recovered-losses.json"} {
		d, data := newDisk(t), t.TempDir()
		must(t, os.WriteFile(filepath.Join(data, name), []byte("[{"), 0o600))
		must(t, losses.Open(d, data).Poll(t.Context()))
		l := losses.Open(d, data)
		want(t, l, "")
		if all, _ := l.Polled(); !strings.Contains(all[0].What, name) {
			t.Errorf("the loss %q does not name %s", all[0].What, name)
		}
		_, err := l.AcceptLosses(t.Context(), "")
		must(t, err)
		want(t, losses.Open(d, data))
	}
}

func TestAcceptanceMustBeDurable(t *testing.T) {
	l := losses.Open(newDisk(t), filepath.Join(t.TempDir(), "missing"))
	l.Add(losses.Inherited{Loss: storage.Loss{Object: "shop", State: true}})
	if _, err := l.AcceptLosses(t.Context(), ""); err == nil {
		t.Error("the loss was accepted, although the file cannot be written")
	}
	want(t, l, "shop")
}

func TestOnlyPollsNotify(t *testing.T) {
	testenv.Bubble(t, func(t *testing.T) {
		d := newDisk(t)
		l := losses.Open(d, t.TempDir())
		notices := make(chan bool, 100)
		l.OnPoll(func(object id.Object, lostState bool, _ time.Time) {
			if object != "shop" {
				t.Errorf("%q has lost no state", object)
			}
			notices <- lostState
		})
		d.set(storage.Loss{Object: "shop", State: true}, storage.Loss{Object: "blog"}, storage.Loss{State: true})
		if all, _ := l.Losses(t.Context()); len(all) != 3 || len(notices) > 0 {
			t.Fatalf("Losses returned %v and sent %d notices, want three losses and no notice", all, len(notices))
		}

		began := time.Now()
		go l.Run(t.Context())
		if lost := <-notices; !lost || time.Since(began) > 5*time.Second {
			t.Errorf("got %t after %v, want the loss within five seconds", lost, time.Since(began))
		}
		d.set()
		time.Sleep(time.Minute)
		if len(notices) != 1 || <-notices {
			t.Error("the end of the loss was not reported exactly once")
		}
	})
}
