// Cluster-traced is a cluster plugin that appends each applied change to a file.
package main

import (
	"context"
	"encoding/json"
	"os"

	clusterraft "github.com/dbbasic/station/plugins/cluster-raft"
	"github.com/dbbasic/station/sdk"
	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/plugin"
)

type traced struct {
	cluster.Cluster
	trace *os.File
}

func main() { sdk.Serve(&traced{Cluster: clusterraft.New(sdk.Log(), "")}) }

func (*traced) Info() plugin.Info {
	return plugin.Info{Name: "traced", Kind: plugin.Cluster, Version: "1", Options: plugin.Schema{
		{Name: "trace", Type: plugin.String, Required: true, Doc: "Path of the trace file."},
	}}
}

func (t *traced) Configure(ctx context.Context, c plugin.Config) (err error) {
	t.trace, err = os.OpenFile(c.Options["trace"], os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	c.Options = nil
	return t.Cluster.Configure(ctx, c)
}

func (t *traced) Change(ctx context.Context, c cluster.Change) (cluster.Changed, error) {
	changed, err := t.Cluster.Change(ctx, c)
	if changed.Applied {
		err = json.NewEncoder(t.trace).Encode(c)
	}
	return changed, err
}
