package workspacetest

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/testenv"
)

// UseFolder stops the station and gives it a new scripts folder that contains only the given files.
func (b *Station) UseFolder(files ...string) {
	b.T.Helper()
	b.Crash()
	b.Dir = b.T.TempDir()
	for file := range slices.Chunk(files, 2) {
		b.Write(file[0], file[1])
	}
}

// HasFile reports whether a file exists in the scripts folder.
func (b *Station) HasFile(name string) bool {
	_, err := os.Stat(b.Path(name))
	return err == nil
}

// AwaitNoFile waits until a file is gone.
func (b *Station) AwaitNoFile(name string) {
	b.T.Helper()
	testenv.Until(b.T, name+" is gone", func() bool { return !b.HasFile(name) })
}

// Path returns the full path of a file in the scripts folder.
func (b *Station) Path(name string) string { return filepath.Join(b.Dir, name) }

// Write writes a file in place.
func (b *Station) Write(name, text string) {
	b.T.Helper()
	b.Must(os.MkdirAll(filepath.Dir(b.Path(name)), 0o755))
	b.Must(os.WriteFile(b.Path(name), []byte(text), 0o644))
}

// Save replaces a file by renaming, as most editors do.
func (b *Station) Save(name, text string) {
	b.T.Helper()
	b.Write(name+"~", text)
	b.Must(os.Rename(b.Path(name+"~"), b.Path(name)))
}

// File returns a file's content.
func (b *Station) File(name string) string {
	b.T.Helper()
	text, err := os.ReadFile(b.Path(name))
	b.Must(err)
	return string(text)
}

// WantFile checks a file's content.
func (b *Station) WantFile(path, want string) {
	b.T.Helper()
	if got := b.File(path); got != want {
		b.T.Errorf("%s contains %q, want %q", path, got, want)
	}
}

// WantGone checks that an object, its file and any staging file are gone.
func (b *Station) WantGone(object id.Object) {
	b.T.Helper()
	b.Expect(object, "not_found")
	entries, err := os.ReadDir(b.Dir)
	b.Must(err)
	for _, e := range entries {
		if strings.Contains(e.Name(), string(object)+".lua") {
			b.T.Errorf("%s still has the file %s", object, e.Name())
		}
	}
}

// AwaitScan waits until the station has processed all file changes so far. It saves a marker twice, because a scan that is already in
// progress may see the first marker but miss earlier changes.
func (b *Station) AwaitScan() {
	b.T.Helper()
	if b.Server {
		return
	}
	for range 2 {
		n := marks.Add(1)
		b.Save("mark.lua", Returns(fmt.Sprint("mark ", n)))
		b.Expect("mark", fmt.Sprint("mark ", n))
	}
}

var marks atomic.Int64

// Together makes the station see several file changes at once, however busy the machine is.
func (b *Station) Together(change func()) {
	b.T.Helper()
	b.Pause()
	change()
	b.Resume()
}

// PutUnwritten is like Put, but only storage gets the new source. It leaves the station paused.
func (b *Station) PutUnwritten(object id.Object, text string) error {
	b.Pause()
	path := cmp.Or(b.PathOf(object), string(object)+".lua")
	draft := b.Path(filepath.Join(filepath.Dir(path), "."+filepath.Base(path)+".station"))
	b.Must(os.MkdirAll(filepath.Join(draft, "in the way"), 0o755))
	defer os.RemoveAll(draft) //nolint:errcheck // the folder is temporary
	return b.Put(object, text)
}
