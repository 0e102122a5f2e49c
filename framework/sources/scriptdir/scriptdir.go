// Package scriptdir manages the scripts folder. It maps files to object IDs, watches them for changes, and replaces
// them on request. It knows nothing about versions.
package scriptdir

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"

	"github.com/dbbasic/station/framework/reserved"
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

// Name maps a path in the scripts folder to an object ID: the path without .lua, with each "/" replaced by "_". For a
// file in lib/, Name also returns the module name. The module name of an embedded file includes its extension.
func Name(name string) (object id.Object, module string, err error) {
	bare := strings.TrimSuffix(name, ".lua")
	if module, _ = strings.CutPrefix(bare, "lib/"); module == bare {
		module = ""
	}
	object, err = id.ParseObject(strings.ReplaceAll(bare, "/", "_"))
	if reserved.Is(object) {
		object, err = "", reserved.Check(object)
	}
	if strings.Contains(module, ".") && bare != name {
		err = errors.New("a module name cannot contain a dot, because require treats dots as folder separators")
	}
	return object, module, err
}

// IsPathOf reports whether name is a valid script path for the object.
func IsPathOf(name string, object id.Object) bool {
	named, module, err := Name(name)
	return err == nil && named == object && module == "" && fs.ValidPath(name) && isScript(name)
}

// IsModule reports whether name is a valid path for a module or a shared embedded file.
func IsModule(name string) bool {
	_, module, err := Name(name)
	return err == nil && module != "" && fs.ValidPath(name) && (isScript(name) || isText(name))
}

// isScript reports whether name ends in .lua and is neither hidden nor in a hidden folder.
func isScript(name string) bool {
	return path.Ext(name) == ".lua" && !hidden(name)
}

// hidden reports whether a path and everything below it should be ignored. Ignored paths include node_modules, where
// frontend tools keep thousands of files.
func hidden(name string) bool {
	return strings.HasPrefix(name, ".") || strings.Contains(name, "/.") || strings.Contains("/"+name+"/", "/node_modules/")
}

// Twice is the error for a script that is skipped because another script has the same ID.
type Twice struct {
	Object      id.Object
	Path, Other string
}

// Error names both files and suggests a fix.
func (t Twice) Error() string {
	return fmt.Sprintf("%s and %s both map to the object %q; rename one of them", t.Other, t.Path, t.Object)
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
		case name != "." && hidden(name):
			if d.IsDir() {
				return fs.SkipDir
			}
		case err != nil || d.IsDir() || isScript(name):
			found(name, d, err)
		}
		return nil
	})
}

// read returns a script without its embedded files, along with the file's stamp from just before the read.
func read(root *os.Root, name string) (Script, stamp, error) {
	object, module, err := Name(name)
	if err != nil {
		return Script{}, stamp{}, err
	}
	if isText(name) && (isLink(root, name) || behind(root, name) != "") {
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
