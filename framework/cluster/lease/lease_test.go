package lease

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/observe/health"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
)

// All tests run on the synctest clock, so sleeping takes no time and durations are exact.

const duration = 5 * time.Second

var errDown = errs.New(errs.Unavailable, "", "The database is down.")

// link is a station's connection to shared storage, on which tests inject faults.
type link struct {
	storage.Leaser

	mu    sync.Mutex
	err   error         // fails every call before it reaches storage
	delay time.Duration // delays each response

	stale uint64 // the leases up to this term are from before a failover
}

func (l *link) set(err error, delay time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.err, l.delay = err, delay
}

func (l *link) call(ctx context.Context, f func() error) error {
	l.mu.Lock()
	err, delay := l.err, l.delay
	l.mu.Unlock()
	if err == nil {
		err = f()
	}
	if delay == 0 {
		return err
	}
	select {
	case <-time.After(delay):
		return err
	case <-ctx.Done():
		return errDown
	}
}

func (l *link) Roster(ctx context.Context) (roster storage.Roster, err error) {
	err = l.call(ctx, func() (err error) {
		roster, err = l.Leaser.Roster(ctx)
		for i := range roster.Leases {
			roster.Leases[i].Stale = roster.Leases[i].Term <= l.stale
		}
		return err
	})
	return roster, err
}

func (l *link) Acquire(ctx context.Context, database string, c storage.Claim) (term uint64, err error) {
	err = l.call(ctx, func() (err error) {
		term, err = l.Leaser.Acquire(ctx, database, c)
		return err
	})
	return term, err
}

func (l *link) Renew(ctx context.Context) error {
	return l.call(ctx, func() error { return l.Leaser.Renew(ctx) })
}

func (l *link) Release(ctx context.Context) error {
	return l.call(ctx, func() error { return l.Leaser.Release(ctx) })
}

type station struct {
	*Candidate
	link *link
}

func newStation(t *testing.T, db *storagetest.Memory, name id.Station, d time.Duration) *station {
	t.Helper()
	store := db.NewShared()
	if err := store.Configure(t.Context(), plugin.Config{Station: name, DataDir: "db"}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = store.Close(context.Background()) })
	return &station{NewCandidate(name, d, t.TempDir(), slog.New(slog.DiscardHandler)), &link{Leaser: store.(storage.Leaser)}}
}

// start waits for the lease in the background.
func (s *station) start(t *testing.T) chan *Term {
	result := make(chan *Term, 1)
	go func() {
		term, err := s.Acquire(t.Context(), s.link)
		if err == nil {
			context.AfterFunc(t.Context(), func() { term.cancel(errReleased) })
			result <- term
		}
	}()
	synctest.Wait()
	return result
}

// inBubble runs a test with two processes that have the same station ID.
func inBubble(t *testing.T, test func(t *testing.T, db *storagetest.Memory, a, b *station)) {
	synctest.Test(t, func(t *testing.T) {
		db := storagetest.NewMemory()
		test(t, db, newStation(t, db, "a", duration), newStation(t, db, "a", duration))
	})
}

func TestDuplicateWaitsWhileLeaseIsRenewed(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *storagetest.Memory, a, b *station) {
		active := <-a.start(t)
		second := b.start(t)
		if b.Status() != (Status{InUse: true}) {
			t.Errorf("the status before any renewal is %+v", b.Status())
		}
		time.Sleep(time.Minute)
		a.link.set(errDown, 0) // an outage that is shorter than the lease
		time.Sleep(duration / 2)
		a.link.set(nil, 0)
		time.Sleep(time.Minute)
		if !active.Valid() || len(second) > 0 {
			t.Errorf("the lease has moved: valid = %v, takeovers = %d", active.Valid(), len(second))
		}
		err := b.Health().Ready()
		if err == nil || !strings.Contains(err.Error(), `has the ID "a"`) || b.Summary().Grade != health.Critical {
			t.Errorf("the second reports %v and %+v, want not ready and a critical problem", err, b.Summary())
		}
	})
}

func TestOtherDatabaseNeedsConfirmation(t *testing.T) {
	for _, used := range []bool{false, true} {
		inBubble(t, func(t *testing.T, _ *storagetest.Memory, a, _ *station) {
			(<-a.start(t)).Release()
			other := storagetest.NewMemory()
			if used {
				<-newStation(t, other, "b", duration).start(t)
			}
			restarted := newStation(t, other, "a", duration)
			restarted.file = a.file
			term := restarted.start(t)
			time.Sleep(time.Minute)
			if len(term) > 0 || !strings.Contains(restarted.Status().String(), a.file) {
				t.Fatalf("the station has %d terms and the status %q", len(term), restarted.Status())
			}
			if err := os.Remove(a.file); err != nil {
				t.Fatal(err)
			}
			<-term
		})
	}
}

// TestFailoverWaitsForEveryHolder checks that no station starts a term on a new server before the others have had time to reject it.
func TestFailoverWaitsForEveryHolder(t *testing.T) {
	for _, returns := range []bool{true, false} {
		inBubble(t, func(t *testing.T, db *storagetest.Memory, a, _ *station) {
			b := newStation(t, db, "b", duration)
			for _, s := range []*station{a, b} {
				term := <-s.start(t)
				term.cancel(errExpired)
				<-term.stopped
				s.link.stale = 2
			}
			began, next := time.Now(), a.start(t)
			time.Sleep(duration / 2)
			if len(next) > 0 || !a.Status().Peers {
				t.Fatalf("the station has %d terms and the status %q", len(next), a.Status())
			}
			if returns {
				<-b.start(t)
			}
			<-next
			if took := time.Since(began); took < duration != returns {
				t.Errorf("the term started after %v; the other station has returned: %v", took, returns)
			}
		})
	}
}

// TestTermsNeverOverlap disconnects the active station at various times and with various response delays.
func TestTermsNeverOverlap(t *testing.T) {
	for delay := time.Duration(0); delay < 1500*time.Millisecond; delay += 450 * time.Millisecond {
		for cut := 3 * time.Second; cut < 6*time.Second; cut += 130 * time.Millisecond {
			inBubble(t, func(t *testing.T, _ *storagetest.Memory, a, b *station) {
				a.link.set(nil, delay)
				active := <-a.start(t)
				second := b.start(t)
				time.Sleep(cut)
				a.link.set(errDown, time.Hour)
				began := time.Now()
				<-second
				if active.Context().Err() == nil {
					t.Errorf("delay %v, cut after %v: two stations are active", delay, cut)
				}
				if took := time.Since(began); took > 6*time.Second {
					t.Errorf("delay %v, cut after %v: the takeover took %v", delay, cut, took)
				}
			})
		}
	}
}

func TestSuccessorWaitsOutTheHoldersDuration(t *testing.T) {
	inBubble(t, func(t *testing.T, db *storagetest.Memory, _, b *station) {
		slow := newStation(t, db, "a", time.Minute) // the same ID does not make it the same holder
		active := <-slow.start(t)
		slow.link.set(errDown, 0)
		<-b.start(t)
		if active.Valid() {
			t.Error("two stations are active")
		}
	})
}

func TestValidDoesNotDependOnTheRenewingGoroutine(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *storagetest.Memory, a, _ *station) {
		frozen := &Term{candidate: a.Candidate}
		frozen.ctx, frozen.cancel = context.WithCancelCause(t.Context())
		frozen.extend(time.Now())
		time.Sleep(duration - time.Nanosecond)
		if !frozen.Valid() {
			t.Error("the term ended early")
		}
		time.Sleep(time.Nanosecond)
		if frozen.Valid() {
			t.Error("the term outlasted its deadline")
		}
		frozen.extend(time.Now())
		if frozen.Valid() {
			t.Error("a term that had ended resumed")
		}
	})
}

func TestReleaseHandsOverToOneSuccessor(t *testing.T) {
	inBubble(t, func(t *testing.T, db *storagetest.Memory, a, b *station) {
		active := <-a.start(t)
		first, second := b.start(t), newStation(t, db, "a", duration).start(t)
		if !active.Release() || active.Valid() {
			t.Fatal("Release failed, or did not end the term")
		}
		time.Sleep(pollInterval)
		synctest.Wait()
		if n := len(first) + len(second); n != 1 {
			t.Errorf("%d stations have taken over, want 1", n)
		}
	})
}

func TestReleaseDoesNotHang(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *storagetest.Memory, a, _ *station) {
		active := <-a.start(t)
		a.link.set(errDown, time.Hour)
		began := time.Now()
		if active.Release() || time.Since(began) > releaseTimeout {
			t.Errorf("Release succeeded without storage, or took too long (%v)", time.Since(began))
		}
	})
}

// TestOwnLeaseIsReacquiredAtOnce checks that a station reacquires its own lease without waiting for it to expire. This is needed after the
// storage plugin restarts, because the new plugin process does not hold the lease.
func TestOwnLeaseIsReacquiredAtOnce(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *storagetest.Memory, a, b *station) {
		active := <-a.start(t)
		time.Sleep(pollInterval / 2)
		second := b.start(t)
		began := time.Now()
		a.link.set(errs.New(errs.Fenced, "", "The plugin has restarted."), 0)
		<-active.Context().Done()
		if active.Release() {
			t.Error("a term that had ended released the lease")
		}
		a.link.set(nil, 0)
		<-a.start(t)
		if took := time.Since(began); took > duration/renewalsPerLease || len(second) > 0 {
			t.Errorf("the station was active again after %v, and there were %d takeovers", took, len(second))
		}
	})
}

func TestOutageIsWaitedOutButWrongSettingsAreNot(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *storagetest.Memory, a, b *station) {
		a.link.set(errDown, 0)
		result := a.start(t)
		time.Sleep(time.Minute)
		if s := a.Summary(); s.Grade != health.Critical || !strings.Contains(s.Reasons[0].Problem, "The database is down.") {
			t.Errorf("the summary during an outage is %+v", s)
		}
		a.link.set(nil, 0)
		active := <-result

		wrong := errs.New(errs.Invalid, "", "The password is wrong.")
		b.link.set(wrong, 0)
		if _, err := b.Acquire(t.Context(), b.link); !errors.Is(err, wrong) {
			t.Errorf("Acquire with a wrong password: got %v, want %v", err, wrong)
		}

		a.link.set(wrong, 0) // the password is being changed on a running station's database
		<-active.Context().Done()
		synctest.Wait()
		if got := a.Status().Problem; got != wrong.Text() {
			t.Errorf("the problem after the term is %q, want %q", got, wrong.Text())
		}
		result = a.start(t)
		time.Sleep(time.Minute)
		a.link.set(nil, 0)
		<-result
	})
}
