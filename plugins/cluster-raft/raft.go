// Package clusterraft is the bundled cluster plugin. It uses hashicorp/raft to implement the store defined in sdk/cluster.
// The plugin needs no address or TLS settings, because the kernel provides the connections to other stations.
//
// See node.go for how Raft is configured and run.
package clusterraft

import (
	"context"
	"log/slog"
	"sync/atomic"

	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/plugin"
)

// Raft implements cluster.Cluster.
type Raft struct {
	log     *slog.Logger
	version string
	state   *cluster.State
	disk    *disk                // nil before Configure
	node    atomic.Pointer[node] // nil before Open
}

var _ cluster.Cluster = (*Raft)(nil)

// New returns an unconfigured plugin. version is the plugin version that Info reports.
func New(log *slog.Logger, version string) *Raft {
	return &Raft{log: log, version: version, state: cluster.NewState()}
}

// Info implements plugin.Plugin.
func (r *Raft) Info() plugin.Info {
	return plugin.Info{Name: "raft", Kind: plugin.Cluster, Version: r.version}
}

// Configure implements plugin.Plugin.
func (r *Raft) Configure(_ context.Context, c plugin.Config) error {
	if _, err := r.Info().Options.Parse(c.Options); err != nil {
		return err
	}
	var err error
	r.disk, err = openDisk(c.DataDir, logger(r.log))
	return err
}

// Health implements plugin.Plugin. A missing leader does not make the plugin unhealthy; that condition is reported by Status.
func (r *Raft) Health(context.Context) plugin.Health {
	if r.disk != nil {
		if err := r.disk.problem(); err != nil {
			return plugin.Health{Problem: "Cannot write the Raft log to disk: " + err.Error()}
		}
	}
	return plugin.Health{OK: true}
}

// Close implements plugin.Plugin.
func (r *Raft) Close(context.Context) error {
	if n := r.node.Swap(nil); n != nil {
		n.close()
	}
	if r.disk == nil {
		return nil
	}
	return r.disk.close()
}

// Open implements cluster.Voters.
func (r *Raft) Open(_ context.Context, o cluster.Open) error {
	if r.disk == nil || r.node.Load() != nil {
		return errs.New(errs.Invalid, "", "Open must be called exactly once, after Configure.")
	}
	n, err := openNode(o, r.state, r.disk, logger(r.log))
	if err != nil {
		return err
	}
	r.node.Store(n)
	return nil
}

func (r *Raft) opened() (*node, error) {
	if n := r.node.Load(); n != nil {
		return n, nil
	}
	return nil, errs.New(errs.Unavailable, "", "This station has not started Raft yet.")
}

// Change implements cluster.Store.
func (r *Raft) Change(_ context.Context, c cluster.Change) (cluster.Changed, error) {
	n, err := r.opened()
	if err != nil {
		return cluster.Changed{}, err
	}
	return n.change(c)
}

// Watch implements cluster.Store.
func (r *Raft) Watch(ctx context.Context, after uint64) (cluster.Delta, error) {
	for {
		news, changed := r.state.Since(after)
		if news.Revision > after {
			return news, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return cluster.Delta{}, ctx.Err()
		}
	}
}

// Status implements cluster.Voters.
func (r *Raft) Status(context.Context) (cluster.Status, error) {
	n, err := r.opened()
	if err != nil {
		return cluster.Status{}, err
	}
	return n.status(), nil
}

// SetMember implements cluster.Voters.
func (r *Raft) SetMember(_ context.Context, s cluster.Member) error {
	n, err := r.opened()
	if err != nil {
		return err
	}
	return n.setMember(s)
}

// Metrics implements plugin.Plugin.
func (r *Raft) Metrics(context.Context) []plugin.Metric {
	var term, index, leads float64
	if n := r.node.Load(); n != nil {
		term, index = float64(n.raft.CurrentTerm()), float64(n.raft.CommitIndex())
		if n.leads() {
			leads = 1
		}
	}
	return []plugin.Metric{
		{Name: "term", Help: "Current Raft term.", Type: plugin.Gauge, Samples: plugin.One(term)},
		{
			Name:    "commit_index",
			Help:    "Index of the last committed Raft log entry.",
			Type:    plugin.Gauge,
			Samples: plugin.One(index),
		},
		{Name: "leader", Help: "1 if this station is the leader, otherwise 0.", Type: plugin.Gauge, Samples: plugin.One(leads)},
	}
}
