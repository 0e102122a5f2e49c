package registry_test

import (
	"encoding/json"
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/dbbasic/station/framework/cluster/registry"
	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/cluster/clustertest"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// bootstrapped returns the registry of a newly created cluster.
func bootstrapped(t *testing.T) (*clustertest.Memory, *registry.Registry) {
	t.Helper()
	shared := clustertest.NewMemory()
	r := open(t, shared, "s1")
	if err := r.Bootstrap(t.Context(), registry.Station{ID: "s1", Key: []byte("a"), Format: registry.Format}, "token"); err != nil {
		t.Fatal(err)
	}
	return shared, r
}

// TestFormat checks that the format is raised only once all stations support the new format, and is never lowered.
func TestFormat(t *testing.T) {
	_, r := bootstrapped(t)
	if _, err := r.AddStation(t.Context(), registry.Station{ID: "s2", Key: []byte("b"), Format: registry.Format - 1}, ""); err != nil {
		t.Fatal(err)
	}
	raised := func() int {
		t.Helper()
		if err := r.RaiseFormat(t.Context()); err != nil {
			t.Fatal(err)
		}
		return r.Format()
	}
	if got := raised(); got != registry.Format-1 {
		t.Errorf("format = %d while a station supports only an older one", got)
	}
	if err := r.Update(t.Context(), "s2", "there:1", registry.Format); err != nil {
		t.Fatal(err)
	}
	if got := raised(); got != registry.Format {
		t.Errorf("format = %d although all stations support a newer one", got)
	}
	if err := r.Update(t.Context(), "s2", "there:1", registry.Format-1); err != nil {
		t.Fatal(err)
	}
	if got := raised(); got != registry.Format {
		t.Errorf("the format fell to %d", got)
	}
}

// TestUnknownItems checks that the cache preserves items that a newer build has written.
func TestUnknownItems(t *testing.T) {
	shared, r := bootstrapped(t)
	put := map[string]json.RawMessage{"account/eve": json.RawMessage(`{"name":"Eve"}`)}
	if _, err := shared.Station().Change(t.Context(), cluster.Change{ID: "x", Put: put}); err != nil {
		t.Fatal(err)
	}
	if err := r.Sync(t.Context()); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "registry.json")
	if err := registry.WriteCache(file, r.Snapshot(), cluster.Delta{}); err != nil {
		t.Fatal(err)
	}
	again, err := registry.Open(registry.Options{
		Store: shared.Station(), Station: "s1", File: file,
		Log: slog.New(slog.DiscardHandler), Active: func(id.Station) bool { return true },
	})
	if err != nil {
		t.Fatal(err)
	}
	if got := string(again.Snapshot().Items["account/eve"].Value); got != `{"name":"Eve"}` {
		t.Errorf("unknown item = %s, want it unchanged", got)
	}
}

// TestDrainedStationsGetNothing checks that a drained station is assigned no new objects, even after it rejoins.
func TestDrainedStationsGetNothing(t *testing.T) {
	_, r := bootstrapped(t)
	if err := r.SetDrained(t.Context(), "s2", true); !errs.Is(err, errs.NotFound) {
		t.Errorf("draining an unknown station: got %v, want NotFound", err)
	}
	s2 := registry.Station{ID: "s2", Key: []byte("b")}
	for range 2 {
		if _, err := r.AddStation(t.Context(), s2, ""); err != nil {
			t.Fatal(err)
		}
		if err := r.SetDrained(t.Context(), "s2", true); err != nil {
			t.Fatal(err)
		}
	}
	for _, object := range []id.Object{"a", "b", "c"} {
		if _, err := r.Publish(t.Context(), registry.Edit{Object: object, Version: version("x")}); err != nil {
			t.Fatal(err)
		}
	}
	if homes := r.HomeCounts(); homes["s1"] != 3 {
		t.Errorf("HomeCounts() = %v, want all on s1", homes)
	}
}

// TestReplace checks that a replacement inherits the replaced station's ID, and that the replaced station's key is then rejected.
func TestReplace(t *testing.T) {
	_, r := bootstrapped(t)
	if _, err := r.AddStation(t.Context(), registry.Station{ID: "s2", Key: []byte("b")}, ""); err != nil {
		t.Fatal(err)
	}
	if _, err := r.AddStation(t.Context(), registry.Station{ID: "s3", Key: []byte("c")}, ""); err != nil {
		t.Fatal(err)
	}
	if _, err := r.AddStation(t.Context(), registry.Station{Key: []byte("c")}, "s7"); !errs.Is(err, errs.NotFound) {
		t.Errorf("replacing an unknown station: got %v, want NotFound", err)
	}
	voterIDs := map[string]bool{}
	for range 2 { // the response to the first request is lost
		s, err := r.AddStation(t.Context(), registry.Station{Key: []byte("c")}, "s2")
		if err != nil || s.ID != "s2" {
			t.Fatalf("%+v, %v", s, err)
		}
		voterIDs[s.VoterID] = true
	}
	if s, known, _ := r.StationByKey([]byte("c")); !known || s.ID != "s2" || len(voterIDs) != 2 || len(r.Stations()) != 2 {
		t.Errorf("replacement = %+v, stations = %+v", s, r.Stations())
	}
	if _, err := r.AddStation(t.Context(), registry.Station{Key: []byte("b")}, "s1"); !errs.Is(err, errs.Forbidden) {
		t.Errorf("join with the replaced key: got %v, want Forbidden", err)
	}
}
