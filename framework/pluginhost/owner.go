package pluginhost

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/dbbasic/station/sdk/errs"
)

// ownerFile holds the name of the storage plugin that owns a data folder. A different plugin would not find the objects
// in the folder, and would start an empty station.
//
// The name is the one that the plugin reports (plugin.Info.Name). The label of its configuration block and the path of
// its program are not used, so both may change.
const ownerFile = "storage.txt"

// checkOwner returns errs.Invalid if a data folder belongs to a storage plugin other than name. It does not modify the folder.
// marked reports whether the folder has an ownerFile.
func checkOwner(dir, name string) (marked bool, err error) {
	owner, marked, err := readOwner(dir)
	if err != nil {
		return false, unusable(dir, err)
	}
	if owner != "" && owner != name {
		return false, errs.New(errs.Invalid, "",
			"The data folder %s belongs to the storage plugin %q, and %q cannot read the objects in that folder. "+
				"Switch back to %[2]q, or use a separate data folder for %[3]q. "+
				"To move the objects with \"station backup\", see \"station docs migrate-storage\". "+
				"If %[3]q is only a new name for the same plugin, write that name to %[4]s.",
			dir, owner, name, filepath.Join(dir, ownerFile))
	}
	return marked, nil
}

// readOwner returns the name of the storage plugin that owns a folder, or "" if that is unknown.
func readOwner(dir string) (name string, marked bool, err error) {
	text, err := os.ReadFile(filepath.Join(dir, ownerFile))
	if err == nil {
		name = strings.TrimSpace(string(text))
		return name, name != "", nil
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return "", false, err
	}
	// The folder may predate ownerFile. The tsv plugin writes station.tsv before any other file.
	_, err = os.Stat(filepath.Join(dir, "station.tsv"))
	if errors.Is(err, fs.ErrNotExist) {
		return "", false, nil
	}
	return "tsv", false, err
}

// writeOwner records the owner of a folder after the storage plugin has opened it. If the file is lost in a crash, the next
// start writes it again.
func writeOwner(dir, name string) error {
	err := os.MkdirAll(dir, 0o700) // the plugin may keep its data elsewhere
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, ownerFile), []byte(name+"\n"), 0o600)
	}
	if err != nil {
		return unusable(dir, err)
	}
	return nil
}

func unusable(dir string, err error) error {
	return errs.Wrap(errs.Unavailable, "storage.Configure", err, "The data folder %s cannot be used.", dir)
}
