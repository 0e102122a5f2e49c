package deploy

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"unicode/utf8"

	"github.com/aymanbagabas/go-udiff"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// maxTree is the size limit of a Tree, in bytes.
const maxTree = 4 * MaxSize

// Tree holds the sources that are in service, laid out as the files of a project.
type Tree struct {
	Files   []File   // sorted by path
	Removed []string // sorted paths of the sources that were deployed, and then removed other than by a deployment
}

// File is a script, a module or an embedded file.
type File struct {
	Path     string
	Object   id.Object
	Text     string
	Deployed string // the text as it was last deployed; empty if the file was never deployed
	Owners   []string
}

// Tree returns the sources that are in service. It returns errs.Conflict if a source is not valid UTF-8, errs.TooLarge if the sources
// exceed the size limit, and errs.Unavailable while a deployment is unfinished.
func (m *Manager) Tree(ctx context.Context) (*Tree, error) {
	if err := acquire(ctx, m.applying); err != nil { // do not return half of a release
		return nil, err
	}
	defer func() { <-m.applying }()
	h, err := m.current(ctx, nil)
	if err != nil {
		return nil, err
	}
	t, size := &Tree{}, 0
	for _, s := range m.Sources.All() {
		size += len(s.Text)
		if size > maxTree {
			return nil, errs.New(errs.TooLarge, "", "The station's sources exceed %d MiB. Fetch them one object at a time.", maxTree>>20)
		}
		if !utf8.Valid(s.Text) {
			return nil, errs.New(errs.Conflict, "invalid_encoding", "%s is not valid UTF-8. Convert the file to UTF-8.", s.Path)
		}
		deployed, err := m.deployedFiles(ctx, s, h.State.Deployed[s.Object])
		if err != nil {
			return nil, err
		}
		for name, text := range filesOf(s.Path, s.Text) {
			f := File{Path: name, Object: s.Object, Text: text, Deployed: deployed[name], Owners: h.State.Owners[s.Object]}
			t.Files = append(t.Files, f)
		}
	}
	slices.SortStableFunc(t.Files, func(a, b File) int { return cmp.Compare(a.Path, b.Path) })
	t.Files = slices.CompactFunc(t.Files, func(a, b File) bool { return a.Path == b.Path }) // two scripts can embed the same file
	for object, d := range h.State.Deployed {
		if _, err := m.Sources.Lookup(object); err != nil {
			t.Removed = append(t.Removed, d.Path)
		}
	}
	slices.Sort(t.Removed)
	return t, nil
}

// Diff writes a deployment's changes as a unified diff. If an object has since been deleted, Diff writes a note in place of its changes.
func (m *Manager) Diff(ctx context.Context, w io.Writer, d *Deployment) error {
	for _, c := range d.Changes {
		if c.Action == Relink {
			continue
		}
		before, err := m.source(ctx, c.Object, c.Before)
		var after []byte
		if err == nil {
			after, err = m.source(ctx, c.Object, c.After)
		}
		switch {
		case errs.Is(err, errs.NotFound):
			_, err = fmt.Fprintf(w, "The versions of %s are not stored on this station.\n", c.Path)
		case err == nil:
			err = writeDiff(w, c, filesOf(c.Path, before), filesOf(c.Path, after))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func writeDiff(w io.Writer, c Change, before, after map[string]string) error {
	for _, name := range differing(before, after) {
		label := func(text string, version uint64) string {
			if text == "" {
				return "/dev/null"
			}
			return fmt.Sprintf("%s\tversion %d", name, version)
		}
		old, next := before[name], after[name]
		text, err := udiff.ToUnified(label(old, c.Before), label(next, c.After), old, udiff.Lines(old, next), udiff.DefaultContextLines)
		if err != nil {
			return errs.Wrap(errs.Internal, "deploy.Diff", err, "Cannot compare the versions of %s.", name)
		}
		if _, err := io.WriteString(w, text); err != nil {
			return err
		}
	}
	return nil
}
