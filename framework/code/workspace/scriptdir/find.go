package scriptdir

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/dbbasic/station/framework/code/sources/scriptpath"
	"github.com/dbbasic/station/framework/luahost/compile"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// Listing is the content of a scripts folder, for tools that run without a station.
type Listing struct {
	Scripts []Script  // sorted by ID
	Modules []Script  // all modules and shared embedded files, even if only part of the folder is listed
	Others  []Script  // the folder's remaining scripts, if only part of the folder is listed
	Skipped []Skipped // files that cannot be objects
}

// Skipped is a script that cannot be an object. Err is a scriptpath.Twice if another script has the same ID.
type Skipped struct {
	Path string
	Err  error
}

// List reads all scripts in a folder and the files in lib/ that the scripts embed. The embedded parameter
// lists additional files to read from lib/.
func List(folder string, embedded ...string) (Listing, error) {
	return ListUntil(folder, func(Script) bool { return false }, embedded...)
}

// ListUntil is like List, but passes each file to stop, and reads no more files once stop returns true.
func ListUntil(folder string, stop func(Script) bool, embedded ...string) (l Listing, err error) {
	root, err := openRoot(folder)
	if err != nil {
		return l, err
	}
	defer root.Close() //nolint:errcheck // read-only
	seen, shared := map[id.Object]string{}, map[string]bool{}
	for _, path := range embedded {
		shared[path] = true
	}
	stopped := false
	err = walk(root, ".", func(name string, d fs.DirEntry, err error) {
		var s Script
		if stopped || err == nil && d.IsDir() {
			return
		}
		if err == nil {
			s, _, err = read(root, name)
		}
		other, twice := seen[s.Object]
		switch {
		case err != nil:
		case len(s.Text) == 0:
			err = errors.New("the file is empty; a save may be in progress")
		case twice:
			err = scriptpath.Twice{Object: s.Object, Path: name, Other: other}
		}
		if err != nil {
			l.Skipped = append(l.Skipped, Skipped{name, err})
			return
		}
		own, others := compile.Embeds(name, s.Text)
		for _, path := range others {
			shared[path] = true
		}
		texts, _ := readOwn(root, name, own)
		s.Text = compile.Join(s.Text, texts)
		s.Hash = storage.Hash(s.Text)
		seen[s.Object] = name
		l.Scripts = append(l.Scripts, s)
		if s.Module != "" {
			l.Modules = append(l.Modules, s)
		}
		stopped = stop(s)
	})
	if err != nil {
		return l, fmt.Errorf("scripts folder %s: %w", folder, err)
	}
	for _, path := range slices.Sorted(maps.Keys(shared)) {
		if stopped {
			break
		}
		s, _, err := read(root, path)
		if other, twice := seen[s.Object]; err == nil && twice {
			err = scriptpath.Twice{Object: s.Object, Path: path, Other: other}
		}
		if errors.Is(err, fs.ErrNotExist) { // the script that embeds the file reports the error
			continue
		}
		if err != nil {
			l.Skipped = append(l.Skipped, Skipped{path, err})
			continue
		}
		seen[s.Object] = path
		l.Modules = append(l.Modules, s)
		stopped = stop(s)
	}
	slices.SortFunc(l.Scripts, func(a, b Script) int { return strings.Compare(string(a.Object), string(b.Object)) })
	return l, nil
}

// Find reads the scripts at path. It also returns the folder that the script paths are relative to.
//
// A path inside the scripts folder selects part of that folder, and an empty path selects the whole folder. In both cases,
// scripts have the same IDs as on the station. Any other directory is treated as a separate scripts folder. So is a single
// script's directory, if that directory contains lib/. Any other script uses the modules in the given folder, as if the
// script were saved to the station.
func Find(folder, path string) (Listing, string, error) {
	if path == "" {
		l, err := List(folder)
		return l, folder, err
	}
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return Listing{}, "", fmt.Errorf("there is no file or folder %s", path)
	}
	if err != nil {
		return Listing{}, "", err
	}
	part, within := below(folder, path)
	switch {
	case within:
	case info.IsDir():
		folder, part = path, "."
	case filepath.Ext(path) != ".lua":
		return Listing{}, "", fmt.Errorf("%s is not a script: its name does not end in .lua", path)
	case !isFolder(filepath.Join(filepath.Dir(path), "lib")):
		return draft(folder, path)
	default:
		folder, part = filepath.Dir(path), filepath.Base(path)
	}
	l, err := List(folder)
	l = l.part(part)
	if err == nil && !info.IsDir() && len(l.Scripts)+len(l.Skipped) == 0 {
		err = fmt.Errorf("%s is not an object's script: scripts are *.lua files outside hidden folders", path)
	}
	return l, folder, err
}

func isFolder(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

// draft implements Find for a script outside any scripts folder. Such a script could be saved under any object ID.
func draft(folder, file string) (Listing, string, error) {
	root, err := os.OpenRoot(filepath.Dir(file))
	if err != nil {
		return Listing{}, "", err
	}
	defer root.Close() //nolint:errcheck // read-only
	name := filepath.Base(file)
	text, _, err := readText(root, name)
	if err != nil {
		return Listing{}, "", fmt.Errorf("%s: %w", file, err)
	}
	own, shared := compile.Embeds(name, text)
	texts, _ := readOwn(root, name, own)
	s := Script{Text: compile.Join(text, texts), Shared: shared}
	s.Object, _, err = scriptpath.Name(name)
	if err != nil {
		s.Object = "draft"
	}
	s.Path, err = filepath.Rel(folder, file)
	if err != nil { // one of the paths is absolute
		folder, err1 := filepath.Abs(folder)
		file, err2 := filepath.Abs(file)
		if err := errors.Join(err1, err2); err != nil {
			return Listing{}, "", err
		}
		return draft(folder, file)
	}
	l := Listing{}
	if isFolder(folder) {
		l, err = List(folder, shared...)
	}
	l.Scripts, l.Others = []Script{s}, l.Scripts
	l.Skipped = slices.DeleteFunc(l.Skipped, func(s Skipped) bool { return !slices.Contains(shared, s.Path) })
	return l, folder, err
}

// below returns the slash-separated path relative to folder, and reports whether path is inside folder.
func below(folder, path string) (string, bool) {
	f, err1 := resolve(folder)
	p, err2 := resolve(path)
	if err1 != nil || err2 != nil {
		return "", false
	}
	rel, err := filepath.Rel(f, p)
	if err != nil || !filepath.IsLocal(rel) {
		return "", false
	}
	return filepath.ToSlash(rel), true
}

func resolve(path string) (string, error) {
	abs, err := filepath.Abs(path)
	if err != nil {
		return "", err
	}
	return filepath.EvalSymlinks(abs)
}

// part returns the entries at or below path. A duplicate ID error is included if either of the two clashing files is selected.
func (l Listing) part(path string) Listing {
	outside := func(p string) bool { return path != "." && p != path && !strings.HasPrefix(p, path+"/") }
	l.Others = slices.DeleteFunc(slices.Clone(l.Scripts), func(s Script) bool { return !outside(s.Path) })
	l.Scripts = slices.DeleteFunc(l.Scripts, func(s Script) bool { return outside(s.Path) })
	l.Skipped = slices.DeleteFunc(l.Skipped, func(s Skipped) bool {
		twice, _ := errors.AsType[scriptpath.Twice](s.Err)
		return outside(s.Path) && outside(twice.Other)
	})
	return l
}
