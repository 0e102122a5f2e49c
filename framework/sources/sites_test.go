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

// at is a script of a public object that has host names, written as Lua.
func at(names, text string) string {
	return "object.access = 'public'\nobject.host = " + names + "\n" + returns(text)
}

// wantSite compares which object has a name; "" if none has.
func (b *bench) wantSite(name string, want id.Object) {
	b.t.Helper()
	if got, err := b.Site(b.t.Context(), name); got != want || err != nil {
		b.t.Errorf("%s is %q, %v; want %q\n%s", name, got, err, want, b.log)
	}
}

// awaitSite waits until a name is an object's: a version serves a moment before its station has listed it.
func (b *bench) awaitSite(name string, want id.Object) {
	b.t.Helper()
	b.until(name+" is "+string(want), func() bool { got, err := b.Site(b.t.Context(), name); return got == want && err == nil })
}

// TestSiteNames: a name is the object's as soon as its script is saved, and free as soon as it is not.
func TestSiteNames(t *testing.T) {
	b := newBench(t, "shop.lua", at("{ 'shop.example.com', '192.168.1.20', '2001:db8::1' }", "one"), "other.lua", returns("other"),
		"lib/site.lua", "return function(object) object.host, object.access = 'by.example.com', 'public' end", "uses.lua", "require('site')(object)\n"+returns("uses"))
	for _, name := range []string{"shop.example.com", "shop.example.com.", "192.168.1.20", "2001:db8::1", "2001:db8:0::1"} {
		b.wantSite(name, "shop")
	}
	b.wantSite("by.example.com", "uses")
	b.wantSite("other.example.com", "")

	b.must(b.put("shop", at("'www.example.com'", "two")))
	b.wantSite("shop.example.com", "")
	b.wantSite("www.example.com", "shop")
	_, err := b.rollback("shop", 1)
	b.must(err)
	b.wantSite("shop.example.com", "shop")
	b.wantSite("www.example.com", "")
	b.rest()
	b.save("shop.lua", at("'www.example.com'", "broken")+" end")
	b.until("the file is refused", func() bool { return b.storedError("shop").Kind == Refused })
	b.wantSite("shop.example.com", "shop")
	b.restart()
	b.wantSite("shop.example.com", "shop")

	b.must(b.Delete(t.Context(), "shop", ""))
	b.wantSite("shop.example.com", "")
	b.must(b.put("other", at("'shop.example.com'", "other")))
	b.wantSite("shop.example.com", "other")
	b.must(os.Remove(b.path("other.lua")))
	b.awaitSite("shop.example.com", "")
}

// TestNameIsTaken: nobody saves a script with a name that another object has. A file that was refused for that is taken in
// once the name is free.
func TestNameIsTaken(t *testing.T) {
	b := newBench(t, "shop.lua", at("'shop.example.com'", "shop"), "other.lua", returns("other"))
	taken := at("{ 'other.example.com', 'Shop.example.com' }", "taken")
	e := errs.From(b.put("other", taken))
	if want := "`object.host` has shop.example.com, which is a name of the object shop already"; e == nil || e.Kind != errs.Source || e.Line != 2 || !strings.Contains(e.Message, want) {
		t.Errorf("another object takes the name: %+v", e)
	}
	if _, err := b.importAs("copy", b.export("shop")); !errs.Is(err, errs.Source) || !strings.Contains(err.Error(), "delete that object first") {
		t.Errorf("a copy takes the name: %v", err)
	}
	b.save("other.lua", taken)
	b.until("the file is refused", func() bool { return b.storedError("other").Kind == Refused })
	b.wantSite("other.example.com", "")
	b.must(b.put("shop", at("'shop.example.com'", "again")))
	b.wantSite("shop.example.com", "shop")
	b.must(b.put("shop", returns("none")))
	b.awaitSite("shop.example.com", "other")
	b.until("the trouble is over", func() bool { return b.storedError("other").Kind == "" })
}

// TestNameMoves: a file that gets another name takes its host name along, and nobody is told of a conflict.
func TestNameMoves(t *testing.T) {
	b := newBench(t, "shop.lua", at("'shop.example.com'", "shop"))
	b.rest()
	b.must(os.Rename(b.path("shop.lua"), b.path("store.lua")))
	b.expect("shop", "not_found")
	b.awaitSite("shop.example.com", "store")
	if log := b.log.String(); strings.Contains(log, "level=ERROR") {
		t.Errorf("the station says\n%s", log)
	}
}

// TestNameComesBack: an object whose file is away for a moment keeps its name.
func TestNameComesBack(t *testing.T) {
	b := newBench(t, "shop.lua", at("'shop.example.com'", "shop"), "c.lua", at("'c.example.com'", "c"))
	b.wantSite("shop.example.com", "shop")
	b.rest()
	b.together(func() {
		b.must(os.Rename(b.path("shop.lua"), b.path("away")))
		if err := b.put("other", at("{ 'shop.example.com', 'c.example.com' }", "other")); !errs.Is(err, errs.Source) {
			t.Errorf("another object takes the name of c: %v", err)
		}
		b.must(os.Rename(b.path("away"), b.path("shop.lua")))
	})
	b.awaitSite("shop.example.com", "shop")
}

// TestNamesAreSwapped: two files that change at once may have each other's names.
func TestNamesAreSwapped(t *testing.T) {
	const x, y = "{ 'x.example.com', 'www.x.example.com' }", "{ 'y.example.com', 'www.y.example.com' }"
	b := newBench(t, "a.lua", at(x, "a"), "b.lua", at(y, "b"))
	b.rest()
	b.together(func() {
		b.write("a.lua", at(y, "new a"))
		b.write("b.lua", at(x, "new b"))
	})
	b.expect("a", "new a")
	b.expect("b", "new b")
	for _, name := range []string{"x.example.com", "www.x.example.com"} {
		b.awaitSite(name, "b")
		b.awaitSite(strings.Replace(name, "x.e", "y.e", 1), "a")
	}

	// a file that is put back gives nothing up
	b.save("a.lua", at(x, "refused"))
	b.until("the file is refused", func() bool { return b.storedError("a").Kind == Refused })
	b.save("a.lua", at(y, "new a"))
	b.until("the trouble is over", func() bool { return b.storedError("a").Kind == "" })
	if err := b.put("c", at("'y.example.com'", "c")); !errs.Is(err, errs.Source) {
		t.Errorf("another object takes the name: %v", err)
	}

	b.save("d.lua", at("'y.example.com'", "d"))
	b.until("the new file is refused", func() bool { return b.storedError("d").Kind == Refused })
	b.must(b.put("a", returns("none")))
	b.awaitSite("y.example.com", "d")
}

// TestNamesSavedAtOnce: of many scripts with one name that are saved at once, one is.
func TestNamesSavedAtOnce(t *testing.T) {
	b := newBench(t)
	var all sync.WaitGroup
	var mu sync.Mutex
	var saved []id.Object
	for i := range 8 {
		all.Go(func() {
			object := id.Object(fmt.Sprint("a", i))
			err := b.put(object, at("'shop.example.com'", "one"))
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
		t.Fatalf("these were saved: %v", saved)
	}
	b.wantSite("shop.example.com", saved[0])
}

// TestTwoHaveAName: a start, and stations of a cluster on which two objects got a name at once, give it to the older one,
// and say so.
func TestTwoHaveAName(t *testing.T) {
	b := newBench(t, "z_older.lua", returns("one"))
	b.must(b.put("a_younger", returns("two")))
	b.rest()
	b.end()
	b.write("z_older.lua", at("'shop.example.com'", "older"))
	b.write("a_younger.lua", at("'shop.example.com'", "younger"))
	for range 2 {
		b.log = &lockedLog{}
		b.start()
		b.wantSite("shop.example.com", "z_older")
		if log := b.log.String(); !strings.Contains(log, "level=ERROR") || !strings.Contains(log, "host=shop.example.com found=z_older not_found=[a_younger]") {
			t.Errorf("the start says\n%s", log)
		}
		b.end()
	}
	b.start()
	b.must(b.put("z_older", at("'shop.example.com'", "newer")))
	b.wantSite("shop.example.com", "z_older")
	b.must(b.Delete(t.Context(), "z_older", ""))
	b.wantSite("shop.example.com", "a_younger")
}

// occupy holds the only slot in which scripts of a bench run, until the function that it gives is called.
func (b *bench) occupy() (release func()) {
	held, end := make(chan struct{}), make(chan struct{})
	go func() {
		_ = b.Kernel.Occupy(context.Background(), func(func()) { close(held); <-end }) // there is no error without a deadline
	}()
	<-held
	return func() { close(end) }
}

// TestQuestionsLoadNothing: whoever asks for names has the station load no script, also if one cannot be loaded.
func TestQuestionsLoadNothing(t *testing.T) {
	b := newBench(t, "shop.lua", "if env.get 'SLOW' then while true do end end\n"+at("'shop.example.com'", "shop"), "store.lua", at("'store.example.com'", "store"))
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
	if log := b.log.String(); strings.Count(log, "an object has no host name yet") != 1 {
		t.Errorf("the station does not say once that the script of shop does not load:\n%s", log)
	}
}

// TestNameWhileOthersLoad: visitors of one website do not wait for the script of another.
func TestNameWhileOthersLoad(t *testing.T) {
	b := newBench(t, "shop.lua", at("'shop.example.com'", "shop"), "other.lua", at("'other.example.com'", "other"))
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
		t.Errorf("the name of a script that loads is %q, %v", object, err)
	}
}

// TestNameOfLoadingScript: a name is not unknown while the script still loads that has it, and a script that took too long
// has its name later.
func TestNameOfLoadingScript(t *testing.T) {
	b := newBench(t, "shop.lua", at("'shop.example.com'", "shop"),
		"late.lua", "while time.now() < tonumber(env.get 'FAST' or 0) do end\n"+at("'late.example.com'", "late"))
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

// TestNamesInCluster: a name works on all stations, and if two of them save one at once, all give it to the same object.
func TestNamesInCluster(t *testing.T) {
	s := stations(t, clustertest.NewMemory(), 2, "shop.lua", at("'shop.example.com'", "shop"))
	for _, b := range s {
		b.awaitSite("shop.example.com", "shop")
	}
	if err := s[1].put("other", at("'shop.example.com'", "other")); !errs.Is(err, errs.Source) {
		t.Errorf("another station takes the name: %v", err)
	}

	older, younger := id.Object("z_older"), id.Object("a_younger")
	for s[1].locks.of(older) == s[1].locks.of(younger) {
		younger += "r"
	}
	s[1].relink(t.Context()) // else it may wait for what waits here
	follows := s[1].locks.of(older)
	follows.Lock()
	s[0].must(s[0].put(older, at("'new.example.com'", "older")))
	s[1].must(s[1].put(younger, at("'new.example.com'", "younger")))
	follows.Unlock()
	for _, b := range s {
		says := fmt.Sprintf("host=new.example.com found=%s not_found=[%s]", older, younger)
		b.until("the log has "+says, func() bool { return strings.Contains(b.log.String(), says) })
		b.wantSite("new.example.com", older)
	}
}
