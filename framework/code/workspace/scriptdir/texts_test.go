package scriptdir

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/luahost/compile"
)

// TestOnlyEmbeddedFilesAreWatched checks that non-script files are read and watched only if a script embeds them, and that a change to
// such a file is reported as a change to the script.
func TestOnlyEmbeddedFilesAreWatched(t *testing.T) {
	w := watch(t, nil, "shop/page.html", "shop/photo.jpg", "shop/node_modules/a/b.lua", "lib/site.css", "lib/other.css")
	w.write("shop.lua", "return embed 'page.html', embed 'lib/site.css'")
	source := func(page string) string {
		files := []compile.File{{Name: "page.html", Text: []byte(page)}}
		return string(compile.Join([]byte("return embed 'page.html', embed 'lib/site.css'"), files))
	}
	w.expect("shop.lua", source("shop/page.html"))
	for _, name := range []string{"shop/photo.jpg", "lib/other.css", "shop/new.txt"} {
		w.write(name, "changed")
	}
	w.write("shop/page.html", "new")
	w.expect("shop.lua", source("new"))
	w.write("lib/site.css", "body {}")
	w.expect("lib/site.css", "body {}")
	var known []string
	for name := range w.folder.files {
		known = append(known, name)
	}
	slices.Sort(known)
	if want := []string{"lib/site.css", "ready/ready.lua", "shop.lua", "shop/page.html"}; !slices.Equal(known, want) {
		t.Errorf("watched files = %q, want %q", known, want)
	}
	if got := len(w.reported("shop.lua")); got != 2 {
		t.Errorf("the script was reported %d times, want 2", got)
	}

	w.write("shop.lua", "return 1")
	w.expect("shop.lua", "return 1")
	if w.folder.knows("shop/page.html") {
		t.Error("a file that is no longer embedded is still watched")
	}
}

// TestCheckout checks that a recent Git index.lock file is recognized as a checkout in progress.
func TestCheckout(t *testing.T) {
	for name, prepare := range map[string]func(t *testing.T, dir string) (lock string){
		"repository": func(t *testing.T, dir string) string { return filepath.Join(dir, ".git/index.lock") },
		"worktree": func(t *testing.T, dir string) string {
			git := t.TempDir()
			if err := os.WriteFile(filepath.Join(dir, ".git"), []byte("gitdir: "+git+"\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			return filepath.Join(git, "index.lock")
		},
		"submodule": func(t *testing.T, dir string) string {
			if err := os.WriteFile(filepath.Join(dir, ".git"), []byte("gitdir: ../modules/a\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			return filepath.Join(dir, "../modules/a/index.lock")
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			scripts := filepath.Join(dir, "a/scripts")
			lock := prepare(t, dir)
			for _, folder := range []string{scripts, filepath.Dir(lock)} {
				if err := os.MkdirAll(folder, 0o700); err != nil {
					t.Fatal(err)
				}
			}
			if inCheckout(scripts) {
				t.Error("inCheckout = true without a lock")
			}
			if err := os.WriteFile(lock, nil, 0o600); err != nil {
				t.Fatal(err)
			}
			for age, want := range map[time.Duration]bool{time.Hour: false, -time.Hour: false, -longest * 9 / 10: true} {
				at := time.Now().Add(-age)
				if err := os.Chtimes(lock, at, at); err != nil {
					t.Fatal(err)
				}
				if got := inCheckout(scripts); got != want {
					t.Errorf("with a lock that is %v old: inCheckout = %v", age, got)
				}
			}
		})
	}
}

// TestSweep checks that staging files left by a crash are removed at startup, and that other hidden files are kept.
func TestSweep(t *testing.T) {
	dir := t.TempDir()
	for name, stays := range map[string]bool{
		"page.html": true, ".page.html.station": false, ".a.lua.station": false, ".station": true, ".my.station": true,
	} {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte("x"), 0o600); err != nil {
			t.Fatal(err)
		}
		defer func() {
			if _, err := os.Stat(path); (err == nil) != stays {
				t.Errorf("%s: %v", name, err)
			}
		}()
	}
	listed(t, dir).Sweep()
}

// TestCraftedSource checks that a maliciously crafted source, such as one from an archive, can write only the files that the script embeds.
func TestCraftedSource(t *testing.T) {
	dir := t.TempDir()
	f := listed(t, dir)
	for _, name := range []string{"other.lua", "lib/site.lua"} {
		if err := f.Replace(name, nil, []byte("return 1"), nil); err != nil {
			t.Fatal(err)
		}
	}
	texts := []compile.File{{Name: "page.html", Text: []byte("page")}}
	for _, name := range []string{
		"../../out", "../other.lua", "/tmp/out", "lib/site.lua", "../lib/site.lua", "new.lua", ".hidden", "a/../../other.lua", "..", "",
	} {
		texts = append(texts, compile.File{Name: name, Text: []byte("evil")})
	}
	if err := f.Replace("shop.lua", nil, compile.Join([]byte("return embed 'page.html'"), texts), nil); err != nil {
		t.Fatal(err)
	}
	var all []string
	err := fs.WalkDir(os.DirFS(filepath.Dir(dir)), ".", func(name string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			text, err := os.ReadFile(filepath.Join(filepath.Dir(dir), name))
			all = append(all, strings.TrimPrefix(name, filepath.Base(dir)+"/"))
			if err != nil || string(text) == "evil" {
				t.Errorf("unexpected content of %s: %q, %v", name, text, err)
			}
		}
		return err
	})
	if want := []string{"lib/site.lua", "other.lua", "shop/page.html", "shop.lua"}; err != nil || !slices.Equal(all, want) {
		t.Errorf("files = %q, %v; want %q", all, err, want)
	}
}
