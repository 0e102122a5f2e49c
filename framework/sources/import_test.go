package sources

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/archive"
)

// counting is a script whose calls leave state and log entries.
const counting = `function POST() state.set("n", (state.get("n") or 0) + 1) log.info("counted", {n = state.get("n")}) end
function GET() return tostring(state.get("n") or 0) end`

func (b *bench) export(object id.Object) []byte {
	b.t.Helper()
	r, err := b.Export(b.t.Context(), b.Store.(frail), object)
	b.must(err)
	archive, err := io.ReadAll(r)
	b.must(errors.Join(err, r.Close()))
	return archive
}

func (b *bench) importAs(object id.Object, archive []byte) (Published, error) {
	return b.importFrom(b.t.Context(), object, bytes.NewReader(archive))
}

func (b *bench) importFrom(ctx context.Context, object id.Object, r io.Reader) (Published, error) {
	done, err := b.Import(ctx, b.Store.(frail), object, r)
	return done.Published, err
}

func (b *bench) post(object id.Object) {
	b.t.Helper()
	_, err := b.Kernel.Invoke(b.t.Context(), model.Call{Object: object, Method: "POST", RequestID: "r"})
	b.must(err)
}

// unpacked is an archive, without the lines that say whose it is and as of which commit.
func unpacked(t *testing.T, b []byte) map[string][]string {
	t.Helper()
	all := map[string][]string{}
	if err := archive.Read(bytes.NewReader(b), unpack{all}); err != nil {
		t.Fatal(err)
	}
	return all
}

type unpack struct{ to map[string][]string }

func (u unpack) add(part string, v any) { u.to[part] = append(u.to[part], fmt.Sprintf("%+v", v)) }

func (u unpack) Begin(h archive.Header) error {
	h.Object, h.Sequence = "", 0
	u.add("header", h)
	return nil
}
func (u unpack) State(c storage.StateChange) error { u.add("state", c); return nil }
func (u unpack) Version(v storage.Version) error   { u.add("versions", v); return nil }
func (u unpack) Entry(e storage.Entry) error       { u.add("log", e); return nil }
func (u unpack) File(f storage.File, r io.Reader) error {
	content, err := io.ReadAll(r)
	u.add("files", f)
	u.add("contents", content)
	return err
}

// TestExportImport: what is imported is what was exported, and goes on from there:
// live, with its file, after a restart too.
func TestExportImport(t *testing.T) {
	b := newBench(t, "a.lua", counting)
	b.must(b.put("a", counting+"\n-- two"))
	for range 3 {
		b.post("a")
	}
	whole := b.export("a")
	done, err := b.importAs("b", whole)
	if want := (Published{Version: 2, Hash: storage.Hash([]byte(counting + "\n-- two"))}); err != nil || done != want {
		t.Fatalf("%+v, %v, want %+v", done, err, want)
	}
	if got := b.answer("b"); got != "3" {
		t.Errorf("the import answers %q", got)
	}
	if d := cmp.Diff(unpacked(t, whole), unpacked(t, b.export("b"))); d != "" {
		t.Errorf("what was imported is not what was exported (-exported +then):\n%s", d)
	}
	if got := b.file("b.lua"); got != counting+"\n-- two" {
		t.Errorf("its file holds %q", got)
	}
	b.post("b")
	b.post("a")
	for range 2 {
		b.expect("a", "4")
		b.expect("b", "4")
		b.wantVersions("b", counting, counting+"\n-- two")
		if n := strings.Count(b.entries("b"), "counted"); n != 4 {
			t.Errorf("the log has %d entries, want 4:\n%s", n, b.entries("b"))
		}
		b.restart()
	}
	b.save("b.lua", counting+"\n-- three")
	b.until("a save is a version", func() bool { return len(b.versions("b")) == 3 })
}

// TestImportOfADeletedObject: the object is back, as often as it is deleted. Nothing is there that came after its export.
func TestImportOfADeletedObject(t *testing.T) {
	b := newBench(t, "sub/a.lua", counting)
	b.rest()
	b.must(b.put("sub_a", counting+"\n-- two"))
	b.post("sub_a")
	whole := b.export("sub_a")
	for round := range 3 {
		b.must(b.put("sub_a", counting+"\n-- later"))
		b.post("sub_a")
		b.must(b.Delete(t.Context(), "sub_a", ""))
		if round == 1 {
			b.restart()
		}
		was := b.info("sub_a")
		done, err := b.importAs("sub_a", whole)
		if err != nil || done.Version != was.Head+2 || done.Minted {
			t.Fatalf("in round %d the import gives %+v, %v; the deleted object had version %d", round, done, err, was.Head)
		}
		if b.answer("sub_a") != "1" || b.file("sub/a.lua") != counting+"\n-- two" {
			t.Errorf("in round %d it answers %q, and its file holds %q", round, b.answer("sub_a"), b.file("sub/a.lua"))
		}
		if round == 2 {
			b.restart()
		}
		got, want := unpacked(t, b.export("sub_a")), unpacked(t, whole)
		for _, all := range []map[string][]string{got, want} {
			delete(all, "header")
			delete(all, "versions") // which have other numbers
		}
		if d := cmp.Diff(want, got); d != "" {
			t.Errorf("in round %d not all is back (-exported +then):\n%s", round, d)
		}
		b.wantVersions("sub_a", counting, counting+"\n-- two")
	}
	whole = b.export("sub_a") // it can be exported and imported once more
	b.must(b.Delete(t.Context(), "sub_a", ""))
	if _, err := b.importAs("sub_a", whole[:len(whole)/2]); errs.From(err).CodeOf() != "bad_archive" || b.answer("sub_a") != "not_found" {
		t.Errorf("half an archive gives %v, and then %q", err, b.answer("sub_a"))
	}
	if _, err := b.importAs("sub_a", whole); err != nil {
		t.Error(err)
	}
	b.post("sub_a")
	b.expect("sub_a", "2")
}

// TestImportWhereSomethingIs: an id that is taken is refused before a byte is read.
func TestImportWhereSomethingIs(t *testing.T) {
	b := newBench(t, "a.lua", counting, "removed.lua", counting, "lib/m.lua", "return {}")
	b.rest()
	whole := b.export("a")
	b.must(os.Remove(b.path("removed.lua")))
	b.expect("removed", "not_found")
	for object, want := range map[id.Object]string{
		"a":       `object_exists: There is an object "a" already, with the script a.lua. Delete it first (station rm a), or import under another id.`,
		"removed": `object_exists: The object "removed" still has its data, although its script was removed. Delete it first (station rm removed), or import under another id.`,
		"lib_m":   `module_conflict: "lib_m" is a module: change its file lib/m.lua.`,
		"lib_new": `module_conflict: "lib_new" would be a module: make a file for it in the folder lib of the scripts.`,
	} {
		_, err := b.importFrom(t.Context(), object, untouched{t})
		if e := errs.From(err); e.CodeOf()+": "+e.Text() != want {
			t.Errorf("an import as %q gives %v, want %s", object, err, want)
		}
	}
	if _, err := b.importAs("b", whole); err != nil {
		t.Error(err)
	}
}

// untouched fails the test where it is read.
type untouched struct{ *testing.T }

func (r untouched) Read([]byte) (int, error) {
	r.Error("something was read of an import that cannot be")
	return 0, io.EOF
}

// wantNothing wants neither storage nor a client to know of an object.
func (b *bench) wantNothing(after string, object id.Object) {
	b.t.Helper()
	o, err := b.Store.(frail).Load(b.t.Context(), object) // past the mailbox, which remembers
	b.must(err)
	if o.Sequence != 0 || b.answer(object) != "not_found" {
		b.t.Fatalf("%s leaves %+v, which answers %q", after, o.ObjectInfo, b.answer(object))
	}
}

// made gives an archive with one thing that the test puts into it.
func made(t *testing.T, change func(*contents)) []byte {
	t.Helper()
	stamp := hlc.Stamp{Time: 1 << 16, Station: "s1"}
	at := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	text := []byte(counting)
	c := &contents{
		Header:   archive.Header{Object: "a", Incarnation: 1, Sequence: 5, Head: 1},
		state:    []storage.StateChange{{Key: "n", Value: []byte("7"), Stamp: stamp}},
		versions: []storage.Version{{Number: 1, Time: at, Hash: storage.Hash(text), Text: text}},
		entry:    storage.Entry{ID: id.Entry{Station: "s1", Boot: 1, Sequence: 1}, Time: at, Level: storage.Info, Message: "m"},
		file:     storage.File{Name: "f", Size: 1, Hash: storage.Hash([]byte("x")), Time: at, Stamp: stamp},
		content:  strings.NewReader("x"),
	}
	change(c)
	var out bytes.Buffer
	w, err := archive.NewWriter(&out, c.Header)
	if err == nil {
		err = errors.Join(w.State(c.state), w.Versions(c.versions, func(n uint64) ([]byte, error) {
			for _, v := range c.versions {
				if v.Number == n {
					return v.Text, nil
				}
			}
			return nil, errs.New(errs.NotFound, "", "no version %d", n)
		}), w.Files([]storage.File{c.file}, func(*storage.File) (io.ReadCloser, error) { return io.NopCloser(c.content), nil }),
			w.Entry(&c.entry), w.Close())
	}
	if err != nil {
		t.Fatal(err)
	}
	return append(out.Bytes(), c.behind...)
}

type contents struct {
	archive.Header
	state    []storage.StateChange
	versions []storage.Version
	entry    storage.Entry
	file     storage.File
	content  io.Reader
	behind   string
}

func (c *contents) text(source string) {
	v := &c.versions[len(c.versions)-1]
	v.Text, v.Hash = []byte(source), storage.Hash([]byte(source))
}

// TestImportRefused: what a station could not have is refused, whatever is wrong with
// it, and nothing is left of it.
func TestImportRefused(t *testing.T) {
	b := newBench(t, "lib/there.lua", "return {}")
	b.rest()
	l := quickLimits()
	last := hlc.Stamp{Time: ^hlc.Time(0), Station: "s1"}
	for name, c := range map[string]struct {
		change func(*contents)
		code   string
		says   string
	}{
		"a script that does not compile": {func(c *contents) { c.text("function") }, "source_invalid", ""},
		"a script that does not load":    {func(c *contents) { c.text("error('no')") }, "source_invalid", "no"},
		"a script that is too large":     {func(c *contents) { c.text(strings.Repeat(" ", 1<<20)) }, "source_too_large", ""},
		"a script that needs a module":   {func(c *contents) { c.text("require 'there' require 'missing'") }, "source_invalid", "'missing'"},
		"no source":                      {func(c *contents) { c.Head, c.versions = 0, nil }, "bad_archive", "no source"},
		"a newer version than there is":  {func(c *contents) { c.Head = 2 }, "bad_archive", "newest version"},
		"an older version than there is": {func(c *contents) {
			c.versions = append(c.versions, c.versions[0])
			c.versions[1].Number = 2
		}, "bad_archive", "newest version"},
		"a key that is none":                  {func(c *contents) { c.state[0].Key = strings.Repeat("k", storage.MaxKey+1) }, "bad_archive", ""},
		"a value that is no JSON":             {func(c *contents) { c.state[0].Value = []byte("{") }, "bad_archive", "not JSON"},
		"a value that is too large":           {func(c *contents) { c.state[0].Value = fmt.Appendf(nil, "%q", strings.Repeat("v", 256<<10)) }, "import_too_large", "value"},
		"a key that no change can follow":     {func(c *contents) { c.state[0].Stamp = last }, "bad_archive", "year"},
		"a file that no change can follow":    {func(c *contents) { c.file.Stamp = last }, "bad_archive", "year"},
		"fields that are no object":           {func(c *contents) { c.entry.Fields = []byte("[1]") }, "bad_archive", "JSON object"},
		"a boot that none can follow":         {func(c *contents) { c.entry.ID.Boot = 1<<64 - 1 }, "bad_archive", "log entry"},
		"a boot that leaves few":              {func(c *contents) { c.entry.ID.Boot = 2 + maxBootAhead }, "bad_archive", fmt.Sprint("boot ", 2+maxBootAhead)},
		"an entry that none can follow":       {func(c *contents) { c.entry.ID.Sequence = 1<<64 - 1 }, "bad_archive", "log entry"},
		"an entry that is too large":          {func(c *contents) { c.entry.Message = strings.Repeat("m", l.Staged+1) }, "import_too_large", "log entry"},
		"a sequence that none can follow":     {func(c *contents) { c.Sequence = 1<<64 - 1 }, "bad_archive", ""},
		"an incarnation that none can follow": {func(c *contents) { c.Incarnation = 1<<64 - 1 }, "bad_archive", ""},
		"a head that none can follow":         {func(c *contents) { c.Head, c.versions[0].Number = 1<<63, 1<<63 }, "bad_archive", ""},
		"too many keys that are gone": {func(c *contents) {
			c.state = nil
			for i := range l.State/(64+storage.MaxKey) + 1 {
				key := fmt.Sprintf("%0*d", storage.MaxKey, i)
				c.state = append(c.state, storage.StateChange{Key: key, Deleted: true, Stamp: hlc.Stamp{Time: 1, Station: "s1"}})
			}
		}, "import_too_large", "state"},
		"something behind its end": {func(c *contents) { c.behind = "x" }, "bad_archive", "follows"},
		"much behind its end":      {func(c *contents) { c.behind = strings.Repeat("\x00", 64<<10) }, "bad_archive", "follows"},
		"too much state": {func(c *contents) {
			value := fmt.Appendf(nil, "%q", strings.Repeat("v", 250<<10))
			c.state = nil
			for i := range l.State/len(value) + 1 {
				c.state = append(c.state, storage.StateChange{Key: fmt.Sprintf("k%06d", i), Value: value, Stamp: hlc.Stamp{Time: 1, Station: "s1"}})
			}
		}, "import_too_large", "state"},
		"a file that is too large": {func(c *contents) {
			c.file.Size, c.content = l.File+1, io.LimitReader(zeros{}, l.File+1)
			c.file.Hash = strings.Repeat("0", 64) // it is refused before that is known
		}, "import_too_large", "file"},
	} {
		_, err := b.importAs("x", made(t, c.change))
		if e := errs.From(err); e == nil || e.CodeOf() != c.code || !strings.Contains(e.Text(), c.says) {
			t.Errorf("%s gives %v, want %s with %q", name, err, c.code, c.says)
		}
		b.wantNothing(name, "x")
	}
	whole := made(t, func(*contents) {})
	for n := range len(whole) / 256 {
		_, err := b.importAs("x", whole[:n*256])
		if n*256 < len(whole)-1024-512+1 && errs.From(err).CodeOf() != "bad_archive" {
			t.Errorf("the first %d bytes of %d give %v", n*256, len(whole), err)
		}
		if err == nil {
			b.must(b.Delete(t.Context(), "x", ""))
			break
		}
	}
	broken := errs.New(errs.Unavailable, "gone", "The client is gone.")
	if _, err := b.importFrom(t.Context(), "y", io.MultiReader(bytes.NewReader(whole), failing{broken})); !errors.Is(err, broken) {
		t.Errorf("a reader that fails behind the whole gives %v", err)
	}
	raw := errors.New("broken")
	if _, err := b.importFrom(t.Context(), "y", io.MultiReader(bytes.NewReader(whole[:2000]), failing{raw})); !errors.Is(err, raw) {
		t.Errorf("a reader that fails gives %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := b.importFrom(ctx, "y", bytes.NewReader(whole)); err == nil {
		t.Error("an import that was given up is one")
	}
	b.wantNothing("an import that failed", "y")
	if _, err := b.importAs("y", append(bytes.Clone(whole), make([]byte, 10<<10)...)); err != nil {
		t.Errorf("an archive in a whole block of tar gives %v", err)
	}
	b.expect("y", "7")
}

// TestImportAtTheLimits: an object with the highest numbers that an archive may name
// goes on from them, and the station from the boot: it is called, has versions, is
// exported and ends. A few below them it is imported again, on its station too.
func TestImportAtTheLimits(t *testing.T) {
	b := newBench(t)
	b.rest()
	high := func(less uint64, boot uint64) []byte {
		return made(t, func(c *contents) {
			c.Incarnation, c.Sequence, c.Head = maxNumber-less, maxNumber-less, maxNumber-less
			c.versions[0].Number = maxNumber - less
			c.entry.ID.Boot, c.entry.ID.Sequence = boot, maxNumber-less
		})
	}
	at, err := b.Store.(frail).Boot(t.Context())
	b.must(err)
	for object, archive := range map[id.Object][]byte{
		"most": high(0, at.Number+maxBootAhead), "now": high(0, at.Number), "nearly": high(100, at.Number+maxBootAhead),
	} {
		_, err := b.importAs(object, archive)
		b.must(err)
		for i := range 3 {
			b.post(object)
			b.expect(object, fmt.Sprint(8+i))
			b.must(b.put(object, counting+fmt.Sprint("\n--", i)))
			b.restart()
		}
		versions, err := b.Store.Versions(t.Context(), storage.VersionsQuery{Object: object, Limit: 10})
		if err != nil || len(versions) != 4 || versions[0].Number != versions[3].Number+3 || versions[0].Number < maxNumber-97 || versions[0].Number >= 1<<53 {
			t.Errorf("%s has the versions %+v, %v", object, versions, err)
		}
		whole := b.export(object)
		if object == "nearly" {
			_, err := b.importAs("again", whole)
			b.must(err)
			b.post("again")
			b.expect("again", "11")
		}
		b.must(b.Delete(t.Context(), object, ""))
	}
	now, err := b.Store.(frail).Boot(t.Context())
	if err != nil || now.Number < at.Number+maxBootAhead || now.Number > at.Number+maxBootAhead+20 {
		t.Errorf("the station is at boot %d, %v", now.Number, err)
	}
}

// TestKilledAfterTheImport: what storage has of an import is in service after the
// next start, with its file.
func TestKilledAfterTheImport(t *testing.T) {
	b := newBench(t, "a.lua", counting)
	b.rest()
	b.post("a")
	whole := b.export("a")
	if _, err := b.Store.(frail).Import(t.Context(), "b", bytes.NewReader(whole)); err != nil {
		t.Fatal(err)
	}
	b.restart()
	b.expect("b", "1")
	if got := b.file("b.lua"); got != counting {
		t.Errorf("its file holds %q", got)
	}
	b.wantVersions("b", counting)
}

// TestImportReserves: while an object is imported nobody else makes or deletes it, and
// a second import is told.
func TestImportReserves(t *testing.T) {
	b := newBench(t, "a.lua", counting)
	b.rest()
	whole := b.export("a")
	r, w := io.Pipe()
	done := make(chan error, 1)
	go func() {
		_, err := b.importFrom(t.Context(), "b", r)
		done <- err
	}()
	_, err := w.Write(whole[:1000])
	b.must(err)
	_, again := b.importAs("b", whole)
	for what, err := range map[string]error{
		"a second import": again, "a source": b.put("b", counting), "a deletion": b.Delete(t.Context(), "b", ""),
	} {
		if errs.From(err).CodeOf() != "import_in_progress" {
			t.Errorf("%s meanwhile gives %v", what, err)
		}
	}
	b.must(b.put("c", counting)) // others are not held up
	_, err = w.Write(whole[1000:])
	b.must(errors.Join(err, w.Close(), <-done))
	b.must(b.put("b", counting+"\n-- two"))
	b.wantVersions("b", counting, counting+"\n-- two")
}

type failing struct{ err error }

func (f failing) Read([]byte) (int, error) { return 0, f.err }

type zeros struct{}

func (zeros) Read(b []byte) (int, error) { clear(b); return len(b), nil }
