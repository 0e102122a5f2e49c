// Package scriptdir manages the scripts folder. It reads the files, watches them for changes, and replaces
// them on request. It knows nothing about versions.
package scriptdir

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/dbbasic/station/framework/code/sources/scriptpath"
	"github.com/dbbasic/station/sdk/id"
)

// MaxFile is the maximum number of bytes read from a script. It exceeds the script size limit, so that the compiler
// rejects an oversized script with a clear error.
const MaxFile = 1 << 20

// Script is a file that defines an object or a module.
type Script struct {
	Object id.Object // for a module, the ID under which its versions are stored
	Module string    // module name; empty for an object
	Path   string    // slash-separated, relative to the scripts folder
	Text   []byte    // includes the files embedded from the script's own folder; see compile.Join
	Hash   string    // storage.Hash(Text)
	Shared []string  // paths of the files that the script embeds from lib/
}

// openRoot opens a scripts folder.
func openRoot(folder string) (*os.Root, error) {
	root, err := os.OpenRoot(folder)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("there is no scripts folder %s; create it, or choose another with --scripts", folder)
	}
	if err != nil {
		return nil, fmt.Errorf("scripts folder: %w", err)
	}
	return root, nil
}

// walk calls found for each script and folder at or below a path. If an entry cannot be read, found receives the error.
func walk(root *os.Root, at string, found func(name string, d fs.DirEntry, err error)) error {
	return fs.WalkDir(root.FS(), at, func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil && name == at:
			return err
		case errors.Is(err, fs.ErrNotExist): // removed during the walk
		case name != "." && scriptpath.IsHidden(name):
			if d.IsDir() {
				return fs.SkipDir
			}
		case err != nil || d.IsDir() || scriptpath.IsScript(name):
			found(name, d, err)
		}
		return nil
	})
}

// read returns a script without its embedded files, along with the file's stamp from just before the read.
func read(root *os.Root, name string) (Script, stamp, error) {
	object, module, err := scriptpath.Name(name)
	if err != nil {
		return Script{}, stamp{}, err
	}
	if scriptpath.IsShared(name) && (isLink(root, name) || behind(root, name) != "") {
		return Script{}, stamp{}, errors.New("`embed` does not follow symbolic links")
	}
	text, at, err := readText(root, name)
	return Script{Object: object, Module: module, Path: name, Text: text}, at, err
}

func readText(root *os.Root, name string) ([]byte, stamp, error) {
	info, err := root.Stat(name)
	if err != nil {
		return nil, stamp{}, err
	}
	if !info.Mode().IsRegular() { // opening a pipe would wait for a writer
		return nil, stamp{}, errors.New("not a regular file")
	}
	f, err := root.Open(name)
	if err != nil {
		return nil, stamp{}, err
	}
	defer f.Close() //nolint:errcheck // read-only
	text, err := io.ReadAll(io.LimitReader(f, MaxFile))
	return text, stamp{info}, err
}
