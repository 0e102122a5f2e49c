package sources_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/sdk/cluster/clustertest"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestFollowerWaitsForModules checks that a station keeps running the old scripts while it cannot store one of a release's modules. In the
// meantime, it must not create a version that uses the old module.
func TestFollowerWaitsForModules(t *testing.T) {
	s := serverCluster(t, clustertest.NewMemory(), 2, "lib/m.lua", exports("old"), "a.lua", calls("old"))
	leader, follower := s[0], s[1]
	leader.Has("lib_m", "a")
	follower.Has("lib_m", "a")
	follower.Before.Store(new(hook(func(batch []storage.Commit) error {
		if slices.ContainsFunc(batch, func(c storage.Commit) bool { return c.Object == "lib_m" }) {
			return errs.New(errs.TooLarge, "disk_full", "The disk is full.")
		}
		return nil
	})))
	plan, err := leader.Check(t.Context(), changeSet("lib/m.lua", exports("new"), "a.lua", calls("new")))
	leader.Must(err)
	r, err := leader.NewRelease(t.Context(), plan, "ann", "")
	leader.Must(err)
	leader.Must(leader.Registry.Release(t.Context(), r.Sources, nil))
	leader.Expect("a", "new")

	testenv.Until(follower.T, "the release has arrived", func() bool { return follower.Behind("a") || follower.Get("a") != "old" })
	if err := follower.Put("b", callsAny); !errors.Is(err, sources.ErrBehind) {
		t.Errorf("saving a script that uses the module: got %v, want %v", err, sources.ErrBehind)
	}
	if got := follower.Get("a"); got != "old" {
		t.Errorf("got %q without the new module, want old", got)
	}
	follower.Before.Store(nil)
	follower.Expect("a", "new")
	follower.WantVersions("a", calls("old"), calls("new"))
}
