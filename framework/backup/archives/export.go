package archives

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/dbbasic/station/framework/code/sources/scriptpath"
	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/luahost"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// MaxExports limits concurrent exports. Each one can hold an object's state, version list or file list in memory.
const MaxExports = 8

const tarBlock = 512 // tar block size in bytes

// Export returns a consistent archive of an object: the modules that the object uses, followed by its data in the format
// defined by package archive. A read error means that the archive is incomplete. ctx does not need a deadline. The caller
// must close the stream.
func (m *Manager) Export(ctx context.Context, object id.Object) (io.ReadCloser, error) {
	if err := m.code.Inventory.CheckStored(ctx, object); err != nil {
		return nil, err
	}
	select {
	case m.exports <- struct{}{}:
	default:
		return nil, errs.New(errs.Busy, "", "The station is already running %d exports. Try again later.", MaxExports).
			WithRetryAfter(time.Second)
	}
	release := sync.OnceFunc(func() { <-m.exports })
	r, err := m.openArchive(ctx, object)
	if errs.Is(err, errs.NotFound) && !object.IsInstance() { // the object's script has not been stored yet
		err = errs.Wrap(errs.Unavailable, "archives.Export", err,
			"The object %q has not been stored yet. See its metadata for the reason.", object)
	}
	if err != nil {
		release()
		return nil, err
	}
	return &exportStream{ReadCloser: r, release: release}, nil
}

// exportStream holds an export slot until the stream is closed.
type exportStream struct {
	io.ReadCloser
	release func()
}

func (s *exportStream) Close() error {
	s.release()
	return s.ReadCloser.Close()
}

// openArchive concatenates an object's modules and its stored archive, making sure that both belong to the same version.
func (m *Manager) openArchive(ctx context.Context, object id.Object) (io.ReadCloser, error) {
	if object.IsInstance() { // it has no versions, and so no modules
		return m.store.Export(ctx, object)
	}
	for {
		uses, modules, err := m.exportModules(ctx, object)
		if err != nil {
			return nil, err
		}
		r, err := m.store.Export(ctx, object)
		if err != nil {
			return nil, err
		}
		now, err := m.code.Inventory.Uses(ctx, object)
		if err == nil && slices.Equal(now, uses) {
			return exported{io.MultiReader(bytes.NewReader(modules), r), r}, nil
		}
		if err = errors.Join(err, r.Close()); err != nil {
			return nil, err
		} // otherwise a version with different modules was saved in the meantime: retry
	}
}

type exported struct {
	io.Reader
	io.Closer
}

// exportModules returns the modules used by an object's newest version, and their encoding as the leading tar entries
// of an archive. A module that storage has lost is omitted; the restoring station must then already have that module.
func (m *Manager) exportModules(ctx context.Context, object id.Object) ([]storage.Use, []byte, error) {
	uses, versions, err := m.code.Inventory.Modules(ctx, object)
	if err != nil {
		return nil, nil, err
	}
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, name := range slices.Sorted(maps.Keys(versions)) {
		h := &tar.Header{
			Name:    luahost.ModulePath(name),
			Mode:    0o600,
			Size:    int64(len(versions[name].Text)),
			ModTime: time.Unix(0, 0),
			Format:  tar.FormatPAX,
		}
		if err := w.WriteHeader(h); err != nil {
			return nil, nil, err
		}
		if _, err := w.Write(versions[name].Text); err != nil {
			return nil, nil, err
		}
	}
	err = w.Flush()
	return uses, b.Bytes(), err
}

// archivedModule is a module read from an archive.
type archivedModule struct {
	object id.Object
	module string // the name that scripts require
	path   string
	text   []byte
}

// SkipModules returns the part of an archive that storage has exported.
func SkipModules(r io.Reader) (io.Reader, error) {
	_, rest, err := readModules(r)
	return rest, err
}

// readModules reads the modules at the start of an archive and returns a reader for the remaining data.
func readModules(r io.Reader) (modules []archivedModule, rest io.Reader, err error) {
	var taken bytes.Buffer
	files := tar.NewReader(io.TeeReader(r, &taken))
	for {
		fill := -taken.Len() & (tarBlock - 1) // padding after the previous module, which Next reads with the header
		taken.Reset()
		h, err := files.Next()
		taken.Next(fill)
		if err != nil || !strings.HasPrefix(h.Name, "lib/") { // a malformed archive is reported when the rest is read
			return modules, io.MultiReader(&taken, r), nil //nolint:nilerr // see above
		}
		m, err := readModule(h, files)
		switch {
		case err != nil:
			return nil, nil, err
		case slices.ContainsFunc(modules, func(other archivedModule) bool { return other.object == m.object }):
			return nil, nil, badArchive("The archive contains the module %s twice.", m.path)
		case len(modules) == storage.MaxUses:
			return nil, nil, badArchive("The archive contains more than %d modules, which is the limit for one object.", storage.MaxUses)
		}
		modules = append(modules, m)
	}
}

func readModule(h *tar.Header, r io.Reader) (m archivedModule, err error) {
	object, module, _ := scriptpath.Name(h.Name) // the IsModule check below rejects invalid names
	m = archivedModule{object: object, module: module, path: h.Name}
	switch {
	case h.Typeflag != tar.TypeReg || !scriptpath.IsModule(h.Name):
		return m, badArchive("The archive entry %q is not a valid module. A module must be a regular file named lib/NAME.lua.",
			textutil.Clip(h.Name, 64))
	case h.Size > luahost.MaxSource:
		return m, badArchive("The module %s exceeds the size limit of %d KiB (it is %d bytes long).",
			h.Name, luahost.MaxSource>>10, h.Size)
	}
	m.text, err = io.ReadAll(r)
	if err != nil {
		err = badArchive("The archive is truncated partway through the module %s.", h.Name)
	}
	return m, err
}
