package archives_test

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

	"github.com/dbbasic/station/framework/backup/archives"
	"github.com/dbbasic/station/framework/code/workspace/workspacetest"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/history"
	"github.com/dbbasic/station/sdk/cluster/clustertest"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/archive"
	"github.com/dbbasic/station/sdk/testenv"
)

// counting is a script whose calls write state and log entries.
const counting = `function POST() state.set("n", (state.get("n") or 0) + 1) log.info("counted", {n = state.get("n")}) end
function GET() return tostring(state.get("n") or 0) end`

func post(b *fixture, object id.Object) {
	b.T.Helper()
	_, err := b.Kernel.Invoke(b.T.Context(), model.Call{Object: object, Method: "POST", RequestID: "r"})
	b.Must(err)
}

// unpacked returns the contents of an archive, without the object ID, the sequence number and the notes that imports add.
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

func (u unpack) State(c storage.StateChange) error {
	if c.Key != history.ImportNote(0, c.Stamp).Key {
		u.add("state", c)
	}
	return nil
}

func (u unpack) Version(v storage.Version) error {
	v.Path = "" // depends on the object ID
	u.add("versions", v)
	return nil
}

func (u unpack) Entry(e storage.Entry) error { u.add("log", e); return nil }

func (u unpack) File(f storage.File, r io.Reader) error {
	content, err := io.ReadAll(r)
	u.add("files", f)
	u.add("contents", content)
	return err
}

// writtenBy wraps the unpack test helper so that all history and log entries are attributed to one script version.
type writtenBy struct {
	unpack
	version uint64
}

func (w writtenBy) renumber(uint64) uint64 { return w.version }

func (w writtenBy) State(c storage.StateChange) error {
	if value, ok := history.Renumber(c.Key, c.Value, w.renumber); ok {
		c.Value = value
	}
	return w.unpack.State(c)
}

func (w writtenBy) Entry(e storage.Entry) error {
	e.Fields = model.RenumberOrigin(e.Fields, w.renumber)
	return w.unpack.Entry(e)
}

// TestExportImport checks that an imported object equals the exported object, is live, has a script file and survives a restart.
func TestExportImport(t *testing.T) {
	b := newWorkspace(t, "a.lua", counting)
	b.Must(b.Put("a", counting+"\n-- two"))
	for range 3 {
		post(b, "a")
	}
	whole := b.Export("a")
	done, err := b.ImportAs("b", whole)
	if err != nil || done.Renumbered != 0 {
		t.Fatalf("got %+v, %v; want the same version numbers", done, err)
	}
	if got := b.Get("b"); got != "3" {
		t.Errorf("GET of the imported object = %q, want 3", got)
	}
	if d := cmp.Diff(unpacked(t, whole), unpacked(t, b.Export("b"))); d != "" {
		t.Errorf("archives differ (-exported +imported):\n%s", d)
	}
	if got := b.File("b.lua"); got != counting+"\n-- two" {
		t.Errorf("unexpected file content %q", got)
	}
	post(b, "b")
	post(b, "a")
	for range 2 {
		b.Expect("a", "4")
		b.Expect("b", "4")
		b.WantVersions("b", counting, counting+"\n-- two")
		if n := strings.Count(b.Entries("b"), "counted"); n != 4 {
			t.Errorf("the log has %d entries, want 4:\n%s", n, b.Entries("b"))
		}
		b.Restart()
	}
	b.Save("b.lua", counting+"\n-- three")
	testenv.Until(b.T, "the edit becomes a version", func() bool { return len(b.Versions("b")) == 3 })
}

// TestImportOfADeletedObject checks that an object can be deleted and imported repeatedly, and that nothing written after the export
// survives.
func TestImportOfADeletedObject(t *testing.T) {
	b := newWorkspace(t, "sub/a.lua", counting)
	b.AwaitScan()
	b.Must(b.Put("sub_a", counting+"\n-- two"))
	post(b, "sub_a")
	whole := b.Export("sub_a")
	for round := range 3 {
		b.Must(b.Put("sub_a", counting+"\n-- later"))
		post(b, "sub_a")
		b.Must(b.Delete(t.Context(), "sub_a", ""))
		if round == 1 {
			b.Restart()
		}
		was := b.Info("sub_a")
		how := archives.Restoration{Object: "sub_a", Path: "sub/a.lua", Head: 2}
		done, err := b.Archives.Restore(t.Context(), how, bytes.NewReader(whole))
		if err != nil || done.Renumbered != was.Head || b.Info("sub_a").Head != was.Head+2 {
			t.Fatalf("round %d: import = %+v, %v; the deleted object had version %d", round, done, err, was.Head)
		}
		if b.Get("sub_a") != "1" || b.File("sub/a.lua") != counting+"\n-- two" {
			t.Errorf("round %d: GET = %q, file = %q", round, b.Get("sub_a"), b.File("sub/a.lua"))
		}
		if round == 2 {
			b.Restart()
		}
		got, want := unpacked(t, b.Export("sub_a")), map[string][]string{}
		b.Must(archive.Read(bytes.NewReader(whole), writtenBy{unpack{want}, was.Head + 2}))
		for _, all := range []map[string][]string{got, want} {
			delete(all, "header")
			delete(all, "versions") // the version numbers differ
		}
		if d := cmp.Diff(want, got); d != "" {
			t.Errorf("round %d: archives differ (-exported +imported):\n%s", round, d)
		}
		b.WantVersions("sub_a", counting, counting+"\n-- two")
	}
	whole = b.Export("sub_a") // the object can be exported and imported again
	b.Must(b.Delete(t.Context(), "sub_a", ""))
	err := importBytes(b, "sub_a", whole[:len(whole)/2])
	if errs.From(err).CodeOf() != "bad_archive" || b.Get("sub_a") != "not_found" {
		t.Errorf("truncated archive: got %v, then GET = %q; want bad_archive and not_found", err, b.Get("sub_a"))
	}
	if _, err := b.ImportAs("sub_a", whole); err != nil {
		t.Error(err)
	}
	post(b, "sub_a")
	b.Expect("sub_a", "2")
}

// TestImportOverExistingID checks that an import with an ID that is already in use is rejected before the archive is read.
func TestImportOverExistingID(t *testing.T) {
	b := newWorkspace(t, "a.lua", counting, "removed.lua", counting, "lib/m.lua", "return {}")
	b.AwaitScan()
	whole := b.Export("a")
	b.Must(os.Remove(b.Path("removed.lua")))
	b.Expect("removed", "not_found")
	for object, want := range map[id.Object]string{
		"a":       `object_exists: The object "a" already exists.`,
		"removed": `object_exists: The object "removed" already exists.`,
		"lib_m":   `module_conflict: "lib_m" is the module lib/m.lua, not an object.`,
		"lib_new": `module_conflict: The ID "lib_new" is reserved for modules. Choose another ID.`,
	} {
		err := importFrom(t.Context(), b, object, forbiddenReader{t})
		if e := errs.From(err); e.CodeOf()+": "+e.Text() != want {
			t.Errorf("import as %q: got %v, want %s", object, err, want)
		}
	}
	if _, err := b.ImportAs("b", whole); err != nil {
		t.Error(err)
	}
}

// importFrom restores an archive that has not been inspected.
func importFrom(ctx context.Context, b *fixture, object id.Object, r io.Reader) error {
	_, err := b.Archives.Restore(ctx, archives.Restoration{Object: object}, r)
	return err
}

func importBytes(b *fixture, object id.Object, archive []byte) error {
	return importFrom(b.T.Context(), b, object, bytes.NewReader(archive))
}

// forbiddenReader fails the test if it is read.
type forbiddenReader struct{ *testing.T }

func (r forbiddenReader) Read([]byte) (int, error) {
	r.Error("the archive of a rejected import was read")
	return 0, io.EOF
}

// wantNothing checks that an object is neither in storage nor visible to callers.
func wantNothing(b *fixture, after string, object id.Object) {
	b.T.Helper()
	o, err := b.Storage.Load(b.T.Context(), object) // bypass the mailbox, which caches the object
	b.Must(err)
	if o.Sequence != 0 || b.Get(object) != "not_found" {
		b.T.Fatalf("%s left %+v behind; GET = %q", after, o.ObjectInfo, b.Get(object))
	}
}

// buildArchive returns a minimal archive, with contents modified by the change function.
func buildArchive(t *testing.T, change func(*contents)) []byte {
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
	return append(out.Bytes(), c.trailing...)
}

type contents struct {
	archive.Header
	state    []storage.StateChange
	versions []storage.Version
	entry    storage.Entry
	file     storage.File
	content  io.Reader
	trailing string
}

// TestImportRefused checks that an invalid archive fails its inspection, and that importing it anyway leaves nothing behind.
func TestImportRefused(t *testing.T) {
	b := newServer(t)
	last := hlc.Stamp{Time: ^hlc.Time(0), Station: "s1"}
	for name, c := range map[string]struct {
		change  func(*contents)
		message string
	}{
		"no source":       {func(c *contents) { c.Head, c.versions = 0, nil }, "no source"},
		"head is missing": {func(c *contents) { c.Head = 2 }, "newest version"},
		"version beyond the head": {func(c *contents) {
			c.versions = append(c.versions, c.versions[0])
			c.versions[1].Number = 2
		}, "newest version"},
		"boot too far ahead": {func(c *contents) {
			c.entry.ID.Boot = 2 + archives.MaxBootAhead
		}, fmt.Sprint("boot ", 2+archives.MaxBootAhead)},
		"key too long":    {func(c *contents) { c.state[0].Key = strings.Repeat("k", storage.MaxKey+1) }, ""},
		"invalid JSON":    {func(c *contents) { c.state[0].Value = []byte("{") }, "not valid JSON"},
		"max key stamp":   {func(c *contents) { c.state[0].Stamp = last }, "year"},
		"max file stamp":  {func(c *contents) { c.file.Stamp = last }, "year"},
		"array as fields": {func(c *contents) { c.entry.Fields = []byte("[1]") }, "JSON object"},
		"max boot":        {func(c *contents) { c.entry.ID.Boot = 1<<64 - 1 }, "log entry"},
		"max entry ID":    {func(c *contents) { c.entry.ID.Sequence = 1<<64 - 1 }, "log entry"},
		"max sequence":    {func(c *contents) { c.Sequence = 1<<64 - 1 }, ""},
		"max incarnation": {func(c *contents) { c.Incarnation = 1<<64 - 1 }, ""},
		"head too high":   {func(c *contents) { c.Head, c.versions[0].Number = 1<<63, 1<<63 }, ""},
		"forged history": {func(c *contents) {
			c.state[0].Key, c.state[0].Value = "\x00past x@0000000000000001", []byte(`[1,1,"0","0",false,"r","","\u0000mails",{}]`)
		}, "invalid history entry"},
		"trailing byte":         {func(c *contents) { c.trailing = "x" }, "unexpected data"},
		"long trailing padding": {func(c *contents) { c.trailing = strings.Repeat("\x00", 64<<10) }, "unexpected data"},
	} {
		invalid := buildArchive(t, c.change)
		if _, err := b.Archives.Inspect("x", 1, bytes.NewReader(invalid)); !errs.Is(err, errs.Invalid) && !errs.Is(err, errs.Corrupt) {
			t.Errorf("%s: the inspection returned %v, want a refusal", name, err)
		}
		err := importBytes(b, "x", invalid)
		if e := errs.From(err); e == nil || e.CodeOf() != "bad_archive" || !strings.Contains(e.Text(), c.message) {
			t.Errorf("%s: got %v, want bad_archive with %q", name, err, c.message)
		}
		wantNothing(b, name, "x")
	}
	whole := buildArchive(t, func(*contents) {})
	for n := range len(whole) / 256 {
		err := importBytes(b, "x", whole[:n*256])
		if n*256 < len(whole)-1024-512+1 && errs.From(err).CodeOf() != "bad_archive" {
			t.Errorf("first %d of %d bytes: got %v, want bad_archive", n*256, len(whole), err)
		}
		if err == nil {
			b.Must(b.Delete(t.Context(), "x", ""))
			break
		}
	}
	broken := errs.New(errs.Unavailable, "gone", "The client is gone.")
	if err := importFrom(t.Context(), b, "y", io.MultiReader(bytes.NewReader(whole), failing{broken})); !errors.Is(err, broken) {
		t.Errorf("read error after the archive: got %v, want the reader's error", err)
	}
	raw := errors.New("broken")
	if err := importFrom(t.Context(), b, "y", io.MultiReader(bytes.NewReader(whole[:2000]), failing{raw})); !errors.Is(err, raw) {
		t.Errorf("read error within the archive: got %v, want the reader's error", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := importFrom(ctx, b, "y", bytes.NewReader(whole)); err == nil {
		t.Error("a canceled import succeeded")
	}
	_, err := archives.New(b.Manager, failingLate{b.Storage}).Restore(t.Context(), b.PrepareRestore("y", whole), bytes.NewReader(whole))
	if errs.From(err).CodeOf() != "disk_full" {
		t.Errorf("got %v, want disk_full", err)
	}
	wantNothing(b, "a failed import", "y")
	if _, err := b.ImportAs("y", append(bytes.Clone(whole), make([]byte, 10<<10)...)); err != nil {
		t.Errorf("archive padded to a full tar record: %v", err)
	}
	b.Expect("y", "7")
}

// TestImportAtTheLimits checks that an object with the highest numbers that an archive allows can still be called, saved, exported and
// deleted, and that the station continues from the archive's boot number. An object slightly below the limits can also be imported again.
func TestImportAtTheLimits(t *testing.T) {
	b := newServer(t)
	high := func(less uint64, boot uint64) []byte {
		return buildArchive(t, func(c *contents) {
			c.Incarnation, c.Sequence, c.Head = archives.MaxNumber-less, archives.MaxNumber-less, archives.MaxNumber-less
			c.versions[0].Number = archives.MaxNumber - less
			c.entry.ID.Boot, c.entry.ID.Sequence = boot, archives.MaxNumber-less
		})
	}
	at, err := b.Storage.Boot(t.Context())
	b.Must(err)
	for object, archive := range map[id.Object][]byte{
		"most": high(0, at.Number+archives.MaxBootAhead), "now": high(0, at.Number), "nearly": high(100, at.Number+archives.MaxBootAhead),
	} {
		_, err := b.ImportAs(object, archive)
		b.Must(err)
		for i := range 3 {
			post(b, object)
			b.Expect(object, fmt.Sprint(8+i))
			b.Must(b.Put(object, counting+fmt.Sprint("\n--", i)))
			b.Restart()
		}
		versions, err := b.Store.Versions(t.Context(), storage.VersionsQuery{Object: object, Limit: 10})
		if err != nil || len(versions) != 4 || versions[0].Number != versions[3].Number+3 ||
			versions[0].Number < archives.MaxNumber-97 || versions[0].Number >= 1<<53 {
			t.Errorf("versions of %s = %+v, %v", object, versions, err)
		}
		whole := b.Export(object)
		if object == "nearly" {
			_, err := b.ImportAs("again", whole)
			b.Must(err)
			post(b, "again")
			b.Expect("again", "11")
		}
		b.Must(b.Delete(t.Context(), object, ""))
	}
	now, err := b.Storage.Boot(t.Context())
	if err != nil || now.Number < at.Number+archives.MaxBootAhead || now.Number > at.Number+archives.MaxBootAhead+20 {
		t.Errorf("boot number = %d, %v; want it to continue from the archive's", now.Number, err)
	}
}

// TestKilledAfterTheImport checks that an import that reached storage before a crash is in service after the restart, with a script file.
func TestKilledAfterTheImport(t *testing.T) {
	b := newWorkspace(t, "a.lua", counting)
	b.AwaitScan()
	post(b, "a")
	whole := b.Export("a")
	how := b.PrepareRestore("b", whole)
	if _, err := archives.New(b.Manager, crashingImporter{b.Storage, b}).Restore(t.Context(), how, bytes.NewReader(whole)); err == nil {
		t.Fatal("the import finished")
	}
	b.Crash()
	b.Before.Store(nil)
	b.Boot()
	b.Expect("b", "1")
	if got := b.File("b.lua"); got != counting {
		t.Errorf("unexpected file content %q", got)
	}
	b.WantVersions("b", counting)
}

// TestImportReserves checks that an object cannot be saved, deleted or imported again while it is being imported.
func TestImportReserves(t *testing.T) {
	b := newServer(t, "a.lua", counting)
	whole := b.Export("a")
	r, w := io.Pipe()
	done := make(chan error, 1)
	go func() {
		done <- importFrom(t.Context(), b, "b", r)
	}()
	_, err := w.Write(whole[:1000])
	b.Must(err)
	_, again := b.ImportAs("b", whole)
	for what, err := range map[string]error{
		"a second import": again, "a save": b.Put("b", counting), "a deletion": b.Delete(t.Context(), "b", ""),
	} {
		if errs.From(err).CodeOf() != "import_in_progress" {
			t.Errorf("%s during the import: got %v, want import_in_progress", what, err)
		}
	}
	b.Must(b.Put("c", counting)) // other objects are not blocked
	_, err = w.Write(whole[1000:])
	b.Must(errors.Join(err, w.Close(), <-done))
	b.Must(b.Put("b", counting+"\n-- two"))
	b.WantVersions("b", counting, counting+"\n-- two")
}

type failing struct{ err error }

func (f failing) Read([]byte) (int, error) { return 0, f.err }

// crashingImporter stores an import, and then keeps the station from doing anything else.
type crashingImporter struct {
	workspacetest.FaultyStore
	station *fixture
}

func (i crashingImporter) Import(ctx context.Context, object id.Object, r io.Reader) (storage.ObjectInfo, error) {
	info, err := i.FaultyStore.Import(ctx, object, r)
	if err != nil {
		return info, err
	}
	crashed := errs.New(errs.Invalid, "", "The station has crashed.")
	i.station.Before.Store(new(hook(func([]storage.Commit) error { return crashed })))
	return info, crashed
}

// TestCrashAfterAnImport checks that an import that reached storage is served after a restart, under its new ID and with its modules.
func TestCrashAfterAnImport(t *testing.T) {
	from := newServer(t, "lib/m.lua", exports("old"), "sub/a.lua", callsAny)
	from.Must(from.Put("lib_m", exports("new")))
	b := newServer(t)
	whole := from.Export("sub_a")
	how := b.PrepareRestore("copy", whole)
	if _, err := archives.New(b.Manager, crashingImporter{b.Storage, b}).Restore(t.Context(), how, bytes.NewReader(whole)); err == nil {
		t.Fatal("the import finished")
	}
	b.Crash()
	b.Before.Store(nil)
	b.Boot()
	b.WantServed("copy", "new")
	if got := b.PathOf("copy"); got != "copy.lua" {
		t.Errorf("path = %q, want copy.lua", got)
	}
}

// TestCrashAfterRestoringARemovedObject checks that the object stays out of service, whether or not it replaces another one.
func TestCrashAfterRestoringARemovedObject(t *testing.T) {
	from := newServer(t, "a.lua", counting)
	post(from, "a")
	for _, files := range [][]string{nil, {"a.lua", returns("replaced")}} {
		for _, s := range [][]*fixture{{newServer(t, files...)}, serverCluster(t, clustertest.NewMemory(), 2, files...)} {
			b := s[0]
			if files != nil {
				expectAll(s, "a", "replaced")
			}
			how := archives.Restoration{Object: "a", Path: "a.lua", Head: 1, Removed: true, Replace: true}
			_, err := archives.New(b.Manager, crashingImporter{b.Storage, b}).Restore(t.Context(), how, bytes.NewReader(from.Export("a")))
			if err == nil {
				t.Fatal("the restore finished")
			}
			b.Crash()
			b.Before.Store(nil)
			b.Boot()
			b.WantServed("a", "not_found")
			b.Must(b.Put("a", counting))
			b.WantServed("a", "1")
		}
	}
}
