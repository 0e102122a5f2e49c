package scriptdir

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"

	"github.com/dbbasic/station/framework/code/sources/scriptpath"
	"github.com/dbbasic/station/framework/luahost/compile"
)

// Replace replaces a script and the embedded files in the script's own folder. Each file is replaced by an atomic
// rename, so a file has either its old or its new content, even after a power failure. File modes are preserved, and
// symbolic links are not replaced. Read accepts the new files immediately.
//
// old is the expected current source, or nil if the script must not exist. If a file's content differs from what is expected, Replace
// leaves that file unchanged and returns ErrNotReplaced. An existing file that is embedded only by the new source is replaced if isStored
// reports that the file's content would not be lost. isStored may be nil.
func (f *Folder) Replace(name string, old, text []byte, isStored func(compile.File) bool) error {
	if _, _, err := scriptpath.Name(name); err != nil {
		return err
	}
	return f.replaceAll(name, old, text, isStored)
}

// change is a reversible replacement of a script file. The old file is kept next to the new one until keep or undo is called.
type change struct {
	f         *Folder
	root      *os.Root
	name      string
	old, text []byte
	mode      fs.FileMode
}

func (f *Folder) change(name string, old, text []byte) (*change, error) {
	c := &change{f: f, root: f.opened(), name: name, old: old, text: text, mode: 0o644}
	info, err := c.root.Lstat(name)
	switch {
	case err == nil && !info.Mode().IsRegular():
		return nil, fmt.Errorf("%s is a symbolic link and cannot be replaced; edit the link's target instead", name)
	case err == nil:
		c.mode = info.Mode().Perm()
	case !errors.Is(err, fs.ErrNotExist):
		return nil, err
	}
	if err := c.root.MkdirAll(path.Dir(name), 0o755); err != nil {
		return nil, err
	}
	if err := writeStaged(c.root, draftOf(name), text, c.mode); err != nil {
		return nil, err
	}
	if err := f.replaceWithStaged(c.root, name, old); err != nil {
		return nil, errors.Join(err, c.keep())
	}
	if err := syncFolder(c.root, path.Dir(name)); err != nil {
		return nil, errors.Join(err, c.undo())
	}
	return c, nil
}

// keep makes the change permanent by removing the old file.
func (c *change) keep() error { return remove(c.root, draftOf(c.name)) }

// undo restores the old file. It works even if the disk is full. If the script was edited in the meantime, the edit is
// kept.
func (c *change) undo() error {
	var err error
	if c.old == nil {
		err = c.f.remove(c.name, c.text)
	} else {
		err = c.restore()
	}
	if errors.Is(err, ErrNotReplaced) {
		err = nil
	}
	return errors.Join(err, c.keep())
}

func (c *change) restore() error {
	staged := draftOf(c.name)
	if _, err := c.root.Lstat(staged); errors.Is(err, fs.ErrNotExist) { // the file system cannot exchange two files
		if err := writeStaged(c.root, staged, c.old, c.mode); err != nil {
			return err
		}
	}
	if err := c.f.replaceWithStaged(c.root, c.name, c.text); err != nil {
		return err
	}
	return syncFolder(c.root, path.Dir(c.name))
}

// replaceWithStaged replaces a file with its staging file, provided that the current content equals old. The new file is
// complete, so Read accepts it without waiting for the Quiet period.
func (f *Folder) replaceWithStaged(root *os.Root, name string, old []byte) error {
	staged := draftOf(name)
	info, err := root.Lstat(staged)
	if err != nil {
		return err
	}
	if err := swap(root, name, staged, old); err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	s := f.file(name)
	s.now, s.reported = stamp{info}, stamp{info}
	return nil
}

const draftMark = ".station"

// draftOf returns the name of the hidden staging file for a path.
func draftOf(name string) string { return path.Join(path.Dir(name), "."+path.Base(name)+draftMark) }

// Sweep removes the staging files that a crash has left behind.
func (f *Folder) Sweep() {
	root := f.opened()
	_ = fs.WalkDir(root.FS(), ".", func(name string, d fs.DirEntry, err error) error { // the callback never fails
		switch {
		case err != nil:
		case d.IsDir() && name != "." && scriptpath.IsHidden(name):
			return fs.SkipDir
		case isDraft(root, name):
			if err := remove(root, name); err != nil {
				f.log.Warn("cannot remove a leftover staging file", "path", name, "error", err)
			}
		}
		return nil //nolint:nilerr // the scan reports the error
	})
}

// isDraft reports whether name is a staging file. A name derived from an embedded file counts as a staging file only if
// the embedded file exists in the same folder.
func isDraft(root *os.Root, name string) bool {
	base, draft := strings.CutSuffix(path.Base(name), draftMark)
	of, hidden := strings.CutPrefix(base, ".")
	if !draft || !hidden || of == "" || path.Ext(of) == ".lua" {
		return draft && hidden && of != ""
	}
	_, err := root.Lstat(path.Join(path.Dir(name), of))
	return err == nil
}

// writeStaged creates and syncs a staging file, so that the content is durable before the rename. Any leftover staging
// file is removed first.
func writeStaged(root *os.Root, name string, text []byte, mode fs.FileMode) error {
	if err := remove(root, name); err != nil {
		return err
	}
	file, err := root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	_, err = file.Write(text)
	err = errors.Join(err, file.Chmod(mode), file.Sync()) // OpenFile applied the umask to mode
	if err := errors.Join(err, file.Close()); err != nil {
		return errors.Join(err, remove(root, name))
	}
	return nil
}

// swap replaces the named file with staged if its content equals old, or creates the file if old is nil. To avoid losing a
// concurrent save, swap exchanges the two files and exchanges them back if the displaced file differs from old. If the
// file system cannot exchange files, a save between the comparison and the rename is lost.
func swap(root *os.Root, name, staged string, old []byte) error {
	if err := holds(root, name, old); err != nil {
		return err
	}
	if old == nil {
		return moveIntoPlace(root, name, staged)
	}
	switch err := exchange(root, staged, name); {
	case errors.Is(err, errors.ErrUnsupported):
		return root.Rename(staged, name)
	case errors.Is(err, fs.ErrNotExist): // the file was removed
		return fmt.Errorf("%s: %w", name, ErrNotReplaced)
	case err != nil:
		return err
	}
	err := holds(root, staged, old)
	if err != nil {
		err = errors.Join(err, exchange(root, staged, name))
	}
	return err
}

// moveIntoPlace renames old to name, which must not exist. The old name may remain as a hard link.
func moveIntoPlace(root *os.Root, name, old string) error {
	err := root.Link(old, name)
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if _, taken := root.Lstat(name); taken == nil || errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%s: %w", name, ErrNotReplaced)
	}
	return root.Rename(old, name) // the file system may not support hard links
}

// remove removes a file if it exists.
func remove(root *os.Root, name string) error {
	if err := root.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// holds returns ErrNotReplaced unless a file's content is want. A nil want means that the file must not exist.
func holds(root *os.Root, name string, want []byte) error {
	text, _, err := readText(root, name)
	if errors.Is(err, fs.ErrNotExist) && want == nil {
		return nil
	}
	if err == nil && (want == nil || !bytes.Equal(text, want)) || errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("%s: %w", name, ErrNotReplaced)
	}
	return err
}

func syncFolder(root *os.Root, dir string) error {
	d, err := root.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// Remove durably removes a script, and then those files in the script's own folder that no other script embeds. Files
// whose content differs from source are kept. If the script itself differs, Remove returns ErrNotReplaced.
func (f *Folder) Remove(name string, source []byte) error {
	if _, _, err := scriptpath.Name(name); err != nil {
		return err
	}
	script, texts := ownTexts(name, source)
	if err := f.remove(name, script); err != nil {
		return err
	}
	return f.removeTexts(name, texts)
}

func (f *Folder) remove(name string, text []byte) error {
	root, staged := f.opened(), draftOf(name)
	if err := holds(root, name, text); err != nil {
		return err
	}
	// After a crash, both names may be hard links to the same file, and a rename would then keep both.
	if err := remove(root, staged); err != nil {
		return err
	}
	if err := root.Rename(name, staged); err != nil {
		return err
	}
	err := holds(root, staged, text)
	if err != nil { // the file was saved just before the rename
		err = errors.Join(err, moveIntoPlace(root, name, staged))
	}
	f.mu.Lock()
	if s := f.files[name]; s != nil && err == nil {
		s.now, s.reported = stamp{}, stamp{} // Read accepts the removal without waiting for the Quiet period
		f.embed(name, nil)
	}
	f.mu.Unlock()
	return errors.Join(err, remove(root, staged), syncFolder(root, path.Dir(name)))
}
