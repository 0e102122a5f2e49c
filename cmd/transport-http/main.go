// Transport-http runs the bundled HTTP transport plugin as a standalone program.
package main

import (
	transporthttp "github.com/dbbasic/station/plugins/transport-http"
	"github.com/dbbasic/station/sdk"
)

func main() { sdk.Serve(transporthttp.New(sdk.Log(), "bundled")) }
