//go:build !linux

package scriptdir

import (
	"errors"
	"os"
)

// exchange is supported only on Linux.
func exchange(*os.Root, string, string) error { return errors.ErrUnsupported }
