// Package examples contains complete example plugins. "station plugin new" uses two of them as templates.
package examples

import "embed"

// Files holds the template for each kind of plugin.
//
//go:embed storage-bolt/README.md storage-bolt/main.go storage-bolt/storage_test.go storage-bolt/.gitignore
//go:embed transport-https/README.md transport-https/main.go transport-https/transport_test.go transport-https/.gitignore
var Files embed.FS
