//go:build !linux

package listen

import "os"

// quiet does nothing on this system. A client that connects just before a transport closes the socket might lose its
// request.
func quiet(*os.File) error { return nil }
