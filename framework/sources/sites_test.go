package sources

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/sdk/cluster/clustertest"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// withHost returns the script of a public object. names is the Lua value of object.host.
func withHost(names, text string) string {
	return "object.access = 'public'\nobject.host = " + names + "\n" + returns(text)
}

// wantSite checks which object serves a host name. want is empty if no object should serve the name.
func (b *fixture) wantSite(name string, want id.Object) {
	b.t.Helper()
	if got, err := b.Site(b.t.Context(), name); got != want || err != nil {
		b.t.Errorf("Site(%s) = %q, %v; want %q\n%s", name, got, err, want, b.log)
	}
}

// awaitSite waits until an object serves a host name. A new version starts serving calls slightly before it is listed.
func (b *fixture) awaitSite(name string, want id.Object) {
	b.t.Helper()
	b.until(name+" is "+string(want), func() bool { got, err := b.Site(b.t.Context(), name); return got == want && err == nil })
}

// TestSiteNames checks that an object gets a host name as soon as a script declaring that name is saved, and releases the name as soon
// as the declaration is removed.
func TestSiteNames(t *testing.T) {
	b := newFixture(t, "shop.lua", withHost("{ 'shop.example.com', '192.168.1.20', '2001:db8::1' }", "one"), "other.lua", returns("other"),
		"lib/site.lua", "return function(object) object.host, object.access = 'by.example.com', 'public' end",
		"uses.lua", "require('site')(object)\n"+returns("uses"))
	for _, name := range []string{"shop.example.com", "shop.example.com.", "192.168.1.20", "2001:db8::1", "2001:db8:0::1"} {
		b.wantSite(name, "shop")
	}
	b.wantSite("by.example.com", "uses")
	b.wantSite("other.example.com", "")

	b.must(b.put("shop", withHost("'www.example.com'", "two")))
	b.wantSite("shop.example.com", "")
	b.wantSite("www.example.com", "shop")
	_, err := b.rollback("shop", 1)
	b.must(err)
	b.wantSite("shop.example.com", "shop")
	b.wantSite("www.example.com", "")
	b.settle()
	b.save("shop.lua", withHost("'www.example.com'", "broken")+" end")
	b.until("the file is refused", func() bool { return b.storedError("shop").Kind == Refused })
	b.wantSite("shop.example.com", "shop")
	b.restart()
	b.wantSite("shop.example.com", "shop")

	b.must(b.Delete(t.Context(), "shop", ""))
	b.wantSite("shop.example.com", "")
	b.must(b.put("other", withHost("'shop.example.com'", "other")))
	b.wantSite("shop.example.com", "other")
	b.must(os.Remove(b.path("other.lua")))
	b.awaitSite("shop.example.com", "")
}

// TestNameIsTaken checks that a script cannot be saved with another object's host name, and that a file refused for this reason is
// accepted once the name is free.
func TestNameIsTaken(t *testing.T) {
	b := newFixture(t, "shop.lua", withHost("'shop.example.com'", "shop"), "other.lua", returns("other"))
	taken := withHost("{ 'other.example.com', 'Shop.example.com' }", "taken")
	e := errs.From(b.put("other", taken))
	const want = "`object.host` lists shop.example.com, which already belongs to the object shop"
	if e == nil || e.Kind != errs.Source || e.Line != 2 || !strings.Contains(e.Message, want) {
		t.Errorf("save with a taken name: got %+v, want %q at line 2", e, want)
	}
	_, err := b.importAs("copy", b.export("shop")) // a copy does not serve the name
	b.must(err)
	b.wantSite("shop.example.com", "shop")
	_, err = b.Publish(t.Context(), Publication{Object: "blog", Text: []byte(withHost("'blog.example.com'", "")), Message: "[no-hosts]"})
	b.must(err)
	b.wantSite("blog.example.com", "blog") // a message cannot turn off the host names
	b.save("other.lua", taken)
	b.until("the file is refused", func() bool { return b.storedError("other").Kind == Refused })
	b.wantSite("other.example.com", "")
	b.must(b.put("shop", withHost("'shop.example.com'", "again")))
	b.wantSite("shop.example.com", "shop")
	b.must(b.put("shop", returns("none")))
	b.awaitSite("shop.example.com", "other")
	b.until("the source error is cleared", func() bool { return b.storedError("other").Kind == "" })
}

// TestNameMoves checks that a renamed script keeps its host name, and that no conflict is logged.
func TestNameMoves(t *testing.T) {
	b := newFixture(t, "shop.lua", withHost("'shop.example.com'", "shop"))
	b.settle()
	b.must(os.Rename(b.path("shop.lua"), b.path("store.lua")))
	b.expect("shop", "not_found")
	b.awaitSite("shop.example.com", "store")
	if log := b.log.String(); strings.Contains(log, "level=ERROR") {
		t.Errorf("unexpected error in the log:\n%s", log)
	}
}

// TestNameComesBack checks that an object keeps its host name when its file is missing briefly.
func TestNameComesBack(t *testing.T) {
	b := newFixture(t, "shop.lua", withHost("'shop.example.com'", "shop"), "c.lua", withHost("'c.example.com'", "c"))
	b.wantSite("shop.example.com", "shop")
	b.settle()
	b.together(func() {
		b.must(os.Rename(b.path("shop.lua"), b.path("away")))
		if err := b.put("other", withHost("{ 'shop.example.com', 'c.example.com' }", "other")); !errs.Is(err, errs.Source) {
			t.Errorf("save with the name of c: got %v, want a source error", err)
		}
		b.must(os.Rename(b.path("away"), b.path("shop.lua")))
	})
	b.awaitSite("shop.example.com", "shop")
}

// TestNamesAreSwapped checks that two files that change together can swap host names.
func TestNamesAreSwapped(t *testing.T) {
	const x, y = "{ 'x.example.com', 'www.x.example.com' }", "{ 'y.example.com', 'www.y.example.com' }"
	b := newFixture(t, "a.lua", withHost(x, "a"), "b.lua", withHost(y, "b"))
	b.settle()
	b.together(func() {
		b.write("a.lua", withHost(y, "new a"))
		b.write("b.lua", withHost(x, "new b"))
	})
	b.expect("a", "new a")
	b.expect("b", "new b")
	for _, name := range []string{"x.example.com", "www.x.example.com"} {
		b.awaitSite(name, "b")
		b.awaitSite(strings.Replace(name, "x.e", "y.e", 1), "a")
	}

	// Reverting a refused file must not release its names.
	b.save("a.lua", withHost(x, "refused"))
	b.until("the file is refused", func() bool { return b.storedError("a").Kind == Refused })
	b.save("a.lua", withHost(y, "new a"))
	b.until("the source error is cleared", func() bool { return b.storedError("a").Kind == "" })
	if err := b.put("c", withHost("'y.example.com'", "c")); !errs.Is(err, errs.Source) {
		t.Errorf("save with a taken name: got %v, want a source error", err)
	}

	b.save("d.lua", withHost("'y.example.com'", "d"))
	b.until("the new file is refused", func() bool { return b.storedError("d").Kind == Refused })
	b.must(b.put("a", returns("none")))
	b.awaitSite("y.example.com", "d")
}

// TestNamesSavedAtOnce checks that only one of many concurrent saves with the same host name succeeds.
func TestNamesSavedAtOnce(t *testing.T) {
	b := newFixture(t)
	var all sync.WaitGroup
	var mu sync.Mutex
	var saved []id.Object
	for i := range 8 {
		all.Go(func() {
			object := id.Object(fmt.Sprint("a", i))
			err := b.put(object, withHost("'shop.example.com'", "one"))
			if err != nil && !errs.Is(err, errs.Source) {
				t.Error(err)
			}
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				saved = append(saved, object)
			}
		})
	}
	all.Wait()
	if len(saved) != 1 {
		t.Fatalf("saved %v, want exactly one", saved)
	}
	b.wantSite("shop.example.com", saved[0])
}

// TestDuplicateName checks that if two objects declare the same host name at startup, the older object gets it and the clash is logged.
func TestDuplicateName(t *testing.T) {
	b := newFixture(t, "z_older.lua", returns("one"))
	b.must(b.put("a_younger", returns("two")))
	b.settle()
	b.end()
	b.write("z_older.lua", withHost("'shop.example.com'", "older"))
	b.write("a_younger.lua", withHost("'shop.example.com'", "younger"))
	for range 2 {
		b.log = &lockedLog{}
		b.start()
		b.wantSite("shop.example.com", "z_older")
		log := b.log.String()
		if !strings.Contains(log, "level=ERROR") || !strings.Contains(log, "host=shop.example.com found=z_older not_found=[a_younger]") {
			t.Errorf("the duplicate name was not logged:\n%s", log)
		}
		b.end()
	}
	b.start()
	b.must(b.put("z_older", withHost("'shop.example.com'", "newer")))
	b.wantSite("shop.example.com", "z_older")
	b.must(b.Delete(t.Context(), "z_older", ""))
	b.wantSite("shop.example.com", "a_younger")
}

// occupy holds the fixture's only script slot until release is called.
func (b *fixture) occupy() (release func()) {
	held, end := make(chan struct{}), make(chan struct{})
	go func() {
		_ = b.Kernel.Occupy(context.Background(), func(func()) { close(held); <-end }) // cannot fail without a deadline
	}()
	<-held
	return func() { close(end) }
}

// TestLookupsLoadNothing checks that host name lookups never load a script, even a script that failed to load earlier.
func TestLookupsLoadNothing(t *testing.T) {
	b := newFixture(t, "shop.lua", "if env.get 'SLOW' then while true do end end\n"+withHost("'shop.example.com'", "shop"),
		"store.lua", withHost("'store.example.com'", "store"))
	b.limits.VMs = 1
	for _, env := range []map[string]string{nil, {"SLOW": "yes"}} {
		b.end()
		b.env = env
		b.start()
		b.wantSite("store.example.com", "store")
		release := b.occupy()
		for i := range 1000 {
			b.wantSite(fmt.Sprint(i, ".example.com"), "")
		}
		release()
	}
	if log := b.log.String(); strings.Count(log, "to read its host names") != 1 {
		t.Errorf("the load failure of shop was not logged exactly once:\n%s", log)
	}
}

// TestNameWhileOthersLoad checks that visitors of one site do not wait for another site's script to load.
func TestNameWhileOthersLoad(t *testing.T) {
	b := newFixture(t, "shop.lua", withHost("'shop.example.com'", "shop"), "other.lua", withHost("'other.example.com'", "other"))
	b.end()
	b.limits.VMs = 1
	b.start()
	b.wantSite("shop.example.com", "shop")
	other, err := b.Find("other")
	b.must(err)
	release := b.occupy()
	defer release()
	other.Script = b.script("other.lua", other.Text)
	b.putSite(other)
	b.wantSite("shop.example.com", "shop")
	ctx, gone := context.WithCancel(t.Context())
	gone()
	if object, err := b.Site(ctx, "other.example.com"); !errs.Is(err, errs.Unavailable) {
		t.Errorf("Site while its script is loading = %q, %v; want Unavailable", object, err)
	}
}

// TestNameOfLoadingScript checks that a lookup waits for a script that is still loading, and that a script whose load timed out gets its
// name later.
func TestNameOfLoadingScript(t *testing.T) {
	b := newFixture(t, "shop.lua", withHost("'shop.example.com'", "shop"),
		"late.lua", "while time.now() < tonumber(env.get 'FAST' or 0) do end\n"+withHost("'late.example.com'", "late"))
	b.wantSite("shop.example.com", "shop")
	b.end()
	b.limits.VMs = 1
	b.start()
	s, err := b.Find("shop")
	b.must(err)
	release := b.occupy()
	b.dropSite("shop")
	s.Script = b.script("shop.lua", s.Text)
	b.putSite(s)
	time.AfterFunc(50*time.Millisecond, release)
	b.wantSite("shop.example.com", "shop")

	b.end()
	fast := time.Now().Add(luahost.LoadTime + 300*time.Millisecond)
	b.env = map[string]string{"FAST": fmt.Sprintf("%d.%06d", fast.Unix(), fast.Nanosecond()/1000)}
	b.start()
	b.awaitSite("late.example.com", "late")
}

// TestNamesInCluster checks that a host name works on all stations, and that all stations agree on the name's owner when two stations
// claim the name concurrently.
func TestNamesInCluster(t *testing.T) {
	s := stations(t, clustertest.NewMemory(), 2, "shop.lua", withHost("'shop.example.com'", "shop"))
	for _, b := range s {
		b.awaitSite("shop.example.com", "shop")
	}
	if err := s[1].put("other", withHost("'shop.example.com'", "other")); !errs.Is(err, errs.Source) {
		t.Errorf("save with a taken name on another station: got %v, want a source error", err)
	}

	older, younger := id.Object("z_older"), id.Object("a_younger")
	for s[1].locks.of(older) == s[1].locks.of(younger) {
		younger += "r"
	}
	s[1].relink(t.Context()) // otherwise a pending relink could block on the lock taken below
	follows := s[1].locks.of(older)
	follows.Lock()
	s[0].must(s[0].put(older, withHost("'new.example.com'", "older")))
	s[1].must(s[1].put(younger, withHost("'new.example.com'", "younger")))
	follows.Unlock()
	for _, b := range s {
		want := fmt.Sprintf("host=new.example.com found=%s not_found=[%s]", older, younger)
		b.until("the log has "+want, func() bool { return strings.Contains(b.log.String(), want) })
		b.wantSite("new.example.com", older)
	}
}
