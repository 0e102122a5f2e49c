package registry_test

import (
	"context"
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/sdk/cluster/clustertest"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

func options(t *testing.T, shared *clustertest.Memory, station id.Station) registry.Options {
	return registry.Options{
		Store: shared.Station(), Station: station, File: filepath.Join(t.TempDir(), "registry.json"),
		Log: slog.New(slog.DiscardHandler), Active: func(id.Station) bool { return true },
	}
}

func open(t *testing.T, shared *clustertest.Memory, station id.Station) *registry.Registry {
	t.Helper()
	return openWith(t, options(t, shared, station))
}

func openWith(t *testing.T, o registry.Options) *registry.Registry {
	t.Helper()
	r, err := registry.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		r.Run(ctx)
	}()
	t.Cleanup(func() {
		stop()
		<-ended
	})
	return r
}

// TestUniqueStationIDs checks that joining stations get unique IDs, and that none can join before the first station is registered.
func TestUniqueStationIDs(t *testing.T) {
	r := open(t, clustertest.NewMemory(), "station1")
	join := func(key string, requested id.Station) (id.Station, error) {
		s, err := r.AddStation(t.Context(), registry.Station{ID: requested, Key: []byte(key)}, "")
		return s.ID, err
	}
	if _, err := join("b", "station1"); !errs.Is(err, errs.Unavailable) {
		t.Errorf("join before Bootstrap: got %v, want Unavailable", err)
	}
	if err := r.Bootstrap(t.Context(), registry.Station{ID: "station1", Key: []byte("a")}, "token"); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		key             string
		requested, want id.Station
	}{
		{"b", "station1", "station2"},
		{"c", "station1", "station3"},
		{"b", "other", "station2"},
		{"d", "west", "west"},
		{"e", "west", "west2"},
	} {
		if got, err := join(c.key, c.requested); got != c.want || err != nil {
			t.Errorf("requested %s: got %s, %v; want %s", c.requested, got, err, c.want)
		}
	}
}

// TestPersistHome checks that a station that crashes right after receiving an object still knows the object's home.
func TestPersistHome(t *testing.T) {
	o := options(t, clustertest.NewMemory(), "s1")
	r := openWith(t, o)
	if err := r.Bootstrap(t.Context(), registry.Station{ID: "s1", Key: []byte("1")}, "token"); err != nil {
		t.Fatal(err)
	}
	if _, err := r.Publish(t.Context(), registry.Edit{Object: "new", Version: version("a")}); err != nil {
		t.Fatal(err)
	}
	if err := r.PersistHome("new"); err != nil {
		t.Fatal(err)
	}
	again, err := registry.Open(o)
	if err != nil || again.Home("new") != "s1" {
		t.Errorf("after a crash: home = %q, error %v; want s1", again.Home("new"), err)
	}
}
