package pluginhost

import (
	"context"
	"sync"
	"time"

	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/kernelside"
	"github.com/dbbasic/station/sdk/plugin"
)

// watchPause is how long Watch waits before it asks a plugin again that did not answer.
const watchPause = 200 * time.Millisecond

// Cluster is the cluster plugin across restarts of its process. While the process is down,
// Watch waits, and all else gives errs.Unavailable.
type Cluster struct {
	kernelside.ClusterCalls
	opening sync.Mutex    // held while a process is opened
	open    *cluster.Open // how the next process is opened; nil before Open
}

var (
	_ cluster.Store  = (*Cluster)(nil)
	_ cluster.Voters = (*Cluster)(nil)
)

// Use gives what a supervisor does with a cluster plugin on behalf of c.
func (c *Cluster) Use(config plugin.Config) Use {
	return Use{
		Up: func(ctx context.Context, p *Plugin) error {
			if err := p.Configure(ctx, config); err != nil {
				return err
			}
			c.opening.Lock()
			defer c.opening.Unlock()
			if c.open != nil {
				if err := p.cluster.Open(ctx, *c.open); err != nil {
					return err
				}
			}
			c.SetProcess(p.cluster)
			return nil
		},
		Down: func(error) { c.SetProcess(nil) },
	}
}

// Open implements cluster.Voters. Once it has succeeded, the next processes are opened too.
func (c *Cluster) Open(ctx context.Context, o cluster.Open) error {
	c.opening.Lock()
	defer c.opening.Unlock()
	err := c.ClusterCalls.Open(ctx, o)
	if err == nil {
		o.Found, o.Recover = false, false // that is done
		c.open = &o
	}
	return err
}

// Watch implements cluster.Store.
func (c *Cluster) Watch(ctx context.Context, after uint64) (cluster.News, error) {
	for {
		news, err := c.ClusterCalls.Watch(ctx, after)
		if err == nil {
			return news, nil
		}
		select {
		case <-ctx.Done():
			return cluster.News{}, ctx.Err()
		case <-time.After(watchPause):
		}
	}
}
