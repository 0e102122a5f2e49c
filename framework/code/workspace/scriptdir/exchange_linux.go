package scriptdir

import (
	"errors"
	"os"
	"path"

	"golang.org/x/sys/unix"
)

// exchange atomically swaps two files in the same folder. It returns errors.ErrUnsupported if the file system cannot do so.
func exchange(root *os.Root, one, other string) error {
	dir, err := root.Open(path.Dir(one))
	if err != nil {
		return err
	}
	defer dir.Close() //nolint:errcheck // read-only
	fd := int(dir.Fd())
	err = unix.Renameat2(fd, path.Base(one), fd, path.Base(other), unix.RENAME_EXCHANGE)
	if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOSYS) {
		return errors.ErrUnsupported
	}
	return err
}
