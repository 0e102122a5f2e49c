package sources

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/cluster/clustertest"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/archive"
	"github.com/dbbasic/station/sdk/storage/storagetest"
	"github.com/dbbasic/station/sdk/testenv"
)

// stations starts a cluster of n stations, each with its own folder. The first station creates the cluster and has the given scripts.
func stations(t *testing.T, shared *clustertest.Memory, n int, files ...string) []*fixture {
	t.Helper()
	all := new(atomic.Pointer[[]*fixture])
	all.Store(&[]*fixture{})
	memberOf(t, shared, all, files...)
	for range n - 1 {
		memberOf(t, shared, all)
	}
	return *all.Load()
}

// memberOf adds a station with the given scripts to a cluster.
func memberOf(t *testing.T, shared *clustertest.Memory, all *atomic.Pointer[[]*fixture], files ...string) *fixture {
	t.Helper()
	testenv.Parallel(t)
	b := &fixture{
		t: t, dir: t.TempDir(), memory: storagetest.NewMemory(), log: &lockedLog{}, limits: quickLimits(), end: func() {},
		station: id.Station(fmt.Sprint("s", len(*all.Load())+1)), cluster: shared.Station(), members: all,
	}
	b.memory.OnCommit, b.memory.AfterCommit = hooked(&b.before), hooked(&b.after)
	for i := 0; i < len(files); i += 2 {
		b.write(files[i], files[i+1])
	}
	now := append(slices.Clone(*all.Load()), b)
	all.Store(&now)
	b.start()
	t.Cleanup(func() { b.end() })
	return b
}

// fetchVersions simulates Node.Versions of framework/cluster.
func (b *fixture) fetchVersions(ctx context.Context, object id.Object, after, before uint64) ([]storage.Version, error) {
	if s, _ := b.Registry.Source(object); after < s.Earlier { // a peer might still have the deleted versions
		b.t.Errorf("%s requested deleted versions of %s, starting at %d", b.station, object, after+1)
	}
	found := map[uint64]storage.Version{}
	alone := true
	for _, other := range *b.members.Load() {
		running := other.present.Load()
		if other == b || running == nil {
			continue
		}
		alone = false
		versions, err := running.VersionsBetween(ctx, object, after, before)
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

// has waits until the script files of the given objects hold their newest versions.
func (b *fixture) has(objects ...id.Object) {
	b.t.Helper()
	for _, object := range objects {
		b.until("the file of "+string(object)+" is up to date", func() bool {
			info := b.info(object)
			return info.Hash != "" && info.Working == info.Head
		})
	}
}

// TestChangesReachAllStations checks that a file edit, a save over HTTP and a deletion on one station take effect on all.
func TestChangesReachAllStations(t *testing.T) {
	s := stations(t, clustertest.NewMemory(), 3, "a.lua", returns("one"))
	everywhere := func(object id.Object, want string) {
		t.Helper()
		for _, b := range s {
			b.expect(object, want)
		}
	}
	everywhere("a", "one")
	s[1].has("a")
	s[1].save("a.lua", returns("two"))
	everywhere("a", "two")
	s[2].must(s[2].put("a", returns("three")))
	everywhere("a", "three")
	s[0].save("sub/b.lua", returns("b"))
	everywhere("sub_b", "b")
	for _, b := range s {
		b.until("the files hold the newest versions", func() bool {
			one, err1 := os.ReadFile(b.path("a.lua"))
			two, err2 := os.ReadFile(b.path("sub/b.lua"))
			return err1 == nil && err2 == nil && string(one) == returns("three") && string(two) == returns("b")
		})
	}
	s[1].must(s[1].Delete(t.Context(), "a", ""))
	everywhere("a", "not_found")
	for _, b := range s {
		b.until("the file is gone", func() bool { _, err := os.Stat(b.path("a.lua")); return os.IsNotExist(err) })
	}
	s[2].save("a.lua", returns("again"))
	everywhere("a", "again")
	for _, b := range s {
		b.wantVersions("sub_b", returns("b"))
		if info := b.info("a"); info.Head != 4 {
			t.Errorf("newest version of a = %d, want 4", info.Head)
		}
	}
}

// TestResetReplica checks that a replica whose data is reset keeps its versions and its incarnation, and continues to follow the
// registry.
func TestResetReplica(t *testing.T) {
	s := stations(t, clustertest.NewMemory(), 2, "a.lua", returns("one"))
	b := s[1]
	b.expect("a", "one")
	s[0].save("a.lua", returns("two"))
	b.expect("a", "two")
	b.has("a")
	reset := func() {
		t.Helper()
		_, err := b.Kernel.Yield(t.Context(), "a")
		b.must(err)
		b.must(b.Kernel.Reset(t.Context(), "a"))
		b.Kernel.Open("a", 1)
	}
	reset()
	b.expect("a", "two")
	b.end()
	b.start()
	b.expect("a", "two")
	b.wantVersions("a", returns("one"), returns("two"))

	// A crash during a reset may leave only the first versions. The remaining versions must be restored.
	info := b.info("a")
	first, err := b.Store.Version(t.Context(), "a", 1)
	b.must(err)
	b.must(b.Store.(faultyStore).Storage.Commit(t.Context(), []storage.Commit{{
		Object: "a", Incarnation: info.Incarnation + 1<<32, Sequence: info.Sequence + 1,
		Stamp: hlc.Stamp{Time: 1, Station: "s2"}, Version: &first, Position: 1,
	}})[0])
	b.end()
	b.start()
	b.expect("a", "two")
	b.until("both versions are stored", func() bool { return len(b.versions("a")) == 2 })

	s[0].save("a.lua", returns("three"))
	b.expect("a", "three")
	reset()
	s[0].must(s[0].Delete(t.Context(), "a", ""))
	b.expect("a", "not_found")
	s[0].save("a.lua", returns("again"))
	b.expect("a", "again")
	if got := lineage.IncarnationOf(b.info("a").Incarnation); got != 2 {
		t.Errorf("incarnation = %d, want 2", got)
	}
}

// TestSameFileOnAllStations checks that a script or module that is copied to all stations at once becomes a single version.
func TestSameFileOnAllStations(t *testing.T) {
	s := stations(t, clustertest.NewMemory(), 3, "lib/m.lua", "return 'one'", "a.lua", "local m = require 'm'\nfunction GET() return m end")
	for round, text := range []string{"two", "three"} {
		var all sync.WaitGroup
		for _, b := range s {
			b.expect("a", []string{"one", "two"}[round])
			b.has("a", "lib_m")
		}
		for _, b := range s {
			all.Go(func() {
				b.write("lib/m.lua", "return '"+text+"'")
				b.write("b.lua", returns(text))
			})
		}
		all.Wait()
		for _, b := range s {
			b.expect("a", text)
			b.expect("b", text)
		}
	}
	for _, b := range s {
		b.settle()
		for object, want := range map[id.Object]uint64{"lib_m": 3, "a": 3, "b": 2} {
			if info := b.info(object); info.Head != want {
				t.Errorf("%s has version %d of %s, want %d", b.station, info.Head, object, want)
			}
		}
	}
}

// TestOldFilesChangeNothing checks that a returning station is brought up to date and does not publish its outdated files.
func TestOldFilesChangeNothing(t *testing.T) {
	shared := clustertest.NewMemory()
	s := stations(t, shared, 2, "a.lua", returns("one"), "b.lua", returns("b"), "c.lua", returns("c"))
	for _, b := range s {
		b.expect("a", "one")
		b.expect("b", "b")
		b.expect("c", "c")
		b.has("a", "b", "c")
	}
	s[1].end()
	s[0].must(s[0].put("a", returns("two")))
	s[0].must(s[0].Delete(t.Context(), "b", ""))
	s[1].must(os.Remove(s[1].path("c.lua")))
	s[1].start()
	s[1].expect("a", "two")
	s[1].expect("b", "not_found")
	s[1].expect("c", "c")
	s[1].end() // restart again, this time with outdated files
	s[1].write("a.lua", returns("one"))
	s[1].write("b.lua", returns("b"))
	s[1].start()
	s[1].until("the file of a is up to date", func() bool { return s[1].file("a.lua") == returns("two") })
	s[1].until("the log explains what to do about b", func() bool { return strings.Contains(s[1].log.String(), "save it again") })
	for _, b := range s {
		b.settle()
		b.expect("a", "two")
		b.expect("b", "not_found")
		b.wantVersions("a", returns("one"), returns("two"))
	}
	s[1].save("b.lua", returns("b"))
	s[0].expect("b", "b")
}

// TestNoLeader checks that without a leader, a save is refused and an edited file stays pending, but startup and calls still work.
func TestNoLeader(t *testing.T) {
	shared := clustertest.NewMemory()
	s := stations(t, shared, 2, "a.lua", returns("one"))
	s[1].expect("a", "one")
	s[1].has("a")
	shared.SetLeader(false)
	if err := s[1].put("a", returns("two")); !errs.Is(err, errs.Unavailable) {
		t.Errorf("save without a leader: got %v, want Unavailable", err)
	}
	if err := s[1].Delete(t.Context(), "a", ""); !errs.Is(err, errs.Unavailable) {
		t.Errorf("deletion without a leader: got %v, want Unavailable", err)
	}
	s[1].save("a.lua", returns("three"))
	s[1].until("the edit is pending", func() bool { return s[1].storedError("a").Kind == Pending })
	s[1].expect("a", "one")
	s[1].end()
	s[1].start()
	s[1].expect("a", "one")
	shared.SetLeader(true)
	for _, b := range s {
		b.expect("a", "three")
		b.wantVersions("a", returns("one"), returns("three"))
	}
}

// TestConcurrentClusterSaves checks that concurrent saves on several stations are serialized, and that every station gets every version.
func TestConcurrentClusterSaves(t *testing.T) {
	s := stations(t, clustertest.NewMemory(), 3, "a.lua", returns("first"))
	for _, b := range s {
		b.expect("a", "first")
	}
	const saves = 20
	var all sync.WaitGroup
	for _, b := range s {
		all.Go(func() {
			for n := range saves {
				if err := b.put("a", returns(string(b.station)+" "+string(rune('a'+n)))); err != nil {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
	s[0].must(s[0].put("a", returns("last")))
	want := s[0].versions("a")
	if len(want) != 3*saves+2 {
		t.Errorf("got %d versions, want %d", len(want), 3*saves+2)
	}
	for _, b := range s {
		b.expect("a", "last")
		b.wantVersions("a", want...)
	}
}

// TestImportIntoACluster checks that the importing station becomes the object's home, and that all stations receive the object's source.
func TestImportIntoACluster(t *testing.T) {
	s := stations(t, clustertest.NewMemory(), 2, "lib/m.lua", "return 'here'")
	other := newFixture(t, "lib/m.lua", "return 1", "a.lua", "local m = require 'm'\nfunction GET() return m end")
	other.expect("a", "1")
	other.save("lib/m.lua", "return 'there'")
	other.expect("a", "there")
	archive, err := other.Store.(faultyStore).Export(t.Context(), "a")
	other.must(err)
	s[1].expect("lib_m", "not_found") // a module is not an object
	s[1].has("lib_m")
	done, err := s[1].Import(t.Context(), s[1].Store.(faultyStore), "b", archive)
	if err != nil || done.Version != 3 {
		t.Fatalf("Import = %+v, %v; want version 3", done, err)
	}
	for _, b := range s {
		b.expect("b", "here")
		if home := b.Registry.Home("b"); home != "s2" {
			t.Errorf("home = %q, want s2", home)
		}
	}
}

// TestImportOfADeletedObjectIntoACluster checks that importing a deleted object restores the object and its versions on all
// stations, including a station that was down and a station that never had the object.
func TestImportOfADeletedObjectIntoACluster(t *testing.T) {
	shared := clustertest.NewMemory()
	s := stations(t, shared, 3, "a.lua", returns("one"))
	s[1].expect("a", "one")
	s[1].must(s[1].put("a", returns("two")))
	for _, b := range s {
		b.expect("a", "two")
		b.has("a")
	}
	whole := s[0].export("a")
	s[2].end()
	s[0].must(s[0].put("a", returns("three"))) // the third station misses this version
	s[0].must(s[0].Delete(t.Context(), "a", ""))
	s[1].expect("a", "not_found")
	s[2].start()
	s = append(s, memberOf(t, shared, s[0].members))
	for round, b := range []*fixture{s[1], s[2], s[3]} {
		version := uint64(5 + 2*round)
		done, err := b.importAs("a", whole)
		if err != nil || done.Version != version {
			t.Fatalf("import on %s = %+v, %v; want version %d", b.station, done, err, version)
		}
		l, _ := b.Registry.Ownership("a")
		if at := lineage.PositionOf(b.info("a")); l.Home != b.station || !l.IsOpen() || at.Epoch() != l.Epoch || l.FirstEpoch != l.Epoch {
			t.Errorf("replica position = %v, ownership = %+v", at, l)
		}
		for _, b := range s {
			b.until("the station has the import", func() bool {
				info := b.info("a")
				return info.Head == version && lineage.IncarnationOf(info.Incarnation) == uint64(2+round)
			})
			b.expect("a", "two")
			b.has("a")
			b.wantVersions("a", returns("one"), returns("two"))
		}
		s[0].must(s[0].Delete(t.Context(), "a", ""))
		for _, b := range s {
			b.expect("a", "not_found")
		}
	}
}

// TestKilledAfterAnImportIntoACluster checks that if a station is killed after storing an import, it registers the object with
// the cluster on restart.
func TestKilledAfterAnImportIntoACluster(t *testing.T) {
	s := stations(t, clustertest.NewMemory(), 2, "a.lua", returns("one"))
	s[1].expect("a", "one")
	whole := s[1].export("a")
	s[1].must(s[1].Delete(t.Context(), "a", ""))
	s[0].expect("a", "not_found")
	l, _ := s[1].Registry.Ownership("a")
	after := lineage.ImportAfter(s[1].info("a"), 2, l.Epoch+1)
	var archived bytes.Buffer
	s[1].must(archive.WriteAfter(&archived, after))
	archived.Write(whole)
	_, err := s[1].Store.(faultyStore).Import(t.Context(), "a", &archived)
	s[1].must(err)
	s[1].end()
	s[1].start()
	for _, b := range s {
		b.expect("a", "one")
		b.wantVersions("a", returns("one"))
	}
}

// TestHistory checks that both a new station and a returning station get the versions that they lack.
func TestHistory(t *testing.T) {
	shared := clustertest.NewMemory()
	s := stations(t, shared, 2, "a.lua", returns("1"))
	s[1].expect("a", "1")
	s[1].end()
	want := []string{returns("1")}
	for n := range 5 {
		want = append(want, returns(string(rune('2'+n))))
		s[0].must(s[0].put("a", want[len(want)-1]))
	}
	s[1].start()
	for _, b := range append(s, memberOf(t, shared, s[0].members)) {
		b.expect("a", "6")
		b.wantVersions("a", want...)
	}
}

// TestHistoryAfterFullRestart checks that a station that starts before its peers waits for the versions that it missed.
func TestHistoryAfterFullRestart(t *testing.T) {
	s := stations(t, clustertest.NewMemory(), 2, "a.lua", returns("1"))
	s[1].expect("a", "1")
	s[1].end()
	s[0].must(s[0].put("a", returns("2")))
	s[0].must(s[0].put("a", returns("3")))
	s[0].end()
	var started sync.WaitGroup
	started.Go(s[1].start)
	time.Sleep(100 * time.Millisecond)
	s[0].start()
	started.Wait()
	s[1].expect("a", "3")
	s[1].wantVersions("a", returns("1"), returns("2"), returns("3"))
}

// TestJoinWithScripts checks that a joining station's existing scripts are neither published nor overwritten.
func TestJoinWithScripts(t *testing.T) {
	shared := clustertest.NewMemory()
	first := stations(t, shared, 1, "a.lua", returns("one"), "same.lua", returns("same"))[0]
	b := memberOf(t, shared, first.members, "a.lua", returns("mine"), "b.lua", returns("b"), "same.lua", returns("same"))
	b.expect("a", "one")
	b.expect("same", "same")
	b.until("the file is in conflict", func() bool { return b.storedError("a").Kind == Conflict })
	b.until("the new script is skipped", func() bool { return strings.Contains(b.log.String(), "joined the cluster; save it again") })
	if got := b.file("a.lua"); got != returns("mine") {
		t.Errorf("unexpected file content %q", got)
	}
	first.expect("a", "one")
	first.expect("b", "not_found")
	b.save("b.lua", returns("b"))
	first.expect("b", "b")
	first.wantVersions("a", returns("one"))
}

// TestLogOfAJoin checks that a joining station logs only the versions that are saved while the station is running.
func TestLogOfAJoin(t *testing.T) {
	shared := clustertest.NewMemory()
	first := stations(t, shared, 1, "a.lua", returns("one"), "lib/m.lua", "return 1")[0]
	first.has("a", "lib_m")
	b := memberOf(t, shared, first.members)
	b.expect("a", "one")
	b.has("a", "lib_m")
	if log := b.log.String(); strings.Contains(log, "is live") {
		t.Errorf("the log mentions versions from before the join:\n%s", log)
	}
	first.save("b.lua", returns("b"))
	b.expect("b", "b")
	b.until("the new version is logged", func() bool { return strings.Contains(b.log.String(), `"script is live" object=b `) })
}
