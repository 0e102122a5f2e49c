package replication_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/dbbasic/station/framework/cluster/replication"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/history"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/model/memtable"
	"github.com/dbbasic/station/framework/services/revert"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

const (
	orders      = 40      // overwriting all of them adds about 0.6 MiB to the history
	historySize = 2 << 20 // has room for three such transactions
)

func orderValue(status string) string { return `"` + status + strings.Repeat(" ", 16_000) + `"` }

// setOrders overwrites all orders of the shop in one transaction, whose request ID is the status.
func (s *station) setOrders(status string) {
	s.net.t.Helper()
	write := func(_ context.Context, tx kernel.Tx) error {
		for i := range orders {
			if err := tx.Set(fmt.Sprint("order:", i), []byte(orderValue(status))); err != nil {
				return err
			}
		}
		return nil
	}
	must(s.net.t, s.Update(s.net.t.Context(), "shop", status, model.Normal, write))
}

// awaitShop gives the shop's new home its script, and waits until it is open.
func (s *station) awaitShop() {
	s.net.t.Helper()
	s.Serve("shop", kernel.Source{Version: 1, Program: noScript{}})
	testenv.Eventually(s.net.t, string(s.name)+" opens the shop", func() error { return s.AwaitOpen(s.net.t.Context(), "shop") })
}

func (s *station) storedShop() *memtable.State {
	s.net.t.Helper()
	stored, err := s.disk.Load(context.Background(), "shop")
	must(s.net.t, err)
	return new(memtable.NewState(&stored))
}

func (s *station) reverter() *revert.Reverter { return revert.New(s.Dispatcher, revert.MaxBytes) }

// wantTrimmedShop checks that all replicas become equal, and have the given status and a large history within the limit.
func (n *network) wantTrimmedShop(status string) {
	n.t.Helper()
	synctest.Wait() // for the home's trims
	n.equal("shop")
	for _, s := range n.stations {
		state := s.storedShop()
		if _, size := state.HistorySize(); size > historySize || !state.HistoryIsLarge() {
			n.t.Errorf("%s stores %d bytes of history, want a large history of at most %d", s.name, size, historySize)
		}
		for i := range orders {
			if item, _ := state.Get(fmt.Sprint("order:", i)); string(item.Value) != orderValue(status) {
				n.t.Fatalf("order %d on %s is %.20s, want %s", i, s.name, item.Value, status)
			}
		}
		if conflicts := s.ownConflicts(); len(conflicts) > 0 {
			n.t.Errorf("%s has conflicts: %+v", s.name, conflicts)
		}
	}
}

// TestJoinDuringTrims checks that a joining station does not keep the rows that the home trims between the parts of the copy,
// and that it can take over the history.
func TestJoinDuringTrims(t *testing.T) { testenv.Bubble(t, testJoinDuringTrims) }

func testJoinDuringTrims(t *testing.T) {
	n := newNetwork(t)
	n.historySize = historySize
	var failedOver atomic.Bool
	n.disk.OnCommit = func(_ context.Context, commits []storage.Commit) error {
		for _, c := range commits {
			for _, change := range c.State {
				isTrim := change.Deleted && keyspace.IsHistoryRow(change.Key)
				if isTrim && change.Stamp.Station != "s1" && !failedOver.Load() {
					t.Errorf("the replica %s has trimmed %q", change.Stamp.Station, change.Key)
				}
			}
		}
		return nil
	}
	home := n.join("s1")
	n.join("s2")
	n.create("s1", "shop")
	home.awaitShop()
	for i := range 5 {
		home.setOrders(fmt.Sprint("early", i))
	}
	for i := range 7 { // parts are in stamp order, so the first one has the history and is not the last
		n.set("shop", fmt.Sprint("padding:", i), `"`+strings.Repeat("x", 1<<20)+`"`)
	}

	// Each part is outdated by a trim before the new station receives it.
	const heldParts = 3
	var parts atomic.Int32
	sent, proceed := make(chan struct{}), make(chan struct{})
	n.lose(func(from id.Station, path string) bool {
		if from == "s3" && path == replication.PartPath && parts.Add(1) <= heldParts {
			sent <- struct{}{}
			<-proceed
		}
		return false
	})
	late := n.join("s3")
	for i := range heldParts {
		<-sent
		before := history.HorizonOf(home.storedShop()).Since
		home.setOrders(fmt.Sprint("paid", i))
		home.setOrders(fmt.Sprint("sent", i))
		synctest.Wait()
		if history.HorizonOf(home.storedShop()).Since == before {
			t.Errorf("the home did not trim during part %d", i)
		}
		proceed <- struct{}{}
	}
	testenv.Until(t, "the station is ready", func() bool { return late.SyncProgress().Done })
	n.wantTrimmedShop("sent2")

	failedOver.Store(true)
	home.cutOff(true)
	n.move("s3", "shop")
	late.awaitShop()
	undo := revert.Selection{Filter: revert.Filter{Requests: []string{"sent2"}}, MaxValue: 1 << 20}
	_, _, err := late.reverter().Apply(t.Context(), "shop", undo, revert.Author{RequestID: "undo"})
	must(t, err)
	home.cutOff(false)
	n.wantTrimmedShop("paid2") // the undo has exceeded the limit, too
}

// TestErasureReachesReturningReplica checks that a replica learns of an erasure although the home has restarted since.
func TestErasureReachesReturningReplica(t *testing.T) {
	testenv.Bubble(t, testErasureReachesReturningReplica)
}

func testErasureReachesReturningReplica(t *testing.T) {
	n := newNetwork(t)
	n.historySize = historySize
	home, away := n.join("s1"), n.join("s2")
	n.join("s3")
	n.create("s1", "shop")
	home.awaitShop()
	for i := range 4 {
		home.setOrders(fmt.Sprint("early", i))
	}
	for i := range 3 {
		home.update("shop", func(tx kernel.Tx) error { return tx.Set("card", fmt.Appendf(nil, `"secret%d"`, i)) })
	}
	if got := strings.Count(n.equal("shop"), "secret"); got != 3 {
		t.Fatalf("the replicas store %d values of the key, want 3", got)
	}

	away.cutOff(true)
	home = n.restart(home) // the rows to erase are now compressed
	home.awaitShop()
	_, err := home.reverter().Erase(t.Context(), "shop", "card", "", revert.Author{})
	must(t, err)
	home.setOrders("late") // a trim must not drop the erasure's tombstones
	synctest.Wait()
	n.restart(home).awaitShop()
	away.cutOff(false)

	n.wantTrimmedShop("late")
	for _, s := range n.stations {
		if strings.Contains(s.dump("shop"), "secret") {
			t.Errorf("%s still stores an erased value", s.name)
		}
	}
}
