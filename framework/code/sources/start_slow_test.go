//go:build slow || soak || race

package sources_test

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestStartWithRejectedCommits checks that an object still serves its stored version when storage rejects its commits.
func TestStartWithRejectedCommits(t *testing.T) {
	b := newWorkspace(t, "a.lua", returns("one"), "good.lua", returns("good"))
	b.AwaitScan()
	b.Crash()
	b.Before.Store(new(hook(func(batch []storage.Commit) error {
		if slices.ContainsFunc(batch, func(c storage.Commit) bool { return c.Object == "a" }) {
			return errs.New(errs.Fenced, "", "The object belongs to others.")
		}
		return nil
	})))
	b.Write("a.lua", returns("two"))
	b.Boot()
	b.Expect("good", "good")
	b.Expect("a", "one")
	m := summary(b, "a")
	if m.SourceError == nil || m.SourceError.Serving != 1 || !strings.Contains(m.SourceError.Message, "belongs to others") {
		t.Errorf("metadata = %+v, source error = %+v", m, m.SourceError)
	}
}

// TestStartWithoutStorage checks that startup succeeds while storage rejects all changes, and that objects enter service once storage
// accepts changes again.
func TestStartWithoutStorage(t *testing.T) {
	full := hook(func([]storage.Commit) error { return errs.New(errs.Unavailable, "", "The disk is full.") })
	b := newWorkspace(t)
	b.Crash()
	b.Write("a.lua", returns("one"))
	b.Write("b.lua", returns("two"))
	b.Before.Store(&full)
	b.Boot()
	awaitOutOfService(b, "a")
	if got := b.Errors.Of("b"); !strings.Contains(got.Message, "disk is full") {
		t.Errorf("unexpected source error %+v", got)
	}
	b.Before.Store(nil)
	b.Expect("a", "one")
	b.Expect("b", "two")
}

// TestStartWithAnUnreadableFile checks that an object or module whose file and stored version are both unreadable recovers once storage
// does.
func TestStartWithAnUnreadableFile(t *testing.T) {
	b := newWorkspace(t, "a.lua", returns("one"), "uses.lua", "require 'm'\n"+returns("uses"), "lib/m.lua", "return {}")
	b.AwaitScan()
	b.Crash()
	for _, name := range []string{"a.lua", "lib/m.lua"} {
		b.Must(os.Remove(b.Path(name)))
		b.Must(os.Symlink(b.Dir, b.Path(name)))
	}
	b.Write("uses.lua", "require 'm'\n"+returns("used"))
	b.Lose("a", 1, errUnreadable)
	b.Lose("lib_m", 1, errUnreadable)
	b.Boot()
	awaitOutOfService(b, "a")
	awaitOutOfService(b, "uses")
	if log := b.Output.String(); strings.Count(log, "level=ERROR") != 3 || strings.Count(log, "module is out of service") != 1 {
		t.Errorf("want errors for two objects and one module, got:\n%s", log)
	}
	attempts := b.Lost.Attempts.Load()
	testenv.Until(b.T, "all are retried", func() bool { return b.Lost.Attempts.Load() > attempts+6 })
	awaitOutOfService(b, "a")
	b.Lost.Clear()
	b.Expect("a", "one")
	b.Expect("uses", "used")
	for _, object := range []id.Object{"a", "lib_m"} {
		testenv.Until(b.T, "the error is about the file", func() bool {
			got := b.Errors.Of(object)
			return got.Kind == sources.Refused && got.Serving == 1 && strings.Contains(got.Message, "the file cannot be read")
		})
	}
	b.Must(os.Remove(b.Path("a.lua")))
	b.Write("a.lua", returns("two"))
	b.Expect("a", "two")
}
