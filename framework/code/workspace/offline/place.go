package offline

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/dbbasic/station/framework/code/sources/scriptpath"
	"github.com/dbbasic/station/framework/code/workspace/scriptdir"
	"github.com/dbbasic/station/sdk/id"
)

// Place returns the ID and the file path, relative to the folder, for a new object. name is a slash-separated path,
// with or without .lua. Place returns an error if the ID is malformed or another script already uses that ID.
func (s Scripts) Place(name string) (object id.Object, file string, err error) {
	name = strings.TrimSuffix(name, ".lua")
	object, module, err := scriptpath.Name(name)
	switch {
	case err != nil:
		return "", "", err
	case module != "" || name == "lib":
		return "", "", errors.New("lib/ is reserved for modules; create the object in another folder")
	case path.Clean("/"+name) != "/"+name || strings.Contains(name, "/."):
		return "", "", fmt.Errorf("%q is not a valid script path: folder names must not be empty or start with a dot", name)
	}
	file = filepath.FromSlash(name) + ".lua"
	if _, err := os.Stat(s.Folder); errors.Is(err, fs.ErrNotExist) {
		return object, file, nil
	}
	found, err := scriptdir.List(s.Folder)
	if err != nil {
		return "", "", err
	}
	for _, c := range found.Scripts {
		if c.Object == object {
			return "", "", fmt.Errorf("%s already defines the object %s; choose another name", filepath.Join(s.Folder, c.Path), object)
		}
	}
	if _, err := os.Lstat(filepath.Join(s.Folder, file)); err == nil { // also finds dangling links and pipes
		return "", "", fmt.Errorf("%s already exists; choose another name", filepath.Join(s.Folder, file))
	}
	return object, file, nil
}
