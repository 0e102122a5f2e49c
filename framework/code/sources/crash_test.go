package sources_test

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/dbbasic/station/sdk/cluster/clustertest"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

var errCrashed = errs.New(errs.Invalid, "", "The station has crashed.")

// failAfter returns a hook that accepts n batches of commits and fails the rest with err.
func failAfter(n int64, err error) *hook {
	var seen atomic.Int64
	return new(hook(func([]storage.Commit) error {
		if seen.Add(1) > n {
			return err
		}
		return nil
	}))
}

// TestCrashWhileRestoringAModule crashes before each commit in turn. The module and its users must keep their current text.
func TestCrashWhileRestoringAModule(t *testing.T) {
	var backup []storage.Version
	for i, name := range []string{"first", "second"} {
		text := []byte(exports(name))
		backup = append(backup, storage.Version{Number: uint64(i + 1), Path: "lib/m.lua", Hash: storage.Hash(text), Text: text})
	}
	files := []string{"lib/m.lua", exports("current"), "a.lua", callsAny}
	for commits, finished := int64(0), false; !finished; commits++ {
		finished = true
		shared := clustertest.NewMemory()
		for _, s := range [][]*fixture{{newServer(t, files...)}, serverCluster(t, shared, 2, files...)} {
			b := s[0]
			expectAll(s, "a", "current")
			b.Before.Store(failAfter(commits, errCrashed))
			_, err := b.Imports.RestoreModule(t.Context(), "lib/m.lua", backup, false)
			if err != nil && !errors.Is(err, errCrashed) {
				t.Fatal(err)
			}
			finished = finished && err == nil
			b.Crash()
			b.Before.Store(nil)
			b.Boot()
			if len(s) > 1 {
				s = append(s, b.AddMember(shared))
			}
			for _, b := range s {
				b.Has("lib_m", "a")
				if m, _ := b.Lookup("lib_m"); string(m.Text) != exports("current") {
					t.Errorf("after %d commits, %s has the module %q", commits, b.ID, m.Text)
				}
				b.WantServed("a", "current")
			}
			b.Must(b.Put("lib_m", exports("next")))
			expectAll(s, "a", "next")
		}
	}
}

// TestUnknownOutcome checks that after an unacknowledged change, a server ends up serving whatever storage holds.
func TestUnknownOutcome(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		change func(b *fixture) error
		want   string
	}{
		"save":     {func(b *fixture) error { return b.Put("a", returns("new")) }, "new"},
		"module":   {func(b *fixture) error { return b.Put("lib_m", exports("new")) }, "new"},
		"removal":  {func(b *fixture) error { return b.TakeOut("a.lua") }, "not_found"},
		"deletion": {func(b *fixture) error { return b.DeleteObject("a") }, "not_found"},
	} {
		for _, stored := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " stored=", stored), func(t *testing.T) {
				b := newServer(t, "lib/m.lua", exports("old"), "a.lua", callsAny)
				when, want := &b.Before, "old"
				if stored {
					when, want = &b.After, c.want
				}
				when.Store(failAfter(0, errs.New(errs.Unknown, "", "The storage died.")))
				if err := c.change(b); !errs.Is(err, errs.Unknown) {
					t.Errorf("got %v, want Unknown", err)
				}
				when.Store(nil)
				b.Expect("a", want)
				testenv.Until(b.T, "the index agrees", func() bool { return (b.PathOf("a") == "") == (want == "not_found") })
				b.Restart()
				b.WantServed("a", want)
			})
		}
	}
}

// TestApplyAfterAnUnknownOutcome checks that deploying the running script overrides a save that was stored but not acknowledged.
func TestApplyAfterAnUnknownOutcome(t *testing.T) {
	b := newServer(t, "a.lua", returns("old"))
	b.Pause()
	b.After.Store(failAfter(0, errs.New(errs.Unknown, "", "The storage died.")))
	if err := b.Put("a", returns("new")); !errs.Is(err, errs.Unknown) {
		t.Errorf("got %v, want Unknown", err)
	}
	b.After.Store(nil)
	_, err := b.Apply(t.Context(), changeSet("a.lua", returns("old")))
	b.Must(err)
	b.Restart()
	b.WantServed("a", "old")
}
