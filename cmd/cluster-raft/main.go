// Cluster-raft runs the bundled cluster plugin as a standalone program.
package main

import (
	clusterraft "github.com/dbbasic/station/plugins/cluster-raft"
	"github.com/dbbasic/station/sdk"
)

func main() { sdk.Serve(clusterraft.New(sdk.Log(), "bundled")) }
