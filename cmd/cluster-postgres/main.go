// Cluster-postgres runs the bundled PostgreSQL cluster plugin as a standalone program.
package main

import (
	clusterpostgres "github.com/dbbasic/station/plugins/cluster-postgres"
	"github.com/dbbasic/station/sdk"
)

func main() { sdk.Serve(clusterpostgres.New("bundled")) }
