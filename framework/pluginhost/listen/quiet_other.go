//go:build !linux

package listen

import "os"

// quiet does nothing: a client that connects in the moment before a transport closes the socket may lose its request.
func quiet(*os.File) error { return nil }
