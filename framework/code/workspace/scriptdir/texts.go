package scriptdir

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/code/sources/scriptpath"
	"github.com/dbbasic/station/framework/luahost/compile"
)

// A script's source includes the files embedded from the script's own folder (see compile.Join), so changing one of those
// files changes the script. Embedded files in lib/ are treated as modules. No other files are read or watched.

// part is a file that a script embeds.
type part struct {
	path string
	at   stamp // stamp when the file was read
}

// Embedded returns the files that a script embeds from its own folder, keyed by name. Missing files are omitted.
func Embedded(file string, script []byte) (map[string]string, error) {
	name := filepath.Base(file)
	own, _ := compile.Embeds(name, script)
	if len(own) == 0 || path.Ext(name) != ".lua" {
		return nil, nil
	}
	root, err := os.OpenRoot(filepath.Dir(file))
	if err != nil {
		return nil, err
	}
	defer root.Close() //nolint:errcheck // read-only
	found := map[string]string{}
	texts, _ := readOwn(root, name, own)
	for _, t := range texts {
		switch t.Problem {
		case "":
			found[t.Name] = string(t.Text)
		case compile.NoFile(path.Join(compile.FolderOf(name), t.Name)):
		default:
			return nil, errors.New(t.Problem)
		}
	}
	return found, nil
}

// readOwn reads the files that a script embeds from its own folder. See compile.Collect.
func readOwn(root *os.Root, script string, names []string) (texts []compile.File, parts []part) {
	texts = compile.Collect(script, names, func(_, path string) ([]byte, string) {
		text, at, problem := readEmbedded(root, path)
		parts = append(parts, part{path, at})
		return text, problem
	})
	return texts, parts
}

// readEmbedded returns the content and stamp of an embedded file, or the reason why the file cannot be used.
func readEmbedded(root *os.Root, name string) (text []byte, at stamp, problem string) {
	link := behind(root, name)
	if link == "" && isLink(root, name) {
		link = name
	}
	at = stampOf(root, name)
	if link != "" {
		return nil, at, link + " is a symbolic link, which `embed` does not follow"
	}
	if at.info != nil && at.info.Size() == 0 {
		return nil, at, compile.EmptyFile(name)
	}
	text, at, err := readText(root, name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, at, compile.NoFile(name)
	case err != nil:
		return nil, at, fmt.Sprintf("%s cannot be read: %v", name, err)
	}
	return text, at, compile.CheckText(name, text)
}

// behind returns the parent folder of name that is a symbolic link, or an empty string if there is none.
func behind(root *os.Root, name string) string {
	for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
		if isLink(root, dir) {
			return dir
		}
	}
	return ""
}

func stampOf(root *os.Root, name string) stamp {
	info, err := root.Stat(name)
	if err != nil {
		return stamp{}
	}
	return stamp{info}
}

func isLink(root *os.Root, name string) bool {
	info, err := root.Lstat(name)
	return err == nil && info.Mode()&fs.ModeSymlink != 0
}

// Embedded returns the files that a script would embed from its own folder, and reports whether the named file holds that script.
func (f *Folder) Embedded(name string, script []byte) (files []compile.File, same bool) {
	own, _ := compile.Embeds(name, script)
	same = len(own) > 0 && holds(f.opened(), name, script) == nil
	f.await(name, own, nil, same)
	files, _ = readOwn(f.opened(), name, own)
	return files, same
}

// Peek returns the current content of an embedded file in lib/, without watching it.
func (f *Folder) Peek(name string) (Script, error) {
	s, _, err := read(f.opened(), name)
	return s, err
}

// Expect starts watching embedded files in lib/, including ones that do not exist yet.
func (f *Folder) Expect(shared []string) { f.await("", nil, shared, false) }

// await waits for embedded files to stop changing, then starts watching the shared files. Unless the all argument is true,
// await does not wait for files that are already being watched.
func (f *Folder) await(script string, own, shared []string, all bool) {
	paths := slices.Clone(shared)
	for _, n := range own {
		paths = append(paths, path.Join(compile.FolderOf(script), n))
	}
	var wait time.Duration
	for _, p := range paths {
		if !all && f.knows(p) {
			continue
		}
		if at := stampOf(f.opened(), p); at.info != nil && time.Since(at.info.ModTime()) >= 0 { // errors surface on read
			wait = max(wait, Quiet-time.Since(at.info.ModTime()))
		}
	}
	time.Sleep(wait)
	for _, p := range shared {
		at := stampOf(f.opened(), p)
		f.mu.Lock()
		f.track(p, at)
		f.mu.Unlock()
	}
}

// texts returns the paths of all watched embedded files.
func (f *Folder) texts() (names []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for name := range f.files {
		if !scriptpath.IsScript(name) {
			names = append(names, name)
		}
	}
	return names
}

func (f *Folder) knows(name string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.files[name] != nil
}

// track starts watching an embedded file. The caller holds f.mu.
func (f *Folder) track(name string, at stamp) *file {
	s := f.files[name]
	if s == nil {
		s = &file{now: at, reported: at}
		f.files[name] = s
	}
	return s
}

// embed records the files that a script embeds. The caller holds f.mu.
func (f *Folder) embed(name string, parts []part) {
	s := f.files[name]
	if s == nil {
		return
	}
	for _, p := range s.texts {
		if t := f.files[p]; t != nil && !slices.ContainsFunc(parts, func(now part) bool { return now.path == p }) {
			t.owners = slices.DeleteFunc(t.owners, func(o string) bool { return o == name })
			if len(t.owners) == 0 {
				delete(f.files, p)
			}
		}
	}
	s.texts = nil
	for _, p := range parts {
		s.texts = append(s.texts, p.path)
		if t := f.track(p.path, p.at); !slices.Contains(t.owners, name) {
			t.owners = append(t.owners, name)
		}
	}
}

// isUnchanged reports whether the files are unchanged since they were last reported. Empty files count as unchanged,
// because they are never reported. The caller holds f.mu.
func (f *Folder) isUnchanged(parts []part) bool {
	return !slices.ContainsFunc(parts, func(p part) bool {
		s := f.files[p.path]
		return s != nil && !p.at.equal(s.reported) && (p.at.info == nil || p.at.info.Size() > 0)
	})
}

// ownTexts splits a source into the script and its valid embedded files.
func ownTexts(name string, source []byte) (script []byte, texts []compile.File) {
	script, texts = compile.Split(source)
	if len(texts) == 0 {
		return script, nil
	}
	own, _ := compile.Embeds(name, script)
	return script, slices.DeleteFunc(texts, func(t compile.File) bool { return t.Problem != "" || !slices.Contains(own, t.Name) })
}

// replaceAll replaces the script and those embedded files that differ between the old source and the new source (text).
func (f *Folder) replaceAll(name string, old, text []byte, isStored func(compile.File) bool) (err error) {
	was, before := ownTexts(name, old)
	script, texts := ownTexts(name, text)
	var done []*change
	replace := func(name string, old, text []byte) error {
		c, err := f.change(name, old, text)
		if err == nil {
			done = append(done, c)
		}
		return err
	}
	defer func() {
		for _, c := range done {
			if err != nil {
				err = errors.Join(err, c.undo())
			} else {
				err = c.keep()
			}
		}
	}()
	var parts []part
	for _, t := range texts {
		p := path.Join(compile.FolderOf(name), t.Name)
		present, at, problem := readEmbedded(f.opened(), p)
		i := slices.IndexFunc(before, func(o compile.File) bool { return o.Name == t.Name })
		switch {
		case problem == "" && bytes.Equal(present, t.Text):
		case i >= 0:
			err = replace(p, before[i].Text, t.Text)
		case at.info == nil:
			err = replace(p, nil, t.Text)
		case problem == "" && isStored != nil && isStored(compile.File{Name: t.Name, Text: present}):
			err = replace(p, present, t.Text)
		default:
			err = fmt.Errorf("%s has content that is not in any stored version; rename the file", p)
		}
		parts = append(parts, part{p, at})
		if err != nil {
			f.mu.Lock()
			defer f.mu.Unlock()
			f.file(name)
			f.embed(name, parts) // report the script when the file changes or appears
			return err
		}
	}
	if old == nil || !bytes.Equal(was, script) {
		if err := replace(name, was, script); err != nil {
			return err
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.embed(name, parts)
	for _, p := range parts { // another script may embed the same file
		for _, owner := range f.files[p.path].owners {
			if owner != name {
				f.file(owner).again = time.Now()
			}
		}
	}
	return nil
}

// removeTexts removes the embedded files of a removed script, except those that were edited or that other scripts
// embed.
func (f *Folder) removeTexts(name string, texts []compile.File) error {
	for _, t := range texts {
		p := path.Join(compile.FolderOf(name), t.Name)
		f.mu.Lock()
		s := f.files[p]
		others := s != nil && slices.ContainsFunc(s.owners, func(o string) bool { return o != name })
		f.mu.Unlock()
		if others {
			continue
		}
		if err := f.remove(p, t.Text); err != nil && !errors.Is(err, ErrNotReplaced) && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// drop stops tracking a script. A shared embedded file remains watched, because a script may still refer to that file.
// The caller holds f.mu.
func (f *Folder) drop(name string) {
	if !scriptpath.IsShared(name) {
		f.embed(name, nil)
		delete(f.files, name)
	}
}
