package pluginhost

import (
	"context"
	"sync"
	"time"

	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/kernelside"
	"github.com/dbbasic/station/sdk/plugin"
)

// watchPause is how long Watch waits before it retries a failed request.
const watchPause = 200 * time.Millisecond

// Cluster is a handle to the cluster plugin that survives process restarts. While the process is down, Watch blocks and all other
// calls return errs.Unavailable.
type Cluster struct {
	kernelside.ClusterCalls
	opening sync.Mutex    // held while a process is being opened
	open    *cluster.Open // the arguments for opening the next process; nil before Open
}

var (
	_ cluster.Store  = (*Cluster)(nil)
	_ cluster.Voters = (*Cluster)(nil)
)

// Use returns the supervisor callbacks that connect a cluster plugin to c.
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

// Open implements cluster.Voters. After it has succeeded, restarted processes are opened automatically.
func (c *Cluster) Open(ctx context.Context, o cluster.Open) error {
	c.opening.Lock()
	defer c.opening.Unlock()
	err := c.ClusterCalls.Open(ctx, o)
	if err == nil {
		o.Bootstrap, o.Recover = false, false // bootstrap and recovery happen only once
		c.open = &o
	}
	return err
}

// Watch implements cluster.Store.
func (c *Cluster) Watch(ctx context.Context, after uint64) (cluster.Delta, error) {
	for {
		news, err := c.ClusterCalls.Watch(ctx, after)
		if err == nil {
			return news, nil
		}
		if !timeutil.Sleep(ctx, watchPause) {
			return cluster.Delta{}, ctx.Err()
		}
	}
}
