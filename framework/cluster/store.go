package cluster

import (
	"context"
	"time"

	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

const (
	// leaderTimeout is how long a change waits for a leader.
	leaderTimeout = 3 * time.Second
	// lagTimeout is how long to wait for the local plugin to receive a change that a peer's plugin already has.
	lagTimeout = time.Second
)

// store is the registry's cluster.Store. It uses the local plugin and falls back to peers.
type store struct{ *Node }

func (n store) Change(ctx context.Context, c cluster.Change) (cluster.Changed, error) {
	// Add lagTimeout so that the last attempt is not cut short, which would leave its outcome unknown.
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout+lagTimeout)
	defer cancel()
	began := time.Now()
	for sent := false; ; { // sent: a leader may have received the change and may still commit it
		done, err := n.decide(ctx, c)
		switch {
		case errs.Is(err, errs.Unavailable):
		case errs.Is(err, errs.Unknown), errs.Is(err, errs.Timeout):
			sent = true
		default:
			return done, err
		}
		over := time.Since(began) > leaderTimeout || ctx.Err() != nil
		switch {
		case over && sent:
			return done, errs.Wrap(errs.Unknown, "cluster.Change", err,
				"The cluster did not confirm the change in time, so it may or may not have been applied.")
		case over && n.shared != nil: // there is no leader to blame
			return done, err
		case over:
			return done, noLeader(err)
		}
		time.Sleep(minHeartbeatGap)
	}
}

// decide submits a change to the local plugin, or to the leader if that is another station.
func (n store) decide(ctx context.Context, c cluster.Change) (cluster.Changed, error) {
	done, err := n.change(ctx, n.me.Station, c)
	if errs.Is(err, errs.Unavailable) && errs.From(err).Code == cluster.NotLeader {
		if o := n.leader(ctx); o != nil {
			return n.remote.change(ctx, o.id, c)
		}
	}
	return done, err
}

// change submits a change to the local plugin only. If the plugin was the leader and did not commit the change, the
// next leader might still commit it, so the error is errs.Unknown.
func (n *Node) change(ctx context.Context, _ id.Station, c cluster.Change) (cluster.Changed, error) {
	if n.lostState.Load() { // the plugin may still consider itself the only voter and the leader
		return cluster.Changed{}, errs.New(errs.Unavailable, cluster.NotLeader, "This station is not a voter in the cluster.")
	}
	led := n.status(ctx).Leads
	done, err := n.opts.Plugin.Change(ctx, c)
	if led && errs.Is(err, errs.Unavailable) {
		err = errs.Wrap(errs.Unknown, "cluster.Change", err, "")
	}
	return done, err
}

func noLeader(cause error) error {
	return &errs.Error{
		Kind:    errs.Unavailable,
		Code:    "no_leader",
		Message: "The cluster has no leader right now, so nothing was changed. Try again.",
		Op:      "cluster.Change",
		Err:     cause,
	}
}

// leader returns the peer that is the leader, or nil if there is no leader or it is this station.
func (n *Node) leader(ctx context.Context) *peer {
	voterID := n.status(ctx).Leader
	for name, o := range *n.peers.Load() {
		if s, _ := n.Registry.Station(name); voterID != "" && s.VoterID == voterID {
			return o
		}
	}
	return nil
}

// Watch implements sdk/cluster.Store. A leader may back off for ten seconds before it contacts a previously unreachable station
// again, so Watch also reads changes from peers that are ahead.
func (n store) Watch(ctx context.Context, after uint64) (cluster.Delta, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		news cluster.Delta
		err  error
	}
	own := make(chan result, 1)
	go func() {
		news, err := n.opts.Plugin.Watch(ctx, after)
		own <- result{news, err}
	}()
	for {
		select {
		case r := <-own:
			return r.news, r.err
		case <-time.After(lagTimeout):
		}
		if o := n.ahead(after); o != nil {
			// After an error, the wait for the local plugin continues.
			if news, err := n.remote.news(ctx, o.id, after); err == nil && news.Revision > after {
				return news, nil
			}
		}
	}
}

// handleNews returns the registry changes after a revision to a peer that lags.
func (n *Node) handleNews(ctx context.Context, _ id.Station, after uint64) (cluster.Delta, error) {
	ctx, cancel := context.WithTimeout(ctx, lagTimeout) // the local plugin may not have the change yet either
	defer cancel()
	return n.opts.Plugin.Watch(ctx, after)
}

// ahead returns an active peer whose registry has a later revision, or nil.
func (n *Node) ahead(revision uint64) *peer {
	for _, o := range *n.peers.Load() {
		if now := o.state(); now.active() && now.lastHeartbeat.Generation == n.me.Generation && now.lastHeartbeat.Revision > revision {
			return o
		}
	}
	return nil
}
