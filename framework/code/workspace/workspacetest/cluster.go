package workspacetest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/sdk/cluster/clustertest"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

// NewCluster boots a cluster of n stations. Only the first has a workspace, which holds the given files.
func NewCluster(t *testing.T, shared *clustertest.Memory, n int, files ...string) []*Station {
	t.Helper()
	return Prepare(t, files...).Found(shared, n)
}

// NewServerCluster is like NewCluster, but no station has a workspace.
func NewServerCluster(t *testing.T, shared *clustertest.Memory, n int, files ...string) []*Station {
	t.Helper()
	b := Prepare(t, files...)
	b.Server = true
	return b.Found(shared, n)
}

// Found restarts the station as the founder of a cluster of n stations, and returns them.
func (b *Station) Found(shared *clustertest.Memory, n int) []*Station {
	b.T.Helper()
	testenv.Parallel(b.T)
	b.cluster, b.members = shared.Station(), new(atomic.Pointer[[]*Station])
	b.members.Store(&[]*Station{b})
	b.Restart()
	for range n - 1 {
		b.AddMember(shared)
	}
	return *b.members.Load()
}

// AddMember adds a server to the station's cluster. Its scripts folder holds the given files.
func (b *Station) AddMember(shared *clustertest.Memory, files ...string) *Station {
	b.T.Helper()
	member := Prepare(b.T, files...)
	all := append(slices.Clone(*b.members.Load()), member)
	member.ID, member.Server = id.Station(fmt.Sprint("s", len(all))), true
	member.cluster, member.members = shared.Station(), b.members
	b.members.Store(&all)
	member.Boot()
	return member
}

func (b *Station) openRegistry(log *slog.Logger) (r *registry.Registry, leave func()) {
	if b.cluster == nil {
		return nil, func() {}
	}
	r, err := registry.Open(registry.Options{
		Store: b.cluster, Station: b.ID, File: b.Dir + ".registry", Log: log, Active: func(id.Station) bool { return true },
	})
	b.Must(err)
	return r, timeutil.Background(context.Background(), r.Run)
}

// Has waits until the station and its workspace, if any, have the newest versions of the given objects.
func (b *Station) Has(objects ...id.Object) {
	b.T.Helper()
	for _, object := range objects {
		testenv.Until(b.T, string(object)+" is up to date", func() bool {
			s, _ := b.Lookup(object)
			return s.Version > 0 && !b.Behind(object)
		})
		if b.Workspace != nil {
			b.Workspace.Update(b.T.Context(), object)
		}
	}
}

// fetchVersions simulates Node.Versions of framework/cluster.
func (b *Station) fetchVersions(ctx context.Context, object id.Object, after, before uint64) ([]storage.Version, error) {
	if s, _ := b.Registry.Source(object); after < s.Earlier { // a peer might still have the deleted versions
		b.T.Errorf("%s requested deleted versions of %s, starting at %d", b.ID, object, after+1)
	}
	found := map[uint64]storage.Version{}
	alone := true
	for _, other := range *b.members.Load() {
		running := other.present.Load()
		if other == b || running == nil {
			continue
		}
		alone = false
		versions, err := running.Reader.VersionsBetween(ctx, object, after, before)
		if err != nil {
			return nil, err
		}
		for _, v := range versions {
			found[v.Number] = v
		}
	}
	if alone {
		return nil, errors.New("no other station is responding")
	}
	return slices.SortedFunc(maps.Values(found), func(a, b storage.Version) int { return cmp.Compare(a.Number, b.Number) }), nil
}

// ExpectAll waits until a GET request to an object returns want on every station.
func ExpectAll(s []*Station, object id.Object, want string) {
	s[0].T.Helper()
	for _, b := range s {
		b.Expect(object, want)
	}
}
