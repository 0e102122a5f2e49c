package scriptdir

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/dbbasic/station/framework/luahost/compile"
)

// Replace puts another source into the place of a script's file, and of the texts that it embeds from its own folder. Each
// is replaced by a rename: who reads it sees the old text or the new one, and so does a station that is started after the
// power failed. A file keeps its mode. old is the source that is replaced, and nil means that there is no script: a file
// that holds another text by now is left alone, which is ErrNotReplaced. A link is left alone as well. What was written may
// be read at once.
func (f *Folder) Replace(name string, old, text []byte) error {
	if _, _, err := Name(name); err != nil {
		return err
	}
	return f.replaceAll(name, old, text)
}

// Change is a script's file that was replaced. The old one lies beside it until Keep or Undo is called.
type Change struct {
	f         *Folder
	root      *os.Root
	name      string
	old, text []byte
	mode      fs.FileMode
}

// errSeveral says that Change would have to replace several files, of which a crash could leave some as they were.
var errSeveral = errors.New("a text that the script embeds has changed too")

// Change does what Replace does, and can be undone. It replaces one file alone.
func (f *Folder) Change(name string, old, text []byte) (*Change, error) {
	if _, _, err := Name(name); err != nil {
		return nil, err
	}
	was, before := compile.Split(old)
	script, texts := compile.Split(text)
	if !slices.EqualFunc(before, texts, func(a, b compile.File) bool { return a.Name == b.Name && bytes.Equal(a.Text, b.Text) }) {
		return nil, errSeveral
	}
	return f.change(name, was, script)
}

func (f *Folder) change(name string, old, text []byte) (*Change, error) {
	c := &Change{f: f, root: f.opened(), name: name, old: old, text: text, mode: 0o644}
	info, err := c.root.Lstat(name)
	switch {
	case err == nil && !info.Mode().IsRegular():
		return nil, fmt.Errorf("%s is a link, and a link is not replaced: write the script where the link leads", name)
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
		return nil, errors.Join(err, c.Keep())
	}
	if err := syncFolder(c.root, path.Dir(name)); err != nil {
		return nil, errors.Join(err, c.Undo())
	}
	return c, nil
}

// Keep removes the old file.
func (c *Change) Keep() error { return remove(c.root, draftOf(c.name)) }

// Undo puts the old file back, for which the disk needs no room. If somebody has written the script meanwhile, that stays.
func (c *Change) Undo() error {
	var err error
	if c.old == nil {
		err = c.f.remove(c.name, c.text)
	} else {
		err = c.restore()
	}
	if errors.Is(err, ErrNotReplaced) {
		err = nil
	}
	return errors.Join(err, c.Keep())
}

func (c *Change) restore() error {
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

// replaceWithStaged puts the file that lies aside into the place of one that holds a text. It may be read at once: nobody need rest
// after what is whole.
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
	s.now, s.told, s.old = stamp{info}, stamp{info}, false
	return nil
}

const draftMark = ".station"

// draftOf names the hidden file in which a text is written before it comes into the place of a script.
func draftOf(name string) string { return path.Join(path.Dir(name), "."+path.Base(name)+draftMark) }

// sweep removes what a station left aside that was killed while it wrote scripts.
func (f *Folder) sweep() {
	root := f.opened()
	_ = fs.WalkDir(root.FS(), ".", func(name string, d fs.DirEntry, err error) error { // which no error ends
		switch {
		case err != nil:
		case d.IsDir() && name != "." && hidden(name):
			return fs.SkipDir
		case isDraft(root, name):
			if err := remove(root, name); err != nil {
				f.log.Warn("a file that a station left cannot be removed", "path", name, "error", err)
			}
		}
		return nil //nolint:nilerr // whoever reads the scripts learns it
	})
}

// isDraft reports whether a file is what draftOf names. That of a text is one only beside the text: it is the old one or the
// new one.
func isDraft(root *os.Root, name string) bool {
	base, draft := strings.CutSuffix(path.Base(name), draftMark)
	of, hidden := strings.CutPrefix(base, ".")
	if !draft || !hidden || of == "" || path.Ext(of) == ".lua" {
		return draft && hidden && of != ""
	}
	_, err := root.Lstat(path.Join(path.Dir(name), of))
	return err == nil
}

// writeStaged makes a hidden file, durable before it gets its name. What a station that was killed left there goes.
func writeStaged(root *os.Root, name string, text []byte, mode fs.FileMode) error {
	if err := remove(root, name); err != nil {
		return err
	}
	file, err := root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	_, err = file.Write(text)
	err = errors.Join(err, file.Chmod(mode), file.Sync()) // the mode above was cut by the umask
	if err := errors.Join(err, file.Close()); err != nil {
		return errors.Join(err, remove(root, name))
	}
	return nil
}

// swap puts a file into the place of one that holds a text, or into an empty one. A save that comes at the same moment
// is not lost: what stood there is compared once nobody can save into it by a rename any more, and goes back where it
// is another text. Only where the file system cannot exchange two files is there a moment, between the comparison and
// the rename, in which such a save would be lost.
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
	case errors.Is(err, fs.ErrNotExist): // it was removed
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

// moveIntoPlace gives a file a name that no other has. It may keep its old name too.
func moveIntoPlace(root *os.Root, name, old string) error {
	err := root.Link(old, name)
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if _, taken := root.Lstat(name); taken == nil || errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%s: %w", name, ErrNotReplaced)
	}
	return root.Rename(old, name) // there may be no links
}

// remove removes a file, if there is one.
func remove(root *os.Root, name string) error {
	if err := root.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// holds compares a file's text.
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

// Remove removes the file of a script, and then the texts that it alone embeds from its own folder. One that holds another
// text than the source is left where it is, which is ErrNotReplaced for the script. The removal is durable when Remove
// returns.
func (f *Folder) Remove(name string, source []byte) error {
	if _, _, err := Name(name); err != nil {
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
	if err := remove(root, staged); err != nil { // a station that was killed may have left both names to one file, which a rename would keep
		return err
	}
	if err := root.Rename(name, staged); err != nil {
		return err
	}
	err := holds(root, staged, text)
	if err != nil { // it was saved right before it was moved
		err = errors.Join(err, moveIntoPlace(root, name, staged))
	}
	return errors.Join(err, remove(root, staged), syncFolder(root, path.Dir(name)))
}
