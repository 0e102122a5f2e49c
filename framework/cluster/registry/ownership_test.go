package registry_test

import (
	"slices"
	"testing"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/cluster/clustertest"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// TestMoveAndStartEpoch checks that objects move in a single registry change, and that only the new home can start the newest epoch.
func TestMoveAndStartEpoch(t *testing.T) {
	shared := clustertest.NewMemory()
	a, b := open(t, shared, "s1"), open(t, shared, "s2")
	objects := []id.Object{"o1", "o2", "o3"}
	for _, object := range objects {
		if _, err := a.Publish(t.Context(), registry.Edit{Object: object, Version: version("x")}); err != nil {
			t.Fatal(err)
		}
	}
	if l, known := a.Ownership("o1"); !known || l.Home != "s1" || !l.IsOpen() {
		t.Fatalf("ownership of a new object = %+v, want open on s1", l)
	}
	if err := b.Sync(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := b.OwnershipChanges(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := b.Move(t.Context(), map[id.Object]id.Station{"o1": "s2", "o2": "s2", "nobody": "s2"}); err != nil {
		t.Fatal(err)
	}
	if changed, err := b.OwnershipChanges(t.Context()); err != nil || !slices.Equal(slices.Sorted(slices.Values(changed)), objects[:2]) {
		t.Errorf("OwnershipChanges = %v, %v; want o1 and o2", changed, err)
	}
	all := b.Ownerships()
	if len(all) != 3 || all["o1"].Home != "s2" || all["o1"].IsOpen() || all["o1"].Since == 0 || all["o3"].Home != "s1" {
		t.Errorf("Ownerships() = %+v", all)
	}
	if n := b.PendingTakeovers(); len(n) != 1 || n["s2"] != 2 {
		t.Errorf("PendingTakeovers() = %v, want 2 on s2", n)
	}
	start := lineage.EpochStart{Epoch: 2, After: 1}
	if err := a.Sync(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := a.StartEpochs(t.Context(), map[id.Object]lineage.EpochStart{"o1": start}); !errs.Is(err, errs.Conflict) {
		t.Errorf("StartEpochs on the former home: got %v, want Conflict", err)
	}
	if err := b.StartEpochs(t.Context(), map[id.Object]lineage.EpochStart{"o1": {Epoch: 1}, "o2": start}); !errs.Is(err, errs.Conflict) {
		t.Errorf("StartEpochs with an earlier epoch: got %v, want Conflict", err)
	}
	one, _ := b.Ownership("o1")
	two, _ := b.Ownership("o2")
	if one.IsOpen() || !two.IsOpen() || two.StartedEpoch != 2 {
		t.Errorf("ownerships = %+v and %+v, want only the second one open", one, two)
	}
}

// TestOwnershipOfNextIncarnation checks that a recreated object continues with later epochs, so that an old replica is never mistaken
// for a new one.
func TestOwnershipOfNextIncarnation(t *testing.T) {
	a := open(t, clustertest.NewMemory(), "s1")
	for incarnation := range uint64(3) {
		s, err := a.Publish(t.Context(), registry.Edit{Object: "o", Base: incarnation, Version: version(string(rune('a' + incarnation)))})
		if err != nil {
			t.Fatal(err)
		}
		if l, known := a.Ownership("o"); !known || l.Epoch != incarnation+1 || !l.IsOpen() {
			t.Errorf("incarnation %d: %+v", incarnation+1, l)
		}
		if err := a.Delete(t.Context(), "o", s.Version.Number); err != nil {
			t.Fatal(err)
		}
		if _, known := a.Ownership("o"); known || len(a.Ownerships()) != 0 || len(a.HomeCounts()) != 0 {
			t.Errorf("a deleted object has a home: %v", a.HomeCounts())
		}
	}
}
