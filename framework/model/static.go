package model

import (
	"encoding/json"
	"strings"

	"github.com/dbbasic/station/sdk/storage"
)

// KeptPrefix and a hash form the name of a kept file: a Manifest, or the replaced contents of a static file. Kept files are
// replicated and backed up with their object, but are hidden from scripts and operators and do not count toward the limits.
const KeptPrefix = ".station-kept/"

// KeptReleases is the number of deployments per project whose records and replaced static files are always kept.
const KeptReleases = 5

// IsKept reports whether a file name is reserved for kept files.
func IsKept(name string) bool { return strings.HasPrefix(name, KeptPrefix) }

// Manifest lists the static files that an object has in a release. It maps each name to the hash of the file's contents.
type Manifest map[string]string

// Encode returns the manifest as JSON with sorted keys.
func (m Manifest) Encode() []byte {
	b, _ := json.Marshal(m) // a map of strings always encodes
	return b
}

// Hash returns the hash that identifies the manifest, or an empty string if the manifest is empty.
func (m Manifest) Hash() string {
	if len(m) == 0 {
		return ""
	}
	return storage.Hash(m.Encode())
}
