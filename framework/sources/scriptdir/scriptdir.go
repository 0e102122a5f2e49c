// Package scriptdir finds the scripts of a station: which files below the scripts folder are objects, under which ids,
// and when they change. It writes a script only where it is told to, and knows nothing of versions.
package scriptdir

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"

	"github.com/dbbasic/station/sdk/id"
)

// MaxFile is the most bytes of a script that are read. It is more than a script may have, so that one that is too large
// is refused by the compiler, with its reason.
const MaxFile = 1 << 20

// Script is one file that is an object, or a module.
type Script struct {
	Object id.Object // for a module the id under which its versions are kept
	Module string    // its name; empty for an object
	Path   string    // below the scripts folder, with slashes
	Text   []byte    // with the texts that it embeds from its own folder, see compile.Join
	Hash   string    // storage.Hash(Text)
	Shared []string  // paths of texts that it embeds from lib/
}

// Name gives what a path below the scripts folder stands for: the id of its object, which is the path without .lua and
// with "_" for each "/", and for what lies in lib/ the name of its module. The name of a text there has its ending.
func Name(name string) (object id.Object, module string, err error) {
	bare := strings.TrimSuffix(name, ".lua")
	if module, _ = strings.CutPrefix(bare, "lib/"); module == bare {
		module = ""
	}
	object, err = id.ParseObject(strings.ReplaceAll(bare, "/", "_"))
	if strings.Contains(module, ".") && bare != name {
		err = errors.New("the name of a module has no dot: it stands for a folder in require")
	}
	return object, module, err
}

// IsPathOf reports whether a file of that path would be the script of an object.
func IsPathOf(name string, object id.Object) bool {
	named, module, err := Name(name)
	return err == nil && named == object && module == "" && fs.ValidPath(name) && isScript(name)
}

// IsModule reports whether a file of that path would be a module, or a text that all scripts share.
func IsModule(name string) bool {
	_, module, err := Name(name)
	return err == nil && module != "" && fs.ValidPath(name) && (isScript(name) || isText(name))
}

// isScript reports whether a file of that path may be a script: it ends in .lua,
// and neither it nor a folder above it is hidden.
func isScript(name string) bool {
	return path.Ext(name) == ".lua" && !hidden(name)
}

// hidden reports whether a path is passed over, with all below it. Tools of browsers keep thousands of files in node_modules.
func hidden(name string) bool {
	return strings.HasPrefix(name, ".") || strings.Contains(name, "/.") || strings.Contains("/"+name+"/", "/node_modules/")
}

// Twice says that a script is left out, since another one has its id.
type Twice struct {
	Object      id.Object
	Path, Other string
}

// Error says what to do about it.
func (t Twice) Error() string {
	return fmt.Sprintf("%s and %s would both be the object %q: rename one of them", t.Other, t.Path, t.Object)
}

// openRoot opens a scripts folder.
func openRoot(folder string) (*os.Root, error) {
	root, err := os.OpenRoot(folder)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("there is no scripts folder %s: create it, or name another with --scripts", folder)
	}
	if err != nil {
		return nil, fmt.Errorf("scripts folder: %w", err)
	}
	return root, nil
}

// walk finds the scripts and folders at or below a path. What is found with an error cannot be read.
func walk(root *os.Root, at string, found func(name string, d fs.DirEntry, err error)) error {
	return fs.WalkDir(root.FS(), at, func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil && name == at:
			return err
		case errors.Is(err, fs.ErrNotExist): // removed meanwhile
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

// read gives a script without its texts, and its stamp from before it was read.
func read(root *os.Root, name string) (Script, stamp, error) {
	object, module, err := Name(name)
	if err != nil {
		return Script{}, stamp{}, err
	}
	if isText(name) && (isLink(root, name) || behind(root, name) != "") {
		return Script{}, stamp{}, errors.New("`embed` does not follow links")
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
	defer f.Close() //nolint:errcheck // it was only read
	text, err := io.ReadAll(io.LimitReader(f, MaxFile))
	return text, stamp{info}, err
}
