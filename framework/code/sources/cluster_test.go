package sources_test

import (
	"bytes"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/cluster/clustertest"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/archive"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestResetReplica checks that a replica whose data is reset keeps its versions and its incarnation, and continues to follow the
// registry.
func TestResetReplica(t *testing.T) {
	s := serverCluster(t, clustertest.NewMemory(), 2, "a.lua", returns("one"))
	b := s[1]
	b.Expect("a", "one")
	s[0].Must(s[0].Put("a", returns("two")))
	b.Expect("a", "two")
	b.Has("a")
	reset := func() {
		t.Helper()
		b.Must(b.Kernel.Yield(t.Context(), "a"))
		b.Must(b.Kernel.Reset(t.Context(), "a"))
		b.Kernel.Open("a", 1)
	}
	reset()
	b.Expect("a", "two")
	b.Crash()
	b.Boot()
	b.Expect("a", "two")
	b.WantVersions("a", returns("one"), returns("two"))

	// A crash during a reset may leave only the first versions. The remaining versions must be restored.
	info := b.Info("a")
	first, err := b.Store.Version(t.Context(), "a", 1)
	b.Must(err)
	b.Must(b.Storage.Storage.Commit(t.Context(), []storage.Commit{{
		Object: "a", Incarnation: info.Incarnation + 1<<32, Sequence: info.Sequence + 1,
		Stamp: hlc.Stamp{Time: 1, Station: "s2"}, Version: &first, Position: 1,
	}})[0])
	b.Crash()
	b.Boot()
	b.Expect("a", "two")
	testenv.Until(b.T, "both versions are stored", func() bool { return len(b.Versions("a")) == 2 })

	s[0].Must(s[0].Put("a", returns("three")))
	b.Expect("a", "three")
	reset()
	s[0].Must(s[0].Delete(t.Context(), "a", ""))
	b.Expect("a", "not_found")
	s[0].Must(s[0].Put("a", returns("again")))
	b.Expect("a", "again")
	if got := lineage.IncarnationOf(b.Info("a").Incarnation); got != 2 {
		t.Errorf("incarnation = %d, want 2", got)
	}
}

// TestRemovalDuringRegistration checks that a script stays out of service if it is removed while its station is registering it.
func TestRemovalDuringRegistration(t *testing.T) {
	shared := clustertest.NewMemory()
	var registering atomic.Bool
	removed := make(chan struct{})
	delay := sync.OnceFunc(func() {
		registering.Store(true)
		select {
		case <-removed:
		case <-time.After(200 * time.Millisecond): // the removal waits for the registration, as it should
		}
	})
	shared.OnChange = func(c cluster.Change) {
		if c.Put["source/a"] != nil {
			delay()
		}
	}
	b := serverCluster(t, shared, 1, "a.lua", returns("one"))[0]
	testenv.Until(b.T, "the registration has begun", registering.Load)
	_, err := b.Apply(t.Context(), sources.ChangeSet{Remove: []string{"a.lua"}})
	close(removed)
	b.Must(err)
	testenv.Until(b.T, "the script is registered", func() bool { _, known := b.Registry.Source("a"); return known })
	if s, _ := b.Registry.Source("a"); !s.Removed {
		t.Error("the registry has the script in service")
	}
	b.Expect("a", "not_found")
}

// TestSameSaveOnAllStations checks that a script or module that is saved on all stations at once becomes a single version.
func TestSameSaveOnAllStations(t *testing.T) {
	s := serverCluster(t, clustertest.NewMemory(), 3,
		"lib/m.lua", "return 'one'", "a.lua", "local m = require 'm'\nfunction GET() return m end")
	for round, text := range []string{"two", "three"} {
		var all sync.WaitGroup
		for _, b := range s {
			b.Expect("a", []string{"one", "two"}[round])
			b.Has("a", "lib_m")
		}
		for _, b := range s {
			all.Go(func() {
				b.Must(b.Put("lib_m", "return '"+text+"'"))
				b.Must(b.Put("b", returns(text)))
			})
		}
		all.Wait()
		for _, b := range s {
			b.Expect("a", text)
			b.Expect("b", text)
		}
	}
	for _, b := range s {
		for object, want := range map[id.Object]uint64{"lib_m": 3, "a": 3, "b": 2} {
			if info := b.Info(object); info.Head != want {
				t.Errorf("%s has version %d of %s, want %d", b.ID, info.Head, object, want)
			}
		}
	}
}

// TestConcurrentClusterSaves checks that concurrent saves on several stations are serialized, and that every station gets every version.
func TestConcurrentClusterSaves(t *testing.T) {
	s := serverCluster(t, clustertest.NewMemory(), 3, "a.lua", returns("first"))
	for _, b := range s {
		b.Expect("a", "first")
	}
	const saves = 20
	var all sync.WaitGroup
	for _, b := range s {
		all.Go(func() {
			for n := range saves {
				text := returns(string(b.ID) + " " + string(rune('a'+n)))
				err := b.Put("a", text)
				// On a busy machine, a station can fall so far behind that it tells the client to try again.
				for began := time.Now(); errs.Is(err, errs.Unavailable) && time.Since(began) < testenv.Patience; {
					testenv.Backoff(began)
					err = b.Put("a", text)
				}
				if err != nil {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
	s[0].Must(s[0].Put("a", returns("last")))
	want := s[0].Versions("a")
	if len(want) != 3*saves+2 {
		t.Errorf("got %d versions, want %d", len(want), 3*saves+2)
	}
	for _, b := range s {
		b.Expect("a", "last")
		b.WantVersions("a", want...)
	}
}

// TestImportIntoACluster checks that the importing station becomes the object's home, and that all stations receive the object's source.
func TestImportIntoACluster(t *testing.T) {
	s := serverCluster(t, clustertest.NewMemory(), 2, "lib/m.lua", "return 'here'")
	other := newServer(t, "lib/m.lua", "return 1", "a.lua", "local m = require 'm'\nfunction GET() return m end")
	other.Expect("a", "1")
	other.Must(other.Put("lib_m", "return 'there'"))
	other.Expect("a", "there")
	s[1].Expect("lib_m", "not_found") // a module is not an object
	s[1].Has("lib_m")
	_, err := s[1].ImportAs("b", other.Export("a"))
	s[1].Must(err)
	for _, b := range s {
		b.Expect("b", "there")
		if home := b.Registry.Home("b"); home != "s2" {
			t.Errorf("home = %q, want s2", home)
		}
	}
}

// TestImportOfADeletedObjectIntoACluster checks that importing a deleted object restores the object and its versions on all
// stations, including a station that was down and a station that never had the object.
func TestImportOfADeletedObjectIntoACluster(t *testing.T) {
	shared := clustertest.NewMemory()
	s := serverCluster(t, shared, 3, "a.lua", returns("one"))
	s[1].Expect("a", "one")
	s[1].Must(s[1].Put("a", returns("two")))
	for _, b := range s {
		b.Expect("a", "two")
		b.Has("a")
	}
	whole := s[0].Export("a")
	s[2].Crash()
	s[0].Must(s[0].Put("a", returns("three"))) // the third station misses this version
	s[0].Must(s[0].Delete(t.Context(), "a", ""))
	s[1].Expect("a", "not_found")
	s[2].Boot()
	s = append(s, s[0].AddMember(shared))
	for round, b := range []*fixture{s[1], s[2], s[3]} {
		version := uint64(5 + 2*round)
		done, err := b.ImportAs("a", whole)
		if err != nil || done.Renumbered != version-2 {
			t.Fatalf("import on %s = %+v, %v; want version %d", b.ID, done, err, version)
		}
		l, _ := b.Registry.Ownership("a")
		if at := lineage.PositionOf(b.Info("a")); l.Home != b.ID || !l.IsOpen() || at.Epoch() != l.Epoch || l.FirstEpoch != l.Epoch {
			t.Errorf("replica position = %v, ownership = %+v", at, l)
		}
		for _, b := range s {
			testenv.Until(b.T, "the station has the import", func() bool {
				info := b.Info("a")
				return info.Head == version && lineage.IncarnationOf(info.Incarnation) == uint64(2+round)
			})
			b.Expect("a", "two")
			b.Has("a")
			b.WantVersions("a", returns("one"), returns("two"))
		}
		s[0].Must(s[0].Delete(t.Context(), "a", ""))
		for _, b := range s {
			b.Expect("a", "not_found")
		}
	}
}

// TestKilledAfterAnImportIntoACluster checks that if a station is killed after storing an import, it registers the object with
// the cluster on restart.
func TestKilledAfterAnImportIntoACluster(t *testing.T) {
	s := serverCluster(t, clustertest.NewMemory(), 2, "a.lua", returns("one"))
	s[1].Expect("a", "one")
	whole := s[1].Export("a")
	s[1].Must(s[1].Delete(t.Context(), "a", ""))
	s[0].Expect("a", "not_found")
	l, _ := s[1].Registry.Ownership("a")
	after := lineage.ImportAfter(s[1].Info("a"), 2, l.Epoch+1)
	var archived bytes.Buffer
	s[1].Must(archive.WriteAfter(&archived, after))
	archived.Write(whole)
	_, err := s[1].Storage.Import(t.Context(), "a", &archived)
	s[1].Must(err)
	s[1].Crash()
	s[1].Boot()
	for _, b := range s {
		b.Expect("a", "one")
		b.WantVersions("a", returns("one"))
	}
}

// TestHistory checks that both a new station and a returning station get the versions that they lack.
func TestHistory(t *testing.T) {
	shared := clustertest.NewMemory()
	s := serverCluster(t, shared, 2, "a.lua", returns("1"))
	s[1].Expect("a", "1")
	s[1].Crash()
	want := []string{returns("1")}
	for n := range 5 {
		want = append(want, returns(string(rune('2'+n))))
		s[0].Must(s[0].Put("a", want[len(want)-1]))
	}
	s[1].Boot()
	for _, b := range append(s, s[0].AddMember(shared)) {
		b.Expect("a", "6")
		b.WantVersions("a", want...)
	}
}

// TestHistoryAfterFullRestart checks that a station that starts before its peers waits for the versions that it missed.
func TestHistoryAfterFullRestart(t *testing.T) {
	s := serverCluster(t, clustertest.NewMemory(), 2, "a.lua", returns("1"))
	s[1].Expect("a", "1")
	s[1].Crash()
	s[0].Must(s[0].Put("a", returns("2")))
	s[0].Must(s[0].Put("a", returns("3")))
	s[0].Crash()
	var started sync.WaitGroup
	started.Go(s[1].Boot)
	time.Sleep(100 * time.Millisecond)
	s[0].Boot()
	started.Wait()
	s[1].Expect("a", "3")
	s[1].WantVersions("a", returns("1"), returns("2"), returns("3"))
}

// TestLogOfAJoin checks that a joining station logs only the versions that are saved while the station is running.
func TestLogOfAJoin(t *testing.T) {
	shared := clustertest.NewMemory()
	first := serverCluster(t, shared, 1, "a.lua", returns("one"), "lib/m.lua", "return 1")[0]
	first.Has("a", "lib_m")
	b := first.AddMember(shared)
	b.Expect("a", "one")
	b.Has("a", "lib_m")
	if log := b.Output.String(); strings.Contains(log, "is live") {
		t.Errorf("the log mentions versions from before the join:\n%s", log)
	}
	first.Must(first.Put("b", returns("b")))
	b.Expect("b", "b")
	testenv.Until(b.T, "the new version is logged", func() bool {
		return strings.Contains(b.Output.String(), `"script is live" object=b `)
	})
}

// TestPublishWaitsForNewerFile checks that a save over HTTP does not bring back an old page, but waits for the newer page that
// another station has saved.
func TestPublishWaitsForNewerFile(t *testing.T) {
	s := serverCluster(t, clustertest.NewMemory(), 2, "shop.lua", shows("old", "page.html"), "shop/page.html", "old")
	expectAll(s, "shop", "old old")
	s[1].Has("shop")
	s[1].Pause() // the station no longer follows the registry
	p := sources.Publication{Object: "shop", Text: []byte(shows("old", "page.html")), Files: map[string]string{"page.html": "new"}}
	_, err := s[0].Publish(t.Context(), p)
	s[0].Must(err)
	s[0].Expect("shop", "old new")
	testenv.Until(s[1].T, "the registry has the page", func() bool { return s[1].Behind("shop") })
	if err := s[1].Put("shop", shows("new", "page.html")); !errs.Is(err, errs.Unavailable) {
		t.Errorf("save without the new page: got %v, want Unavailable", err)
	}
	s[1].Resume()
	s[1].Must(s[1].Put("shop", shows("new", "page.html")))
	expectAll(s, "shop", "new new")
}

// TestGuardOnLaggingStation checks that a save is never compared with an outdated version.
func TestGuardOnLaggingStation(t *testing.T) {
	s := serverCluster(t, clustertest.NewMemory(), 2, "shop.lua", returns("one"))
	expectAll(s, "shop", "one")
	s[1].Has("shop")
	s[1].Pause()
	s[0].Must(s[0].Put("shop", returns("two")+"\nobject.migrations = { 'm' } function m() end"))
	testenv.Until(s[1].T, "the registry has the migration", func() bool { return s[1].Behind("shop") })
	if err := s[1].Put("shop", returns("three")); !errs.Is(err, errs.Unavailable) {
		t.Errorf("got %v, want Unavailable", err)
	}
	s[1].Resume()
	testenv.Until(s[1].T, "the station has caught up", func() bool { return !s[1].Behind("shop") })
	if err := s[1].Put("shop", returns("three")); err == nil || errs.From(err).Code != "past_migration" {
		t.Errorf("got %v, want past_migration", err)
	}
}
