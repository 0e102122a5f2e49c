package storage

import "strings"

// IsHiddenFile reports whether a folder upload skips a file. The name is slash-separated and relative to the folder. A file is
// hidden if its name, or that of a directory above it, starts with a dot. The exception is .well-known (RFC 8615).
func IsHiddenFile(name string) bool {
	for segment := range strings.SplitSeq(name, "/") {
		if strings.HasPrefix(segment, ".") && segment != "." && segment != ".." && segment != ".well-known" {
			return true
		}
	}
	return false
}
