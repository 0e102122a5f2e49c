package kernel_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/history"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/model/memtable"
	"github.com/dbbasic/station/framework/services/revert"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// records writes, erases and counts the keys from r.first to r.last. Each value has about 1 KB.
const records = `
local function each(r, fn) for n = tonumber(r.first), tonumber(r.last) do fn(("k%05d"):format(n)) end end
function PUT(r) each(r, function(key) state.set(key, { tag = r.tag, note = ("x"):rep(1000) }) end) end
function DELETE(r) each(r, state.erase) assert(r.tag ~= "fail") end
function GET(r) return { count = state.count{ prefix = "k", where = { "tag", "=", r.tag } } } end`

// stateReads counts and intercepts the pages that a fakeStore returns from State.
type stateReads struct {
	pages  atomic.Int64
	during atomic.Pointer[func() error] // runs after a page has been read
}

func (d *fakeStore) State(ctx context.Context, q storage.StateQuery) (storage.StatePage, error) {
	page, err := d.Queued.State(ctx, q)
	d.reads.pages.Add(1)
	if during := d.reads.during.Load(); during != nil && err == nil {
		err = (*during)()
	}
	return page, err
}

func (d *fakeStore) Losses(context.Context) ([]storage.Loss, error) {
	return []storage.Loss{{Object: "shop", State: d.lost.Load()}}, nil
}

// largeStation has the object "shop", which runs records. It must be used in a synctest bubble.
type largeStation struct {
	*station
	t *testing.T
}

// testLarge runs a test on a shop with 1,500 records that were written twice: about 1.5 MB of state and 2 MB of history.
func testLarge(t *testing.T, limits kernel.Limits, test func(*testing.T, largeStation)) {
	synctest.Test(t, func(t *testing.T) {
		s := largeStation{newStation(t, limits, nil), t}
		s.put(t, "shop", records)
		s.must("PUT", 1, 1500, "secret")
		s.must("PUT", 1, 1500, "second")
		test(t, s)
	})
}

func (s largeStation) run(object id.Object, method string, first, last int, tag string) (model.Result, error) {
	query := []model.Field{{Name: "first", Value: fmt.Sprint(first)}, {Name: "last", Value: fmt.Sprint(last)}, {Name: "tag", Value: tag}}
	return s.Invoke(s.t.Context(), model.Call{Object: object, Method: method, RequestID: tag, Query: query})
}

func (s largeStation) must(method string, first, last int, tag string) model.Result {
	s.t.Helper()
	r, err := s.run("shop", method, first, last, tag)
	if err != nil {
		s.t.Fatal(err)
	}
	return r
}

// reload lets the background work finish and evicts the shop, so that its history is only in storage.
func (s largeStation) reload() {
	synctest.Wait()
	s.Cool("shop")
}

func (s largeStation) memory() int {
	synctest.Wait()
	_, all := s.Warm("shop")
	return all
}

// storedRows returns the size of the history's rows in storage, and how many of them contain text.
func (s largeStation) storedRows(text string) (size memtable.Size, matches int) {
	synctest.Wait()
	stored, err := s.disk.Queued.Load(s.t.Context(), "shop")
	if err != nil {
		s.t.Fatal(err)
	}
	state := memtable.NewState(&stored)
	for _, value := range state.Prefixed(keyspace.HistoryRow) {
		if strings.Contains(string(value), text) {
			matches++
		}
	}
	return state.HistoryRows(), matches
}

// checkTotals compares the shop's idea of its history's size with storage, before and after a reload.
func (s largeStation) checkTotals() {
	s.t.Helper()
	for range 2 {
		want, _ := s.storedRows("")
		if got := s.snapshot(s.t, "shop").HistoryRows(); got != want {
			s.t.Errorf("the object counts %+v, but storage has %+v", got, want)
		}
		s.reload()
	}
}

// requests returns the request IDs in the history of record n, newest first.
func requests(state *memtable.State, n int) (ids string) {
	for _, c := range history.Of(state, fmt.Sprintf("k%05d", n)) {
		ids += c.RequestID + " "
	}
	return strings.TrimSpace(ids)
}

func (s largeStation) wantRequests(n int, want string) {
	s.t.Helper()
	for _, key := range []string{fmt.Sprintf("k%05d", n), ""} {
		err := s.ReadHistory(s.t.Context(), "shop", key, func(h *kernel.History) error {
			if got := requests(h.State, n); got != want {
				return fmt.Errorf("the history of record %d is %q, want %q", n, got, want)
			}
			return nil
		})
		if err != nil {
			s.t.Error(err)
		}
	}
}

func (s largeStation) undo(request string) error {
	selection := revert.Selection{Filter: revert.Filter{Requests: []string{request}}, MaxValue: 1 << 20}
	_, _, err := revert.New(s.Dispatcher, revert.MaxBytes).Apply(s.t.Context(), "shop", selection, revert.Author{RequestID: "undo"})
	return err
}

// once runs fn after the next page of the history has been read.
func (s largeStation) once(fn func()) {
	s.disk.reads.during.Store(new(func() error {
		s.disk.reads.during.Store(nil)
		fn()
		return nil
	}))
}

func TestUnusedRowsLeaveMemory(t *testing.T) {
	testLarge(t, kernel.DefaultLimits(), func(t *testing.T, s largeStation) {
		written := s.memory()
		time.Sleep(3 * memtable.Large.Idle)
		packed := s.memory()
		if packed > written/5 || s.snapshot(t, "shop").HistoryIsPartial() {
			t.Errorf("the idle object takes %d bytes, down from %d, and must still have its recent history", packed, written)
		}
		if n := count(t, s.must("GET", 0, 0, "second")); n != 1500 || s.memory() < packed+1500*1000 {
			t.Errorf("a query found %d records, and raised the memory from %d to %d", n, packed, s.memory())
		}
		s.must("PUT", 700, 700, "third")
		time.Sleep(3 * memtable.Large.RecentHistory)
		if idle := s.memory(); idle >= packed || requests(s.snapshot(t, "shop"), 700) != "" {
			t.Errorf("the object takes %d bytes, or still has its history in memory", idle)
		}
		if n := count(t, s.must("GET", 0, 0, "second")); n != 1499 {
			t.Errorf("a query found %d records, want 1499", n)
		}
		s.wantRequests(700, "third second secret")
		s.checkTotals()
	})
}

func TestPackingIsNotAUse(t *testing.T) {
	testLarge(t, kernel.DefaultLimits(), func(t *testing.T, s largeStation) {
		s.put(t, "small", counter)
		s.mustCount(t, "small", "GET")
		time.Sleep(3 * memtable.Large.Idle) // the shop is packed after the last use of "small"
		if got := s.LeastRecentlyUsed(); got != "shop" {
			t.Errorf("the next object to evict is %q, want the shop", got)
		}
	})
}

// TestManyBusyKeysAreThinned checks that thinning works on a large history, which must keep its recent rows in memory.
func TestManyBusyKeysAreThinned(t *testing.T) {
	testLarge(t, kernel.DefaultLimits(), func(t *testing.T, s largeStation) {
		s.reload()
		for round := range 14 {
			s.must("PUT", 1, 200, fmt.Sprint(round))
			time.Sleep(3 * time.Second)
		}
		s.wantRequests(1, "9 8 7 6 5 4 3 2 1 0 second secret")
	})
}

// TestHistoryFollowsCommits changes the history while it is read, both before and after the rows that were read already.
func TestHistoryFollowsCommits(t *testing.T) {
	testLarge(t, kernel.DefaultLimits(), func(t *testing.T, s largeStation) {
		s.reload()
		s.once(func() {
			s.must("PUT", 1, 50, "during")
			s.must("DELETE", 41, 90, "")
		})
		err := s.ReadHistory(t.Context(), "shop", "", func(h *kernel.History) error {
			s.must("PUT", 1, 20, "later")
			reads := s.disk.reads.pages.Load()
			err := s.View(t.Context(), "shop", func(_ context.Context, tx kernel.Tx) error {
				if got := requests(tx.State(), 1); got != "later during second secret" || s.disk.reads.pages.Load() != reads {
					t.Errorf("a later transaction has the history %q, or has read storage again", got)
				}
				return nil
			})
			for n := 1; n <= 100; n++ {
				want := "second secret"
				if n <= 40 {
					want = "during second secret"
				} else if n <= 90 {
					want = ""
				}
				if got := requests(h.State, n); got != want {
					t.Errorf("the history of record %d is %q, want %q", n, got, want)
				}
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		s.checkTotals()
	})
}

// TestUndoDoesNotLockWhileItLoads checks that writes continue while an undo reads the history, and that it sees them.
func TestUndoDoesNotLockWhileItLoads(t *testing.T) {
	testLarge(t, kernel.DefaultLimits(), func(t *testing.T, s largeStation) {
		s.must("PUT", 1, 10, "mistake")
		s.reload()
		s.once(func() { s.must("PUT", 10, 10, "conflict") })
		wantKind(t, s.undo("mistake"), errs.Conflict)

		s.must("PUT", 11, 20, "another")
		s.reload()
		var writes atomic.Int64
		s.disk.reads.during.Store(new(func() error {
			_, err := s.run("shop", "PUT", 100, 100, fmt.Sprint(writes.Add(1)))
			return err
		}))
		if err := s.undo("another"); err != nil {
			t.Fatal(err)
		}
		s.disk.reads.during.Store(nil)
		s.wantRequests(11, "undo another second secret")
		s.checkTotals()
	})
}

// TestDetachedUpdateKeepsHistoryComplete loads the history while a transaction runs on a snapshot that lacks it.
func TestDetachedUpdateKeepsHistoryComplete(t *testing.T) {
	testLarge(t, kernel.DefaultLimits(), func(t *testing.T, s largeStation) {
		s.reload()
		proceed := make(chan struct{})
		go func() {
			err := s.UpdateLarge(t.Context(), "shop", "slow", model.Normal, func(_ context.Context, tx kernel.Tx) error {
				<-proceed
				return errors.Join(tx.Erase("k00001"), tx.Set("k00002", []byte("1")))
			})
			if err != nil {
				t.Error(err)
			}
		}()
		synctest.Wait()
		s.wantRequests(1, "second secret")
		close(proceed)
		synctest.Wait()
		state := s.snapshot(t, "shop")
		got := fmt.Sprint(requests(state, 1), "; ", requests(state, 2), "; ", requests(state, 3))
		if want := "; slow second secret; second secret"; got != want {
			t.Errorf("the object has the histories %q, want %q", got, want)
		}
		s.checkTotals()
	})
}

// TestUndoWaitsWithoutSlot checks that undos that wait for a write lock do not keep others from reading histories.
func TestUndoWaitsWithoutSlot(t *testing.T) {
	testLarge(t, kernel.DefaultLimits(), func(t *testing.T, s largeStation) {
		s.reload()
		err := s.UpdateLarge(t.Context(), "shop", "", model.Normal, func(context.Context, kernel.Tx) error {
			for range 2 {
				go func() { _ = s.undo("second") }() // one of them has a conflict
			}
			synctest.Wait()
			began := time.Now()
			s.wantRequests(1, "second secret")
			if waited := time.Since(began); waited > 0 {
				t.Errorf("reading the history waited %v", waited)
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
		time.Sleep(time.Second)
	})
}

func TestHistoryOfReloadedObject(t *testing.T) {
	testLarge(t, kernel.DefaultLimits(), func(t *testing.T, s largeStation) {
		s.reload()
		s.once(func() {
			if _, err := s.Imported(t.Context(), "shop"); err != nil {
				t.Error(err)
			}
		})
		wantKind(t, s.undo("second"), errs.Unavailable)
	})
}

func TestUndoRefusesDamagedHistory(t *testing.T) {
	testLarge(t, kernel.DefaultLimits(), func(t *testing.T, s largeStation) {
		s.reload()
		s.once(func() { s.disk.lost.Store(true) })
		if err := s.undo("second"); errs.From(err).CodeOf() != "state_lost" {
			t.Errorf("got %v, want the error for lost state", err)
		}
	})
}

func TestEraseRefusesDamagedHistory(t *testing.T) {
	testLarge(t, kernel.DefaultLimits(), func(t *testing.T, s largeStation) {
		s.reload()
		s.once(func() { s.disk.lost.Store(true) })
		if _, err := s.run("shop", "DELETE", 1, 1, ""); errs.From(err).CodeOf() != "state_lost" {
			t.Errorf("got %v, want the error for lost state", err)
		}
	})
}

// TestCallsContinueDuringLargeErasure writes while a call reads the whole history, so that the call is rerun.
func TestCallsContinueDuringLargeErasure(t *testing.T) {
	testLarge(t, kernel.DefaultLimits(), func(t *testing.T, s largeStation) {
		s.reload()
		s.disk.reads.during.Store(new(func() (err error) {
			if s.disk.reads.pages.Load() == 17 {
				_, err = s.run("shop", "PUT", 150, 250, "during")
			}
			return err
		}))
		s.must("DELETE", 1, 200, "")
		s.wantRequests(150, "")
		s.wantRequests(250, "during second secret")
		s.checkTotals()
	})
}

func TestHistoryReadersAreBounded(t *testing.T) {
	testLarge(t, kernel.DefaultLimits(), func(t *testing.T, s largeStation) {
		s.put(t, "small", counter)
		s.reload()
		var reading atomic.Int64
		release := make(chan struct{})
		for range 5 {
			go func() {
				err := s.ReadHistory(t.Context(), "shop", "", func(*kernel.History) error {
					reading.Add(1)
					<-release
					return nil
				})
				if err != nil {
					t.Error(err)
				}
			}()
		}
		synctest.Wait()
		if reading.Load() != 2 {
			t.Errorf("%d large histories are in memory at once, want 2", reading.Load())
		}
		if err := s.ReadHistory(t.Context(), "small", "", func(*kernel.History) error { return nil }); err != nil {
			t.Error(err)
		}
		close(release)
		synctest.Wait()
	})
}

func TestEraseStoredHistory(t *testing.T) {
	for _, keys := range []int{3, 1000} {
		testLarge(t, kernel.DefaultLimits(), func(t *testing.T, s largeStation) {
			s.must("PUT", 2, 2, "third")
			s.reload()
			_, err := s.run("shop", "DELETE", 1, keys, "fail")
			wantKind(t, err, errs.Script)
			s.wantRequests(2, "third second secret")
			s.checkTotals()

			s.must("PUT", 1, 1, "in memory")
			before := s.disk.reads.pages.Load()
			s.must("DELETE", 1, keys, "")
			if reads := s.disk.reads.pages.Load() - before; reads > 25 {
				t.Errorf("erasing %d keys took %d reads", keys, reads)
			}
			if _, left := s.storedRows(`"tag":"secret"`); left != 1500-keys {
				t.Errorf("%d records have their first value in storage, want %d", left, 1500-keys)
			}
			s.wantRequests(1, "")
			s.checkTotals()
		})
	}
}

func TestErasePrefixReadsHistoryOnce(t *testing.T) {
	testLarge(t, kernel.DefaultLimits(), func(t *testing.T, s largeStation) {
		s.reload()
		n, err := revert.New(s.Dispatcher, revert.MaxBytes).Erase(t.Context(), "shop", "", "k", revert.Author{})
		left, _ := s.storedRows("")
		if reads := s.disk.reads.pages.Load(); err != nil || n != 1500 || left.Keys != 0 || reads > 4 {
			t.Errorf("erased %d keys with %d reads and the error %v; %d rows are left", n, reads, err, left.Keys)
		}
		s.checkTotals()
	})
}

func TestEraseFailsIfHistoryIsUnreadable(t *testing.T) {
	testLarge(t, kernel.DefaultLimits(), func(t *testing.T, s largeStation) {
		s.reload()
		s.disk.reads.during.Store(new(func() error { return errs.New(errs.Unavailable, "", "Storage is down.") }))
		_, err := s.run("shop", "DELETE", 1, 1, "")
		wantKind(t, err, errs.Unavailable)
		if n := count(t, s.must("GET", 0, 0, "second")); n != 1500 {
			t.Errorf("%d records are left, want 1500", n)
		}
	})
}

func limitedHistory() kernel.Limits {
	limits := kernel.DefaultLimits()
	limits.History.Size = 4 << 20
	return limits
}

// overflow makes the history exceed 4 MiB by a little, in small transactions.
func (s largeStation) overflow() {
	for first := 1; first <= 2000; first += 100 {
		s.must("PUT", first%1500, first%1500+99, fmt.Sprint("r", first))
	}
}

func (s largeStation) wantTrimmed() {
	s.t.Helper()
	if size, _ := s.storedRows(""); size.Bytes > 4<<20 || size.Bytes < 2<<20 {
		s.t.Errorf("storage has %d bytes of history, want up to 4 MiB", size.Bytes)
	}
}

func TestTrimInMemory(t *testing.T) {
	testLarge(t, limitedHistory(), func(t *testing.T, s largeStation) {
		s.overflow()
		s.wantTrimmed()
		if reads := s.disk.reads.pages.Load(); reads != 0 {
			t.Errorf("the trim read %d pages from storage", reads)
		}
		s.checkTotals()
	})
}

func TestTrimStoredHistory(t *testing.T) {
	testLarge(t, limitedHistory(), func(t *testing.T, s largeStation) {
		s.reload()
		s.once(func() {
			if _, err := s.run("shop", "DELETE", 1496, 1500, ""); err != nil {
				t.Error(err)
			}
		})
		s.overflow()
		s.wantTrimmed()
		s.wantRequests(600, "r501 second")
		if n := s.Tombstones("shop"); n != 0 {
			t.Errorf("the trim left %d tombstones", n)
		}
		if status, _ := s.Status("shop"); status.Usage.HistoryEvicted.IsZero() {
			t.Errorf("the status does not report the eviction: %+v", status.Usage)
		}
		s.checkTotals()
	})
}

func TestCloseFinishesTrim(t *testing.T) {
	testLarge(t, limitedHistory(), func(t *testing.T, s largeStation) {
		s.reload()
		s.once(func() { time.Sleep(time.Second) })
		s.overflow()
		if err := s.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		s.wantTrimmed()
	})
}

func TestFailedTrimIsRetried(t *testing.T) {
	testLarge(t, limitedHistory(), func(t *testing.T, s largeStation) {
		s.reload()
		s.disk.reads.during.Store(new(func() error { return errors.New("unreadable") }))
		s.overflow()
		synctest.Wait()
		s.disk.reads.during.Store(nil)
		info, err := s.Info(t.Context(), "shop")
		due := time.UnixMicro(int64(info.Due))
		if err != nil || time.Until(due) > time.Minute || s.disk.reads.pages.Load() != 1 {
			t.Fatalf("after %d attempts, the next sweep is in %v (%v)", s.disk.reads.pages.Load(), time.Until(due), err)
		}
		time.Sleep(time.Until(due))
		if _, err := s.Sweep(t.Context(), "shop", 10); err != nil {
			t.Fatal(err)
		}
		s.wantTrimmed()
	})
}

func TestStoredHistoryExpires(t *testing.T) {
	testLarge(t, kernel.DefaultLimits(), func(t *testing.T, s largeStation) {
		time.Sleep(24 * time.Hour)
		s.must("PUT", 1, 1, "third")
		s.reload()
		info, _ := s.Info(t.Context(), "shop")
		time.Sleep(time.Until(time.UnixMicro(int64(info.Due))))
		if _, err := s.Sweep(t.Context(), "shop", 10); err != nil {
			t.Fatal(err)
		}
		left, _ := s.storedRows("")
		info, _ = s.Info(t.Context(), "shop")
		if next := time.Until(time.UnixMicro(int64(info.Due))); left.Keys != 1 || next != 24*time.Hour {
			t.Errorf("%d rows are left, and the next sweep is in %v; want 1 row and a day", left.Keys, next)
		}
		s.reload()
		if s.snapshot(t, "shop").HistoryIsPartial() {
			t.Error("a history that has become small stays in storage")
		}
	})
}

// TestWrongTotalsAreCorrected edits the key that holds the size of a stored history.
func TestWrongTotalsAreCorrected(t *testing.T) {
	for _, totals := range []string{`"damaged"`, `[5,99999999999,"ffffffffffffff"]`} {
		testLarge(t, kernel.DefaultLimits(), func(t *testing.T, s largeStation) {
			err := s.Update(t.Context(), "shop", "", model.Normal, func(_ context.Context, tx kernel.Tx) error {
				tx.OmitHistory()
				tx.SetReserved(keyspace.History, []byte(totals))
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
			s.reload()
			s.must("PUT", 1, 1, "third")
			s.checkTotals()
			s.wantRequests(1, "third second secret")
		})
	}
}
