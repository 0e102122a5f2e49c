package replication_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/framework/cluster/replication"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/history"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

func TestReplicate(t *testing.T) {
	n := newNetwork(t, "s1", "s2", "s3")
	n.create("s1", "counter")
	for i := range 100 {
		n.set("counter", fmt.Sprint("k", i%7), fmt.Sprint(i))
	}
	home := n.stations["s1"]
	if err := home.editor().DeleteState(t.Context(), model.StateChange{Object: "counter", Key: "k3"}); err != nil {
		t.Fatal(err)
	}
	if err := home.put("counter", "a.txt", "hello"); err != nil {
		t.Fatal(err)
	}
	if got := n.equal("counter"); strings.Count(got, "\n")-strings.Count(got, keyspace.History) != 1+7+1+102 {
		t.Errorf("unexpected replica content:\n%s", got)
	}
	n.until("there is no lag", func() bool {
		for _, l := range home.Lag() {
			if l.Time != 0 || l.Bytes > 1000 {
				return false
			}
		}
		return len(home.Lag()) == 2
	})
}

// TestReturn checks that a station that is not the home of any object catches up after a partition.
func TestReturn(t *testing.T) {
	n := newNetwork(t, "s1", "s2", "s3")
	n.create("s1", "counter")
	n.set("counter", "a", "1")
	n.equal("counter")
	n.stations["s3"].cutOff(true)
	for i := range 20 {
		n.set("counter", "b", fmt.Sprint(i))
	}
	n.until("the lag of s3 rises", func() bool { return n.stations["s1"].Lag()["s3"].Time > 0 })
	n.stations["s3"].cutOff(false)
	n.equal("counter")
	n.until("the lag is gone", func() bool { return n.stations["s1"].Lag()["s3"].Time == 0 })
}

// TestCatchUpWithBusyHome checks that a replica catches up while its home is busy, without waiting for the home to become idle.
func TestCatchUpWithBusyHome(t *testing.T) {
	n := newNetwork(t, "s1", "s2")
	n.create("s1", "counter")
	home, replica := n.stations["s1"], n.stations["s2"]
	var done atomic.Bool
	var client sync.WaitGroup
	client.Go(func() {
		for i := 0; !done.Load(); i++ {
			n.set("counter", "a", fmt.Sprint(i))
		}
	})
	for range 3 {
		replica.cutOff(true)
		n.until("the home detects the lag", func() bool { return home.Lag()["s2"].Time > 0 })
		replica.cutOff(false)
		before := home.position("counter")
		n.until("the replica has caught up", func() bool {
			return replica.position("counter") > before+100 && home.Lag()["s2"].Time < time.Second
		})
	}
	done.Store(true)
	client.Wait()
	n.equal("counter")
}

// TestFileTransferDoesNotBlock checks that other objects keep replicating while a replica downloads a file.
func TestFileTransferDoesNotBlock(t *testing.T) { synctest.Test(t, fileTransferDoesNotBlock) }

func fileTransferDoesNotBlock(t *testing.T) {
	n := newSerialNetwork(t, "s1", "s2")
	n.fetches = make(chan chan struct{}, 10)
	n.create("s1", "photos", "other")
	home, replica := n.stations["s1"], n.stations["s2"]
	put := func(name string) {
		if err := home.put("photos", name, name); err != nil {
			t.Fatal(err)
		}
	}
	put("a")
	first := <-n.fetches
	put("b")
	n.until("the replica knows of b", func() bool { return home.Lag()["s2"].Bytes == 0 })
	close(first)
	second := <-n.fetches
	n.set("photos", "key", "1")
	time.Sleep(100 * time.Millisecond) // so that the other change is in a later request
	n.set("other", "key", "1")
	start := time.Now()
	n.until("the other object is replicated", func() bool { return replica.position("other") == home.position("other") })
	if took := time.Since(start); took > 4*time.Second {
		t.Errorf("the other object was delayed by %v", took)
	}
	close(second)
	n.equal("photos")
}

// TestJoinLate checks that a joining station syncs an object that spans several parts and is modified during the sync.
func TestJoinLate(t *testing.T) {
	n := newNetwork(t, "s1")
	n.create("s1", "big")
	n.create("s1", "small")
	n.set("small", "a", "1")
	value := `"` + strings.Repeat("x", 1<<20) + `"`
	for i := range 10 {
		n.set("big", fmt.Sprint("k", i), value)
	}
	if err := n.stations["s1"].put("big", "a.txt", "hello"); err != nil {
		t.Fatal(err)
	}
	late := n.join("s2")
	for i := range 20 {
		n.set("big", "last", fmt.Sprint(i))
	}
	n.until("the station is ready", func() bool { return late.SyncProgress().Done })
	if p := late.SyncProgress(); p.Objects < 2 || p.Copied != p.Objects || p.Bytes < 10<<20 {
		t.Errorf("SyncProgress() = %+v", p)
	}
	n.equal("big")
	n.equal("small")
}

// TestMoveUnderLoad checks that no write is lost or applied twice while an object moves.
func TestMoveUnderLoad(t *testing.T) {
	n := newNetwork(t, "s1", "s2", "s3")
	n.create("s1", "counter")
	var done atomic.Bool
	var clients sync.WaitGroup
	for c := range 4 {
		clients.Go(func() {
			for i := 0; !done.Load(); i++ {
				n.set("counter", fmt.Sprint("c", c), fmt.Sprint(i))
			}
		})
	}
	for i := range 20 {
		to := id.Station(fmt.Sprint("s", 1+(i+1)%3))
		n.move(to, "counter")
		before := n.stations[to].position("counter") // cheaper than dump, which slows down as the log grows
		n.until("the new home writes", func() bool { return n.stations[to].position("counter") != before })
	}
	done.Store(true)
	clients.Wait()
	got := n.equal("counter")
	for c := range 4 { // each value must be logged exactly once
		if n := strings.Count(got, fmt.Sprintf(`"key":"c%d"`, c)); !strings.Contains(got, fmt.Sprintf("c%d %d ", c, n-1)) {
			t.Errorf("client %d has %d log entries, which does not match its last value:\n%s", c, n, got[:min(len(got), 1000)])
		}
	}
}

// diverge partitions s1, the home of a new object, from its peers and runs the alone callback. It then moves the object to s2, runs
// the others callback, and heals the partition.
func diverge(n *network, object id.Object, alone, others func()) {
	n.t.Helper()
	n.create("s1", object)
	n.set(object, "common", "1")
	n.equal(object)
	n.stations["s1"].cutOff(true)
	n.until("the peers detect the partition", func() bool { return len(n.stations["s2"].Active()) == 1 })
	alone()
	n.move("s2", object)
	others()
	n.stations["s1"].cutOff(false)
}

// TestReadAfterMove checks that a new home has every write that the previous home acknowledged.
func TestReadAfterMove(t *testing.T) {
	n := newNetwork(t, "s1", "s2")
	n.create("s1", "counter")
	for i := range 20 {
		home := n.stations[id.Station(fmt.Sprint("s", i%2+1))]
		n.until("the new home opens the object", func() bool { return home.AwaitOpen(t.Context(), "counter") == nil })
		stored, err := home.disk.Load(t.Context(), "counter")
		stored.State = history.WithoutRows(stored.State)
		if err != nil || i > 0 && (len(stored.State) != 1 || string(stored.State[0].Value) != fmt.Sprint(i-1)) {
			t.Fatalf("state on the new home = %v, %v; want %d", stored.State, err, i-1)
		}
		if err := home.set("counter", "a", fmt.Sprint(i)); err != nil {
			t.Fatal(err)
		}
		n.move(id.Station(fmt.Sprint("s", (i+1)%2+1)), "counter")
	}
}

func TestMergeBranch(t *testing.T) {
	n := newNetwork(t, "s1", "s2", "s3")
	diverge(n, "notes", func() {
		if err := n.stations["s1"].set("notes", "alone", "1"); err != nil {
			t.Error(err)
		}
		if err := n.stations["s1"].put("notes", "alone.txt", "hello"); err != nil {
			t.Error(err)
		}
	}, func() { n.set("notes", "others", "2") })
	n.until("the branch is merged", func() bool { return strings.Contains(n.stations["s1"].dump("notes"), "were merged") })
	got := n.equal("notes")
	for _, want := range []string{"common 1", "alone 1", "others 2", "alone.txt", `"branch":"notes.s1.1-`, `"key":"alone"`} {
		if !strings.Contains(got, want) {
			t.Errorf("%q is missing from\n%s", want, got)
		}
	}
	if conflicts := n.stations["s2"].LocalConflicts(); len(conflicts) != 0 {
		t.Errorf("conflicts: %v", conflicts)
	}
}

// TestMergeBranchFromNothing checks that a branch that diverged before the object's first commit is merged like any other.
func TestMergeBranchFromNothing(t *testing.T) {
	n := newNetwork(t, "s1", "s2", "s3")
	n.create("s1", "notes")
	if err := n.stations["s1"].AwaitOpen(t.Context(), "notes"); err != nil {
		t.Fatal(err)
	}
	n.stations["s1"].cutOff(true)
	n.until("the peers detect the partition", func() bool { return len(n.stations["s2"].Active()) == 1 })
	if err := n.stations["s1"].set("notes", "alone", "1"); err != nil {
		t.Fatal(err)
	}
	n.move("s2", "notes")
	n.set("notes", "others", "2")
	n.stations["s1"].cutOff(false)
	n.until("the branch is merged", func() bool { return strings.Contains(n.stations["s1"].dump("notes"), "were merged") })
	if got := n.equal("notes"); !strings.Contains(got, "alone 1") || !strings.Contains(got, "others 2") {
		t.Errorf("unexpected replica content:\n%s", got)
	}
}

func TestBranchBecomesConflict(t *testing.T) {
	n := newNetwork(t, "s1", "s2", "s3")
	diverge(n, "notes", func() {
		for i := range 10 {
			if err := n.stations["s1"].set("notes", "same", fmt.Sprint(i)); err != nil {
				t.Error(err)
			}
		}
		if err := n.stations["s1"].put("notes", "alone.txt", "hello"); err != nil {
			t.Error(err)
		}
	}, func() { n.set("notes", "same", "100") })
	home := n.stations["s2"]
	n.until("the branch becomes a conflict", func() bool { return len(home.LocalConflicts()) == 1 })
	got := n.equal("notes")
	if !strings.Contains(got, "same 100 ") || strings.Contains(got, "alone.txt 2") ||
		strings.Count(got, "divergent changes were stored as a conflict") != 1 || !strings.Contains(got, `"entries":11`) {
		t.Errorf("unexpected replica content:\n%s", got)
	}
	if l := home.Lag()["s1"]; l.Conflicts != 1 {
		t.Errorf("lag = %+v, want 1 conflict", l)
	}
	all := n.stations["s3"].Conflicts(t.Context()) // any station can list conflicts
	if len(all) != 1 || all[0] != home.LocalConflicts()[0] {
		t.Fatalf("conflicts: %+v", all)
	}
	for _, s := range []*station{n.stations["s3"], home} {
		c, err := s.Conflict(t.Context(), all[0].ID)
		if err != nil || c.Conflict != all[0] || len(c.State) != 1 || string(c.State[0].Value) != "9" || len(c.Files) != 1 {
			t.Errorf("%s has the conflict %+v, %v", s.name, c, err)
		}
	}
	if a, err := n.stations["s3"].ApplyConflict(t.Context(), all[0].ID); err != nil || a != all[0] {
		t.Fatal(a, err)
	}
	if _, err := home.ApplyConflict(t.Context(), all[0].ID); !errs.Is(err, errs.NotFound) {
		t.Errorf("applying a conflict twice: got %v, want NotFound", err)
	}
	got = n.equal("notes")
	if !strings.Contains(got, "same 9 ") || !strings.Contains(got, "alone.txt 2") || len(home.LocalConflicts()) != 0 {
		t.Errorf("unexpected replica content after applying the conflict:\n%s", got)
	}
}

// TestOfferTwice checks that a branch is merged only once, no matter how many times it is offered.
func TestOfferTwice(t *testing.T) {
	n := newNetwork(t, "s1", "s2", "s3")
	var offers atomic.Int32
	n.lose(func(from id.Station, path string) bool { // drop the first two responses
		return from == "s1" && path == replication.BranchPath && offers.Add(1) < 3
	})
	diverge(n, "notes", func() {
		if err := n.stations["s1"].set("notes", "alone", "1"); err != nil {
			t.Error(err)
		}
	}, func() { n.set("notes", "others", "2") })
	n.until("the branch is merged", func() bool { return strings.Contains(n.stations["s1"].dump("notes"), "were merged") })
	if got := n.equal("notes"); strings.Count(got, "were merged") != 1 || strings.Count(got, `"key":"alone"`) != 1 || offers.Load() < 3 {
		t.Errorf("unexpected replica content after %d offers:\n%s", offers.Load(), got)
	}
}

// TestBranchOfInterimHome checks that if a station saves a branch while taking over an object but never opens the object, the branch
// still reaches the next home.
func TestBranchOfInterimHome(t *testing.T) {
	n := newNetwork(t, "s1", "s2", "s3")
	s1 := n.stations["s1"]
	saved := func() bool {
		files, err := filepath.Glob(filepath.Join(s1.Folder, "*.open"))
		return err == nil && len(files) > 0
	}
	var diverged atomic.Bool
	n.lose(func(from id.Station, path string) bool { // s1 learns that it has diverged, but cannot start its epoch
		if from != "s1" || path != replication.PartPath || !saved() {
			return false
		}
		diverged.Store(true)
		return true
	})
	diverge(n, "notes", func() {
		if err := errors.Join(s1.set("notes", "alone", "1"), s1.put("notes", "f", "alone")); err != nil {
			t.Error(err)
		}
	}, func() {
		n.set("notes", "others", "2")
		if err := n.stations["s2"].registry.Move(t.Context(), map[id.Object]id.Station{"notes": "s1"}); err != nil {
			t.Error(err)
		}
	})
	n.until("s1 has saved its branch", diverged.Load)
	n.move("s3", "notes")
	n.until("the branch is merged", func() bool { return strings.Contains(n.stations["s3"].dump("notes"), "were merged") })
	n.lose(nil)
	got := n.equal("notes")
	file := "f " + storage.Hash([]byte("alone"))
	if !strings.Contains(got, "alone 1 ") || !strings.Contains(got, "others 2 ") || !strings.Contains(got, file) {
		t.Errorf("unexpected replica content:\n%s", got)
	}
	n.until("the branch file is deleted", func() bool {
		left, err := filepath.Glob(filepath.Join(s1.Folder, "*"))
		return err == nil && len(left) == 0
	})
}

// TestFrozenPeer checks that the memory used for an unresponsive peer is bounded by the queue size, and that such a peer delays
// neither the home nor other peers.
func TestFrozenPeer(t *testing.T) {
	n := newNetwork(t, "s1", "s2", "s3")
	n.create("s1", "big")
	n.set("big", "a", "1")
	n.equal("big")
	thaw := make(chan struct{})
	n.freeze("s3", thaw)
	value := `"` + strings.Repeat("x", 1<<20) + `"`
	for i := range 20 {
		n.set("big", fmt.Sprint("k", i%3), value)
	}
	home := n.stations["s1"]
	if l := home.Lag()["s3"]; l.Bytes > 17<<20 || l.Time == 0 {
		t.Errorf("lag = %+v, want a nonzero time and a bounded queue", l)
	}
	n.until("s2 has caught up", func() bool { return n.stations["s2"].position("big") == home.position("big") })
	close(thaw)
	n.equal("big")
}

// TestMoveMany checks that many objects move at once, and that an object with a long call does not delay the others.
func TestMoveMany(t *testing.T) {
	n := newNetwork(t, "s1", "s2", "s3")
	var all []id.Object
	for i := range 200 {
		all = append(all, id.Object(fmt.Sprint("o", i)))
	}
	n.create("s1", all...)
	for _, object := range all {
		n.set(object, "a", "1")
	}
	slow, others, started := all[0], all[1:], make(chan struct{})
	end := n.stations["s1"].occupy(slow, started)
	<-started
	n.move("s2", all...)
	for _, object := range others {
		n.set(object, "a", "2")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if err := n.stations["s2"].editor().SetState(ctx, model.StateChange{Object: slow, Key: "a", Value: []byte("2")}); err == nil {
		t.Error("an object was written on its new home while a call ran on the old one")
	}
	end()
	n.set(slow, "a", "2")
	for _, object := range all {
		if got := n.equal(object); !strings.Contains(got, "a 2 ") {
			t.Errorf("unexpected content of %s:\n%s", object, got)
		}
	}
}
