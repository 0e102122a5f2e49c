package sources_test

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/dbbasic/station/framework/code/sites"
	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/observe/logs"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

func metadata(b *fixture, object id.Object) sources.Metadata {
	b.T.Helper()
	m, err := b.Reader.Metadata(b.T.Context(), operator, object)
	b.Must(err)
	return m
}

// TestMetadata checks that the metadata includes the script's declarations and a summary of the stored object.
func TestMetadata(t *testing.T) {
	text := `object = { name = "Notes", version = 1.5, author = "ada", actions = { "clear" },
	  tags = { "a", "b" }, nested = { x = { y = json.null } },
	  fn = print, nan = 0/0, huge = string.rep("x", 70000), [1] = "no field" }
	function clear() end
	function GET() state.set("k", 1) log.info("one") end`
	b := newServer(t, "sub/notes.lua", text)
	b.Expect("sub_notes", "")
	want := sources.Metadata{
		Object: "sub_notes", Path: "sub/notes.lua", Version: 1, Hash: storage.Hash([]byte(text)),
		Declared: []byte(`{"actions":["clear"],"author":"ada","name":"Notes","nested":{"x":{"y":null}},"tags":["a","b"],"version":"1.5"}`),
		Methods:  []string{"GET", "HEAD", "POST", "OPTIONS"}, Versions: 1, Keys: []string{"k"},
	}
	got := metadata(b, "sub_notes")
	want.Entries = got.Entries // b.expect might have called the object several times
	if d := cmp.Diff(want, got); d != "" || got.Entries == 0 {
		t.Errorf("%d entries; (-want +got):\n%s", got.Entries, d)
	}
	for object, kind := range map[id.Object]errs.Kind{"none": errs.NotFound, "A": errs.Invalid, "../a": errs.Invalid} {
		if _, err := b.Reader.Metadata(t.Context(), id.Caller{}, object); !errs.Is(err, kind) {
			t.Errorf("%s: %v", object, err)
		}
	}
	b.Must(b.Put("plain", returns("plain")))
	b.Expect("plain", "plain")
	testenv.Until(b.T, "it is listed", func() bool { _, err := b.Find("plain"); return err == nil }) // calls work just before it is listed
	if got := metadata(b, "plain"); got.Declared != nil || got.SourceError != nil || got.Keys != nil {
		t.Errorf("metadata of a script without declarations = %+v", got)
	}
}

// TestMetadataIsBounded checks that declarations, log entries and keys are truncated at their limits, and that the metadata reports this.
func TestMetadataIsBounded(t *testing.T) {
	b := newServer(t, "a.lua", `object = {}
	for i = 1, 100 do object["f" .. i] = string.rep("x", 1000) end
	function GET()
	  local before = #state.keys()
	  for i = 1, 250 do state.set("k" .. (before + i), i) log.info("x") end
	  return tostring(#state.keys())
	end`)
	for n := 250; n <= 1250; n += 250 {
		r, err := b.Kernel.Invoke(t.Context(), model.Call{Object: "a", Method: "GET", RequestID: "r"})
		if err != nil || string(r.Body) != fmt.Sprint(n) {
			t.Fatalf("%d keys: %s, %v", n, r.Body, err)
		}
		m := metadata(b, "a")
		bound := min(n, sources.MaxCounted)
		if len(m.Keys) != bound || m.Entries != uint64(bound) || m.MoreKeys != (n > bound) || m.MoreEntries != (n > bound) ||
			!slices.IsSorted(m.Keys) {
			t.Errorf("with %d of each: got %d keys (more %v) and %d entries (more %v)",
				n, len(m.Keys), m.MoreKeys, m.Entries, m.MoreEntries)
		}
		var fields map[string]string
		if err := json.Unmarshal(m.Declared, &fields); err != nil || len(m.Declared) > sites.MaxDeclared || len(fields) < 60 {
			t.Errorf("declarations have %d bytes and %d fields, error %v", len(m.Declared), len(fields), err)
		}
	}
}

// TestMetadataCountsVersions checks that Versions counts the versions of the current incarnation, regardless of their numbers.
func TestMetadataCountsVersions(t *testing.T) {
	b := newServer(t)
	number := 0
	for incarnation, versions := range []int{1, 3, 1, 7, 2} {
		for n := 1; n <= versions; n++ {
			number++
			b.Must(b.Put("a", returns(fmt.Sprint(number))))
			if m := metadata(b, "a"); m.Versions != uint64(n) || m.Version != uint64(number) {
				t.Errorf("incarnation %d: want %d versions up to number %d, got %d up to %d",
					incarnation+1, n, number, m.Versions, m.Version)
			}
		}
		b.Must(b.DeleteObject("a"))
	}
}

// TestMetadataOfABusyObject checks that Metadata does not wait for a call in progress.
func TestMetadataOfABusyObject(t *testing.T) {
	b := newServer(t, "a.lua", "function GET() state.set('n', 1) return 'done' end")
	entered, leave := make(chan struct{}), make(chan struct{})
	b.Before.Store(new(hook(func(batch []storage.Commit) error {
		if batch[0].Object == "a" {
			close(entered)
			<-leave
		}
		return nil
	})))
	responses := make(chan string, 1)
	go func() { responses <- b.Get("a") }()
	<-entered
	if m := metadata(b, "a"); m.Version != 1 || len(m.Methods) != 3 || len(m.Keys) != 0 {
		t.Errorf("unexpected metadata: %+v", m)
	}
	close(leave)
	if got := <-responses; got != "done" {
		t.Errorf("the call returned %q, want done", got)
	}
}

// TestReadsOfModules checks that a module can be read like an object, but not called, tested or saved.
func TestReadsOfModules(t *testing.T) {
	b := newServer(t, "lib/util/m.lua", "return 1", "a.lua", "require 'util.m'\n"+returns("a"))
	b.Must(b.Put("lib_util_m", "return 2"))
	h := b.Manager
	ctx := t.Context()
	const m = id.Object("lib_util_m")
	testenv.Until(b.T, "the module's source is the newest", func() bool {
		s, _, err := h.Source(m)
		b.Must(err)
		return s.Version == 2 && string(s.Text) == "return 2" && s.Hash == storage.Hash(s.Text)
	})
	list, err := h.Reader.Versions(ctx, storage.VersionsQuery{Object: m, Limit: 10})
	if err != nil || len(list) != 2 {
		t.Errorf("versions: %v, %v", list, err)
	}
	if v, _, err := h.Reader.Version(ctx, m, 1); err != nil || string(v.Text) != "return 1" {
		t.Errorf("version 1: %s, %v", v.Text, err)
	}
	diff, err := h.Reader.Diff(ctx, m, 1, 0)
	if err != nil || !strings.Contains(string(diff), "\n-return 1\n") || !strings.Contains(string(diff), "\n+return 2\n") {
		t.Errorf("diff: %s, %v", diff, err)
	}
	if _, err := logs.New(h.Store, h).Read(ctx, storage.LogsQuery{Object: m, Limit: 10}); err != nil {
		t.Error(err)
	}
	got := metadata(b, m)
	if got.Path != "lib/util/m.lua" || got.Versions != 2 || got.Version != 2 || got.Methods != nil || got.Declared != nil {
		t.Errorf("metadata: %+v", got)
	}
	for what, read := range map[string]func() error{
		"a call":     func() error { _, err := h.Kernel.Invoke(ctx, model.Call{Object: m, Method: "GET"}); return err },
		"its state":  func() error { _, _, err := h.Kernel.State(ctx, model.StateQuery{Object: m}); return err },
		"no version": func() error { _, _, err := h.Reader.Version(ctx, m, 3); return err },
		"no module":  func() error { _, _, err := h.Source("lib_none"); return err },
	} {
		if err := read(); !errs.Is(err, errs.NotFound) {
			t.Errorf("%s: %v", what, err)
		}
	}
	b.Restart()
	if s, _, err := b.Source(m); err != nil || s.Version != 2 {
		t.Errorf("after a restart: %+v, %v", s, err)
	}
	b.Must(b.DeleteObject(m))
	testenv.Until(b.T, "the module is removed", func() bool {
		_, _, err := b.Source(m)
		return errs.Is(err, errs.NotFound)
	})
}

// TestDiff checks which versions Diff compares, and the errors for unknown versions.
func TestDiff(t *testing.T) {
	b := newServer(t, "sub/a.lua", "function GET()\n  return 'one'\nend\n")
	b.Must(b.Put("sub_a", "function GET()\n  return 'two'\nend\n"))
	h := b.Manager
	want := "--- sub/a.lua\tversion 1\n+++ sub/a.lua\tversion 2\n@@ -1,3 +1,3 @@\n function GET()\n-  return 'one'\n+  return 'two'\n end\n"
	for _, newest := range []uint64{2, 0} {
		if got, err := h.Reader.Diff(t.Context(), "sub_a", 1, newest); err != nil || string(got) != want {
			t.Errorf("to %d: %v\n%s", newest, err, got)
		}
	}
	if got, err := h.Reader.Diff(t.Context(), "sub_a", 2, 0); err != nil || len(got) > 0 {
		t.Errorf("diff of the newest version with itself = %q, %v; want none", got, err)
	}
	for _, c := range []struct {
		object         id.Object
		oldest, newest uint64
		kind           errs.Kind
	}{
		{"sub_a", 1, 3, errs.NotFound}, {"sub_a", 3, 0, errs.NotFound}, {"none", 1, 0, errs.NotFound}, {"..", 1, 0, errs.Invalid},
	} {
		if _, err := h.Reader.Diff(t.Context(), c.object, c.oldest, c.newest); !errs.Is(err, c.kind) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// TestMetadataShowsSourceError checks that the metadata shows a source error until the error is fixed.
func TestMetadataShowsSourceError(t *testing.T) {
	b := newWorkspace(t, "a.lua", returns("one"), "lib/m.lua", "return {}", "new.lua", broken)
	shows := func(object id.Object, want *sources.SourceError) {
		t.Helper()
		var got *sources.SourceError
		testenv.Until(b.T, "the source error changes", func() bool {
			got = metadata(b, object).SourceError
			return (got == nil) == (want == nil) && (got == nil || got.Kind == want.Kind)
		})
		if got == nil {
			return
		}
		if got.Time.IsZero() || got.Message == "" {
			t.Errorf("the source error has no time or message: %+v", got)
		}
		want.Time, want.Message = got.Time, got.Message
		if d := cmp.Diff(want, got); d != "" {
			t.Errorf("%s (-want +got):\n%s", object, d)
		}
	}
	hash := func(text string) string { return storage.Hash([]byte(text)) }
	refused := &sources.SourceError{Kind: sources.Refused, Hash: hash(broken), File: "new.lua", Line: 2}
	shows("new", refused)
	if m := metadata(b, "new"); m.Version != 0 || m.Declared != nil || m.Methods != nil {
		t.Errorf("metadata of a script that never loaded = %+v", m)
	}
	m, err := b.Reader.Metadata(t.Context(), id.Caller{}, "new")
	if err != nil || m.SourceError == nil || m.SourceError.Line != 0 {
		t.Errorf("source error for a visitor = %+v, %v; want one without a line", m.SourceError, err)
	}

	b.Save("a.lua", broken)
	shows("a", &sources.SourceError{Kind: sources.Refused, Hash: hash(broken), File: "a.lua", Line: 2, Serving: 1})
	b.Save("a.lua", returns("two"))
	shows("a", nil)

	b.Together(func() {
		b.Save("a.lua", returns("edit"))
		b.Must(b.Put("a", returns("three")))
	})
	shows("a", &sources.SourceError{Kind: sources.Conflict, Hash: hash(returns("edit")), File: "a.lua", Serving: 3})
	b.Must(os.Remove(b.Path("a.lua")))
	shows("a", nil)

	b.Down.Store(true)
	b.Save("a.lua", returns("four"))
	shows("a", &sources.SourceError{Kind: sources.Pending, Hash: hash(returns("four")), File: "a.lua", Serving: 3})
	b.Down.Store(false)
	shows("a", nil)

	b.Save("lib/m.lua", "return {")
	shows("lib_m", &sources.SourceError{Kind: sources.Refused, Hash: hash("return {"), File: "lib/m.lua", Line: 1, Serving: 1})
	b.Save("lib/m.lua", "return 1")
	shows("lib_m", nil)

	b.Together(func() {
		b.Must(os.Remove(b.Path("a.lua")))
		b.Must(os.Symlink("new.lua", b.Path("a.lua")))
		b.Must(os.WriteFile(b.Path("new.lua"), []byte(returns("four")), 0o644))
		b.Must(b.Put("a", returns("five")))
	})
	shows("a", &sources.SourceError{Kind: sources.Behind, Hash: hash(returns("four")), File: "a.lua", Serving: 5})
}
