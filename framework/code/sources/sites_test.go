package sources_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/backup/archives"
	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/code/workspace/workspacetest"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/sdk/cluster/clustertest"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestSiteNames checks that an object gets a host name as soon as a script declaring that name is saved, and releases the name as soon
// as the declaration is removed.
func TestSiteNames(t *testing.T) {
	b := newWorkspace(t, "shop.lua", withHost("{ 'shop.example.com', '192.168.1.20', '2001:db8::1' }", "one"),
		"other.lua", returns("other"),
		"lib/site.lua", "return function(object) object.host, object.access = 'by.example.com', 'public' end",
		"uses.lua", "require('site')(object)\n"+returns("uses"))
	for _, name := range []string{"shop.example.com", "shop.example.com.", "192.168.1.20", "2001:db8::1", "2001:db8:0::1"} {
		b.WantSite(name, "shop")
	}
	b.WantSite("by.example.com", "uses")
	b.WantSite("other.example.com", "")

	b.Must(b.Put("shop", withHost("'www.example.com'", "two")))
	b.WantSite("shop.example.com", "")
	b.WantSite("www.example.com", "shop")
	_, err := b.RollBackTo("shop", 1)
	b.Must(err)
	b.WantSite("shop.example.com", "shop")
	b.WantSite("www.example.com", "")
	b.AwaitScan()
	b.Save("shop.lua", withHost("'www.example.com'", "broken")+" end")
	testenv.Until(b.T, "the file is refused", func() bool { return b.Errors.Of("shop").Kind == sources.Refused })
	b.WantSite("shop.example.com", "shop")
	b.Restart()
	b.WantSite("shop.example.com", "shop")

	b.Must(b.Delete(t.Context(), "shop", ""))
	b.WantSite("shop.example.com", "")
	b.Must(b.Put("other", withHost("'shop.example.com'", "other")))
	b.WantSite("shop.example.com", "other")
	b.Must(os.Remove(b.Path("other.lua")))
	b.AwaitSite("shop.example.com", "")
}

// TestNameIsTaken checks that a script cannot be saved with another object's host name, and that a file refused for this reason is
// accepted once the name is free.
func TestNameIsTaken(t *testing.T) {
	b := newWorkspace(t, "shop.lua", withHost("'shop.example.com'", "shop"), "other.lua", returns("other"))
	taken := withHost("{ 'other.example.com', 'Shop.example.com' }", "taken")
	e := errs.From(b.Put("other", taken))
	const want = "`object.host` lists shop.example.com, which already belongs to the object shop"
	if e == nil || e.Kind != errs.Source || e.Line != 2 || !strings.Contains(e.Message, want) {
		t.Errorf("save with a taken name: got %+v, want %q at line 2", e, want)
	}
	how := archives.Restoration{Object: "copy", Path: "copy.lua", Head: 1, WithoutHosts: true}
	_, err := b.Archives.Restore(t.Context(), how, bytes.NewReader(b.Export("shop")))
	b.Must(err)
	b.WantSite("shop.example.com", "shop")
	p := sources.Publication{Object: "blog", Text: []byte(withHost("'blog.example.com'", "")), Message: "[no-hosts]"}
	_, err = b.Publish(t.Context(), p)
	b.Must(err)
	b.WantSite("blog.example.com", "blog") // a message cannot turn off the host names
	b.Save("other.lua", taken)
	testenv.Until(b.T, "the file is refused", func() bool { return b.Errors.Of("other").Kind == sources.Refused })
	b.WantSite("other.example.com", "")
	b.Must(b.Put("shop", withHost("'shop.example.com'", "again")))
	b.WantSite("shop.example.com", "shop")
	b.Must(b.Put("shop", returns("none")))
	b.AwaitSite("shop.example.com", "other")
	testenv.Until(b.T, "the source error is cleared", func() bool { return b.Errors.Of("other").Kind == "" })
}

// TestNamesSavedAtOnce checks that only one of many concurrent saves with the same host name succeeds.
func TestNamesSavedAtOnce(t *testing.T) {
	b := newServer(t)
	var all sync.WaitGroup
	var mu sync.Mutex
	var saved []id.Object
	for i := range 8 {
		all.Go(func() {
			object := id.Object(fmt.Sprint("a", i))
			err := b.Put(object, withHost("'shop.example.com'", "one"))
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
	b.WantSite("shop.example.com", saved[0])
}

// TestDuplicateName checks that if two objects declare the same host name at startup, the older object gets it and the clash is logged.
func TestDuplicateName(t *testing.T) {
	const text = `object.access = "public" object.host = env.get("HOST") function GET() end`
	b := newWorkspace(t, "z_older.lua", text)
	b.Must(b.Put("a_younger", text))
	b.AwaitScan()
	b.Crash()
	b.Env = map[string]string{"HOST": "shop.example.com"}
	for range 2 {
		b.Output = &workspacetest.LockedLog{}
		b.Boot()
		b.WantSite("shop.example.com", "z_older")
		log := b.Output.String()
		if !strings.Contains(log, "level=ERROR") || !strings.Contains(log, "host=shop.example.com found=z_older not_found=[a_younger]") {
			t.Errorf("the duplicate name was not logged:\n%s", log)
		}
		b.Crash()
	}
	b.Boot()
	b.Must(b.Put("z_older", withHost("'shop.example.com'", "newer")))
	b.WantSite("shop.example.com", "z_older")
	b.Must(b.Delete(t.Context(), "z_older", ""))
	b.WantSite("shop.example.com", "a_younger")
}

// TestNamesSwappedWhileStopped checks that files which the guard refuses one at a time go live together after the start.
func TestNamesSwappedWhileStopped(t *testing.T) {
	b := newWorkspace(t, "a.lua", withHost("'a.example.com'", "a"), "b.lua", withHost("'b.example.com'", "b"))
	b.Crash()
	b.Write("a.lua", withHost("'b.example.com'", "a"))
	b.Write("b.lua", withHost("'a.example.com'", "b"))
	b.Boot()
	testenv.Until(b.T, "both files are live", func() bool { return len(b.Errors.All()) == 0 })
	b.WantSite("a.example.com", "b")
	b.WantSite("b.example.com", "a")
}

// occupy holds the fixture's only script slot until release is called.
func occupy(b *fixture) (release func()) {
	held, end := make(chan struct{}), make(chan struct{})
	go func() {
		_ = b.Kernel.Occupy(context.Background(), func(func()) { close(held); <-end }) // cannot fail without a deadline
	}()
	<-held
	return func() { close(end) }
}

// TestLookupsLoadNothing checks that host name lookups never load a script, even a script that failed to load earlier.
func TestLookupsLoadNothing(t *testing.T) {
	b := newServer(t, "shop.lua", "if env.get 'SLOW' then while true do end end\n"+withHost("'shop.example.com'", "shop"),
		"store.lua", withHost("'store.example.com'", "store"))
	b.KernelLimits.VMs = 1
	for _, env := range []map[string]string{nil, {"SLOW": "yes"}} {
		b.Crash()
		b.Env = env
		b.Boot()
		b.WantSite("store.example.com", "store")
		release := occupy(b)
		for i := range 1000 {
			b.WantSite(fmt.Sprint(i, ".example.com"), "")
		}
		release()
	}
	if log := b.Output.String(); strings.Count(log, "to read its host names") != 1 {
		t.Errorf("the load failure of shop was not logged exactly once:\n%s", log)
	}
}

// TestNameWhileOthersLoad checks that visitors of one site do not wait for another site's script to load.
func TestNameWhileOthersLoad(t *testing.T) {
	b := newServer(t, "shop.lua", withHost("'shop.example.com'", "shop"), "other.lua", withHost("'other.example.com'", "other"))
	b.Crash()
	b.KernelLimits.VMs = 1
	b.Boot()
	b.WantSite("shop.example.com", "shop")
	other, err := b.Find("other")
	b.Must(err)
	release := occupy(b)
	defer release()
	other.Script = b.NewScript("other.lua", other.Text)
	b.Sites.Put(other.Object, other.Script)
	b.WantSite("shop.example.com", "shop")
	ctx, gone := context.WithCancel(t.Context())
	gone()
	if object, err := b.Sites.Site(ctx, "other.example.com"); !errs.Is(err, errs.Unavailable) {
		t.Errorf("Site while its script is loading = %q, %v; want Unavailable", object, err)
	}
}

// TestNameOfLoadingScript checks that a lookup waits for a script that is still loading, and that a script whose load timed out gets its
// name later.
func TestNameOfLoadingScript(t *testing.T) {
	b := newServer(t, "shop.lua", withHost("'shop.example.com'", "shop"),
		"late.lua", "while time.now() < tonumber(env.get 'FAST' or 0) do end\n"+withHost("'late.example.com'", "late"))
	b.WantSite("shop.example.com", "shop")
	b.Crash()
	b.KernelLimits.VMs = 1
	b.Boot()
	s, err := b.Find("shop")
	b.Must(err)
	release := occupy(b)
	b.Sites.Drop("shop")
	s.Script = b.NewScript("shop.lua", s.Text)
	b.Sites.Put(s.Object, s.Script)
	time.AfterFunc(50*time.Millisecond, release)
	b.WantSite("shop.example.com", "shop")

	b.Crash()
	fast := time.Now().Add(luahost.LoadTime + 300*time.Millisecond)
	b.Env = map[string]string{"FAST": fmt.Sprintf("%d.%06d", fast.Unix(), fast.Nanosecond()/1000)}
	b.Boot()
	b.AwaitSite("late.example.com", "late")
}

// TestNamesInCluster checks that a host name works on all stations, and that all stations agree on the name's owner when two stations
// claim the name concurrently.
func TestNamesInCluster(t *testing.T) {
	s := serverCluster(t, clustertest.NewMemory(), 2, "shop.lua", withHost("'shop.example.com'", "shop"))
	for _, b := range s {
		b.AwaitSite("shop.example.com", "shop")
	}
	if err := s[1].Put("other", withHost("'shop.example.com'", "other")); !errs.Is(err, errs.Source) {
		t.Errorf("save with a taken name on another station: got %v, want a source error", err)
	}

	older, younger := id.Object("z_older"), id.Object("a_younger")
	for s[1].LockOf(older) == s[1].LockOf(younger) {
		younger += "r"
	}
	sources.NewEditor(s[1].Manager).Together(t.Context(), func() {}) // otherwise a pending relink could block on the lock taken below
	follows := s[1].LockOf(older)
	follows.Lock()
	s[0].Must(s[0].Put(older, withHost("'new.example.com'", "older")))
	s[1].Must(s[1].Put(younger, withHost("'new.example.com'", "younger")))
	follows.Unlock()
	for _, b := range s {
		want := fmt.Sprintf("host=new.example.com found=%s not_found=[%s]", older, younger)
		testenv.Until(b.T, "the log has "+want, func() bool { return strings.Contains(b.Output.String(), want) })
		b.WantSite("new.example.com", older)
	}
}
