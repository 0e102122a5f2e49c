// Storage-tsv runs the bundled TSV storage plugin as a standalone program.
package main

import (
	storagetsv "github.com/dbbasic/station/plugins/storage-tsv"
	"github.com/dbbasic/station/sdk"
)

func main() { sdk.Serve(storagetsv.New(sdk.Log(), "bundled")) }
