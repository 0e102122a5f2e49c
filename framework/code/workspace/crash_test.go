package workspace_test

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

// rejectBases fails the commits that record a new base, as if the station had crashed just before them.
var rejectBases = new(hook(func(batch []storage.Commit) error {
	if slices.ContainsFunc(batch, func(c storage.Commit) bool {
		return strings.HasSuffix(string(c.Object), "workspace") && !strings.Contains(string(c.State[0].Value), "pushing")
	}) {
		return errs.New(errs.Invalid, "", "The station has crashed.")
	}
	return nil
}))

// TestKilledBeforeTheBase checks that a change survives a crash before its base is stored, and that the file can be changed back afterward.
func TestKilledBeforeTheBase(t *testing.T) {
	for name, c := range map[string]struct {
		change func(b *fixture) error
		want   string
	}{
		"commit only":     {func(b *fixture) error { return b.PutUnwritten("a", returns("two")) }, "two"},
		"commit and file": {func(b *fixture) error { return b.Put("a", returns("two")) }, "two"},
		"edit":            {func(b *fixture) error { b.Save("a.lua", returns("two")); return nil }, "two"},
		"removed file":    {func(b *fixture) error { return os.Remove(b.Path("a.lua")) }, "not_found"},
		"deletion":        {func(b *fixture) error { return b.DeleteObject("a") }, "not_found"},
	} {
		t.Run(name, func(t *testing.T) {
			b := newWorkspace(t, "a.lua", returns("one"), "other.lua", returns("other"))
			b.Before.Store(rejectBases)
			b.Must(c.change(b))
			b.Expect("a", c.want)
			b.Crash()
			b.Before.Store(nil)
			b.Boot()
			b.WantServed("a", c.want)
			if c.want == "two" {
				b.WantFile("a.lua", returns("two"))
				b.WantVersions("a", returns("one"), returns("two"))
			}
			b.Save("a.lua", returns("one"))
			b.AwaitScan()
			b.WantFile("a.lua", returns("one"))
			b.Expect("a", "one")
		})
	}
}

func TestEditAfterALostBase(t *testing.T) {
	for _, next := range []string{"one", "three"} {
		b := newWorkspace(t, "a.lua", returns("one"))
		b.Before.Store(rejectBases)
		b.Save("a.lua", returns("two"))
		b.Expect("a", "two")
		b.Crash()
		b.Before.Store(nil)
		b.Write("a.lua", returns(next))
		b.Boot()
		b.WantServed("a", next)
	}
}

// TestEmptyFolderAtStartup checks that an empty folder is filled from storage, whereas a single missing file is a removal.
func TestEmptyFolderAtStartup(t *testing.T) {
	files := flatten(project("one"))
	b := newWorkspace(t, append(files, "removed.lua", returns("removed"))...)
	takeOver(b, files...)
	b.WantServed("removed", "not_found")
	takeOver(b)
	b.WantServed("shop_front", "module one, page one, style one")
	wantFolder(b, files...)
	if head := b.Info("shop_front").Head; head != 1 || !strings.Contains(b.Output.String(), "station rm") {
		t.Errorf("got version %d, want 1 and a warning", head)
	}
	b.Save("shop/front/page.html", "page two")
	b.Save("lib/site.css", "style two")
	b.Expect("shop_front", "module one, page two, style two")
}

// TestStorageLosesCommits checks that a file is stored again, rather than deleted or replaced, if it is the only copy of its script.
func TestStorageLosesCommits(t *testing.T) {
	for name, kept := range map[string]func(b *fixture) error{
		"nothing":        func(*fixture) error { return nil },
		"older version":  func(b *fixture) error { return b.Put("a", returns("one")) },
		"older deletion": func(b *fixture) error { return errors.Join(b.Put("a", returns("one")), b.DeleteObject("a")) },
	} {
		t.Run(name, func(t *testing.T) {
			b := newWorkspace(t)
			b.Must(kept(b))
			b.Pause()
			b.Write("a.lua", returns("only copy"))
			b.Must(b.Workspace.StoreBase(t.Context(), "a", "a.lua", returns("only copy"), 9))
			b.Restart()
			b.WantFile("a.lua", returns("only copy"))
			b.WantServed("a", "only copy")
			b.Must(b.Put("a", returns("next")))
			b.WantFile("a.lua", returns("next"))
		})
	}
}
