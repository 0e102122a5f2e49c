package importer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
)

const folder = "testdata/prototype"

func memory(t *testing.T) storage.Storage {
	t.Helper()
	return storagetest.NewMemory().Open(t, plugin.Config{Station: "s1", DataDir: t.TempDir()})
}

// run imports a folder and returns the output and the number of skipped items.
func run(t *testing.T, dir string, store Store) (out string, left int) {
	t.Helper()
	var b strings.Builder
	left, err := Run(t.Context(), dir, store, "s1", &b)
	if err != nil {
		t.Fatal(err)
	}
	return b.String(), left
}

func equal(t *testing.T, want, got string) {
	t.Helper()
	if diff := cmp.Diff(strings.TrimSpace(want), strings.TrimSpace(got)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

// stored returns a text dump of an object's data.
func stored(t *testing.T, store storage.Storage, object id.Object) string {
	t.Helper()
	var b strings.Builder
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	o, err := store.Load(t.Context(), object)
	must(err)
	for _, c := range o.State {
		fmt.Fprintf(&b, "%s = %s\n", c.Key, c.Value)
	}
	logs, err := store.Logs(t.Context(), storage.LogsQuery{Object: object, Limit: storage.MaxPage, Oldest: true})
	must(err)
	for _, e := range logs.Entries {
		fmt.Fprintf(&b, "%s %s %s %q %s\n", e.ID, e.Time.UTC().Format(time.RFC3339Nano), e.Level, e.Message, e.Fields)
	}
	versions, err := store.Versions(t.Context(), storage.VersionsQuery{Object: object, Limit: storage.MaxPage})
	must(err)
	for _, v := range versions {
		v, err := store.Version(t.Context(), object, v.Number)
		must(err)
		if v.Path != "" {
			t.Errorf("version %d has the path %q, want none", v.Number, v.Path)
		}
		fmt.Fprintf(&b, "version %d %s %s %q %q\n", v.Number, v.Time.UTC().Format(time.RFC3339Nano), v.Author, v.Message, v.Text)
	}
	files, err := store.Files(t.Context(), storage.FilesQuery{Object: object, Limit: storage.MaxPage})
	must(err)
	for _, f := range files {
		_, r, err := store.ReadFile(t.Context(), object, f.Name, 0)
		must(err)
		content, err := io.ReadAll(r)
		must(errors.Join(err, r.Close()))
		fmt.Fprintf(&b, "%s %s %q\n", f.Name, f.Type, content)
	}
	return b.String()
}

func TestImport(t *testing.T) {
	store := memory(t)
	out, _ := run(t, folder, store)
	if !strings.Contains(out, "visits: 10 keys, 3 log entries, 2 versions, 2 files\n") {
		t.Errorf("unexpected output:\n%s", out)
	}
	equal(t, `
count = 1042
empty = ""
flag = "True"
größe = 3
json = "{\"a\": 1}"
name = "Ada \"the\" First"
note = "tab\there\nand a line\r\nand\rmore"
nothing = "None"
ratio = 0.25
zip = "01234"
s1.1.1 2024-01-31T10:20:30.123456Z INFO "started" {"original_entry_id":"e1"}
s1.1.2 2024-01-31T08:20:31.5Z ERROR "Traceback:\n\tline \"1\"" {"ms":12,"original_entry_id":"e2","user":"ada"}
s1.1.3 2024-01-31T10:20:32Z WARNING "" {"ms":1.5,"original_entry_id":"e3","user":"0042"}
version 2 2024-01-02T00:00:00Z bob "tab\tin \"it\"" "def GET(request):\r\n    return 'é\t2'\n"
version 1 2024-01-01T00:00:00Z ada "first" "def GET(request):\n    return 1\n"
notes.txt text/plain; charset=utf-8 "hello\n"
picture.PNG image/png "\x89PNG\r\n\x1a\n\x00\xff"
`, stored(t, store, "visits"))
}

// TestDamage checks that unreadable items are reported and do not affect other data.
func TestDamage(t *testing.T) {
	store := memory(t)
	out, left := run(t, folder, store)
	equal(t, `
skipped: "config.json": unexpected file
skipped: "files/damaged/sub/inner.txt": unexpected file
skipped: "versions/damaged/v3.py": unexpected file
My Object: not imported: "My Object" is not a valid object ID. `+
		`Use 1 to 128 characters from a-z, 0-9, '_', '.' and '-', starting with a letter or digit.
skipped: "state/damaged/state.tsv", line 3: missing or unexpected quote: "\"lost\t1"
skipped: "state/damaged/state.tsv", line 6: missing or unexpected quote: "said\tsay \"hi\""
skipped: "state/damaged/state.tsv", line 7: invalid UTF-8: "latin\t\xe9t\xe9"
skipped: "state/damaged/state.tsv", line 8: the value is missing, or the key is empty or longer than 512 bytes: "alone"
skipped: "state/damaged/state.tsv", line 9: the value is missing, or the key is empty or longer than 512 bytes: "\tno key"
skipped: "state/damaged/state.tsv", line 11: incomplete last line: "torn\t4"
skipped: "versions/damaged/metadata.tsv", line 3: missing source file: "4\t2024-01-04T00:00:00Z\tada\tno text"
skipped: "logs/damaged/log.tsv", line 3: missing or unexpected quote: "e2\t2024-01-31 10:20:31\tINFO\t\"lost quote"
skipped: "logs/damaged/log.tsv", line 5: incomplete last line: "e4\t2024-01-31 10:2"
damaged: 3 keys, 2 log entries, 1 versions, 0 files
visits: 10 keys, 3 log entries, 2 versions, 2 files
2 of 3 objects imported
Next: write a Lua script at scripts/ID.lua for each object. The script becomes the object's next version and can use the imported data.
`, out)
	if n := strings.Count(out, "skipped: ") + strings.Count(out, "not imported: "); left != n {
		t.Errorf("Run reported %d skipped items, but printed %d", left, n)
	}
	equal(t, `
again = 2
last = 3
name = "Ada"
s1.1.1 2024-01-31T10:20:30Z INFO "started" {"original_entry_id":"e1"}
s1.1.2 2024-01-31T10:20:30Z INFO "odd" `+
		`{"column_5":"<b>","original_entry_id":"e3","original_level":"NOTICE","original_timestamp":"yesterday"}
version 3 2024-01-03T00:00:00Z ada "third" "return 3\n"
`, stored(t, store, "damaged"))
}

func TestSecondRun(t *testing.T) {
	store := memory(t)
	run(t, folder, store)
	before := stored(t, store, "visits")
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(folder)); err != nil {
		t.Fatal(err)
	}
	write(t, dir, "state/visits/state.tsv", "key\tvalue\nother\t1\n")
	write(t, dir, "state/visit/state.tsv", "key\tvalue\nlater\t1\n")
	out, _ := run(t, dir, store)
	want := []string{"visits: not imported: an object with this ID already exists", "visit: 1 keys", "1 of 4 objects imported"}
	for _, line := range want {
		if !strings.Contains(out, line) {
			t.Errorf("output does not contain %q:\n%s", line, out)
		}
	}
	equal(t, before, stored(t, store, "visits"))
}

func write(t *testing.T, dir, name, text string) {
	t.Helper()
	name = filepath.Join(dir, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, []byte(text), 0o644)); err != nil {
		t.Fatal(err)
	}
}

// TestAtomicImport checks that an object that fails partway leaves nothing behind, does not affect other objects, and
// is imported by the next run.
func TestAtomicImport(t *testing.T) {
	dir, store := t.TempDir(), memory(t)
	for _, o := range []string{"a", "b", "c"} {
		write(t, dir, "state/"+o+"/state.tsv", "key\tvalue\nname\t"+o+"\n")
		write(t, dir, "logs/"+o+"/log.tsv", "level\tmessage\nINFO\thello\n")
	}
	write(t, dir, "logs/b/log.tsv", "no header\n")
	out, _ := run(t, dir, failingStore{store, "c"})
	equal(t, `
a: 1 keys, 1 log entries, 0 versions, 0 files
b: not imported: logs/b/log.tsv: the header has no column named "message"
c: not imported: The disk is full.
1 of 3 objects imported
Next: write a Lua script at scripts/ID.lua for each object. The script becomes the object's next version and can use the imported data.
`, out)
	write(t, dir, "logs/b/log.tsv", "message\nhello\n")
	if out, _ := run(t, dir, store); !strings.Contains(out, "2 of 3 objects imported") {
		t.Errorf("the second run printed:\n%s", out)
	}
}

// failingStore fails partway through importing one object.
type failingStore struct {
	storage.Storage
	object id.Object
}

func (r failingStore) Import(ctx context.Context, object id.Object, from io.Reader) (storage.ObjectInfo, error) {
	if object != r.object {
		return r.Storage.Import(ctx, object, from)
	}
	_, err := io.CopyN(io.Discard, from, 100)
	return storage.ObjectInfo{}, errors.Join(err, errs.New(errs.Unavailable, "", "The disk is full."))
}

func TestValue(t *testing.T) {
	for text, want := range map[string]any{
		"5": 5.0, "-0.25": -0.25, "3.0": 3.0, "1e-07": 1e-7, "9007199254740992": 9007199254740992.0,
		"": "", "007": "007", "+5": "+5", "1_000": "1_000", "1.50": "1.50", "1e5": "1e5",
		"nan": "nan", "NaN": "NaN", "+Inf": "+Inf", "12345678901234567890": "12345678901234567890",
	} {
		if got := value(text); got != want {
			t.Errorf("value(%q) = %#v, want %#v", text, got, want)
		}
	}
}
