package registry_test

import (
	"fmt"
	"sync"
	"testing"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/sdk/cluster/clustertest"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

func version(text string, uses ...storage.Use) storage.Version {
	return storage.Version{Hash: storage.Hash([]byte(text)), Text: []byte(text), Uses: uses}
}

func TestNext(t *testing.T) {
	one, two := storage.Use{Module: "lib_m", Version: 1}, storage.Use{Module: "lib_m", Version: 2}
	head := registry.Source{Incarnation: 1, Version: registry.Version{Number: 3, Hash: version("a").Hash, Uses: []storage.Use{one}}}
	deleted := registry.Source{Incarnation: 2, Deleted: true, Version: registry.Version{Number: 3}}
	for name, c := range map[string]struct {
		head    registry.Source
		base    uint64
		v       storage.Version
		number  uint64 // 0 if a conflict is expected
		created bool
	}{
		"new object":                    {registry.Source{}, 0, version("a"), 1, true},
		"edit of the newest version":    {head, 3, version("b"), 4, true},
		"edit of an older version":      {head, 2, version("b"), 0, false},
		"unchanged source":              {head, 3, version("a", one), 3, false},
		"same source, different base":   {head, 2, version("a", two), 3, false},
		"same source, different module": {head, 3, version("a", two), 4, true},
		"deleted object":                {deleted, 3, version("a"), 4, true},
		"base lost by the registry":     {head, 5, version("b"), 6, true},
	} {
		got, err := registry.Next(c.head, registry.Edit{Object: "o", Base: c.base, Version: c.v})
		if got.Version.Number != c.number || got.Created != c.created || errs.Is(err, errs.Conflict) != (c.number == 0) {
			t.Errorf("%s: got version %d, created %t, %v; want %d, %t", name, got.Version.Number, got.Created, err, c.number, c.created)
		}
	}
}

// TestConcurrentPublish checks that each concurrent edit either becomes the next version or is rejected.
func TestConcurrentPublish(t *testing.T) {
	shared := clustertest.NewMemory()
	a, b := open(t, shared, "s1"), open(t, shared, "s2")
	const edits = 50
	var won [2]int
	var all sync.WaitGroup
	for i, r := range []*registry.Registry{a, b} {
		all.Go(func() {
			for n := range edits {
				s, _ := r.Source("o")
				v := version(string(rune('a'+i)) + string(rune(n)))
				_, err := r.Publish(t.Context(), registry.Edit{Object: "o", Base: s.Version.Number, Version: v})
				switch {
				case err == nil:
					won[i]++
				case !errs.Is(err, errs.Conflict):
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
	if err := a.Sync(t.Context()); err != nil { // registry a may not have received b's latest edits yet
		t.Fatal(err)
	}
	s, _ := a.Source("o")
	if int(s.Version.Number) != won[0]+won[1] || won[0]+won[1] < edits {
		t.Errorf("the newest version is %d after %d and %d edits", s.Version.Number, won[0], won[1])
	}
}

// TestHomes checks that new objects are spread across the stations, and that adopted objects stay where they are.
func TestHomes(t *testing.T) {
	shared := clustertest.NewMemory()
	a := open(t, shared, "s1")
	if err := a.Bootstrap(t.Context(), registry.Station{ID: "s1", Key: []byte("1")}, "token"); err != nil {
		t.Fatal(err)
	}
	if _, err := a.AddStation(t.Context(), registry.Station{ID: "s2", Key: []byte("2")}, ""); err != nil {
		t.Fatal(err)
	}
	for _, object := range []id.Object{"old1", "old2"} {
		s := registry.Source{Object: object, Incarnation: 1, Version: registry.Version{Number: 7, Hash: version("a").Hash}}
		if err := a.Adopt(t.Context(), s); err != nil {
			t.Fatal(err)
		}
	}
	for _, object := range []id.Object{"n1", "n2", "n3", "n4"} {
		if _, err := a.Publish(t.Context(), registry.Edit{Object: object, Version: version("x")}); err != nil {
			t.Fatal(err)
		}
	}
	if homes := a.HomeCounts(); homes["s1"] != 3 || homes["s2"] != 3 || a.Home("old1") != "s1" {
		t.Errorf("HomeCounts() = %v, want 3 on each station", homes)
	}
	if err := a.Delete(t.Context(), "n1", 2); !errs.Is(err, errs.Conflict) {
		t.Errorf("Delete with the wrong version: got %v, want Conflict", err)
	}
	if err := a.Delete(t.Context(), "n1", 1); err != nil || a.Home("n1") != "" {
		t.Errorf("after Delete: home = %q, error %v", a.Home("n1"), err)
	}
	if err := a.Delete(t.Context(), "n1", 1); err != nil {
		t.Errorf("second Delete: %v", err)
	}
}

// TestLostSources checks that a station restores the versions and objects that the registry has lost.
func TestLostSources(t *testing.T) {
	source := func(object id.Object, number uint64, text string) registry.Source {
		return registry.Source{Object: object, Incarnation: 1, Version: registry.Version{Number: number, Hash: version(text).Hash}}
	}
	before := open(t, clustertest.NewMemory(), "s1")
	now := open(t, clustertest.NewMemory(), "s2")
	for _, c := range []struct {
		r    *registry.Registry
		have []registry.Source
	}{
		{before, []registry.Source{
			source("gone", 1, "a"), source("older", 2, "b"), source("other", 2, "b"), source("newer", 1, "a"), source("same", 1, "a"),
		}},
		{now, []registry.Source{source("older", 1, "a"), source("other", 2, "c"), source("newer", 2, "b"), source("same", 1, "a")}},
	} {
		for _, s := range c.have {
			if err := c.r.Adopt(t.Context(), s); err != nil {
				t.Fatal(err)
			}
		}
	}
	snapshot := before.Snapshot()
	if got := registry.ExtractMissing(snapshot, now.Snapshot()); fmt.Sprint(got) != "[gone older other]" {
		t.Errorf("ExtractMissing = %v, want [gone older other]", got)
	}
	for object, want := range map[id.Object]registry.Source{
		"gone": source("gone", 1, "a"), "older": source("older", 2, "b"),
		"other": source("other", 2, "c"), "newer": source("newer", 2, "b"),
	} {
		s, _ := before.Source(object)
		if err := now.Adopt(t.Context(), s); err != nil {
			t.Fatal(err)
		}
		if s, _ := now.Source(object); s.Version.Number != want.Version.Number || s.Version.Hash != want.Version.Hash {
			t.Errorf("%s has version %d, %s", object, s.Version.Number, s.Version.Hash)
		}
	}
	if now.Home("older") != "s2" {
		t.Errorf("home = %s, want s2", now.Home("older"))
	}
}
