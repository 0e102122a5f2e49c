package cluster

import (
	"context"
	"errors"
	"time"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// maxClockSkew is how far a station's clock may differ from its peers' clocks.
const maxClockSkew = time.Minute

// heartbeat is the message that stations exchange every second. The fields describe the sender.
type heartbeat struct {
	Location    location                `json:"place"`
	Generation  uint64                  `json:"generation"`
	Revision    uint64                  `json:"revision"` // the sender's registry revision
	Follows     bool                    `json:"follows"`  // the sender is in contact with the leader and has caught up
	Serving     bool                    `json:"answers"`  // the sender is serving requests; see Node.Serve
	Leaving     bool                    `json:"leaves"`   // the sender has stopped accepting requests
	Time        time.Time               `json:"time"`
	ClockSkewed bool                    `json:"clock_is_off"`
	Version     string                  `json:"version"`
	Report      Report                  `json:"report"`
	Peers       map[id.Station]location `json:"others"`  // the last known location of each peer
	Reaches     []id.Station            `json:"reaches"` // the peers that respond to the sender

	Leads   bool         `json:"leads"`
	Process uint64       `json:"process"` // a random ID that identifies the sender's process
	Me      launchRecord `json:"me"`
	Knows   launchRecord `json:"knows"`  // what the sender remembers about the receiver
	Has     launch       `json:"has"`    // the sender's launch as remembered by the receiver; unset if the sender lacks it
	Yields  bool         `json:"yields"` // the receiver must retire its voter ID; see Node.outvotes
}

// heartbeat builds the heartbeat for a peer.
func (n *Node) heartbeat(ctx context.Context, to *peer) heartbeat {
	status := n.status(ctx)
	h := heartbeat{
		Location:    location{*n.address.Load(), n.since.Load()},
		Generation:  n.me.Generation,
		Revision:    n.Registry.Revision(),
		Follows:     status.Follows,
		Leads:       status.Leads,
		Process:     n.process,
		Serving:     n.service.Load() != nil,
		Leaving:     n.leaving.Load(),
		ClockSkewed: n.ClockSkewed(),
		Version:     n.opts.Version,
		Report:      n.report(ctx),
		Peers:       map[id.Station]location{},
		Reaches:     n.Active(),
	}
	for name, o := range *n.peers.Load() {
		h.Peers[name] = o.state().location
	}
	to.mu.Lock()
	h.Has, h.Yields = to.has, to.yields
	to.mu.Unlock()
	n.launches.mu.Lock()
	h.Me, h.Knows = launchRecord{n.launches.current, n.me.VoterID, status.Stored}, n.launches.Peers[to.id]
	n.launches.mu.Unlock()
	h.Time = n.opts.now()
	return h
}

// sendHeartbeat exchanges heartbeats with the peer and opens the connections that the peer accepts.
func (o *peer) sendHeartbeat() error {
	timeout := peerTimeout
	if now := o.state(); now.active() {
		timeout -= time.Since(now.seen)
	}
	ctx, cancel := context.WithTimeout(o.ctx, timeout)
	defer cancel()
	if err := o.connect(ctx, &o.rpcLink, protoRPC); err != nil {
		return err
	}
	var theirs heartbeat
	var sentAt, receivedAt time.Time
	for sent := false; !sent; { // repeat until a heartbeat has carried this station's launch and the result of compare
		ours := o.node.heartbeat(ctx, o)
		sentAt = o.node.opts.now()
		var err error
		theirs, err = o.node.remote.hello(ctx, o.id, ours)
		if err != nil {
			if e := errs.From(err); e.Code == codeKeyInUse {
				o.node.refuse(e)
			}
			return err
		}
		receivedAt = o.node.opts.now()
		o.node.compare(ctx, o, &theirs)
		sent = ours.Me.Launch != 0 && ours.Has == o.state().has
	}
	o.node.remember(o, &theirs)
	o.mu.Lock()
	o.launch = theirs.Me.Launch
	back := !o.active()
	o.stopped = o.stopped && theirs.Leaving
	o.seen, o.silent, o.lastHeartbeat, o.clock = time.Now(), 0, theirs, theirs.Time.Sub(sentAt.Add(receivedAt.Sub(sentAt)/2))
	o.mu.Unlock()
	if back {
		o.node.log.Info("peer is reachable", "station", o.id, "at", theirs.Location.Address)
	}
	o.node.observeHeartbeat(o, &theirs)
	if theirs.Serving && !theirs.Leaving {
		return o.connect(ctx, &o.forwardLink, protoForward)
	}
	return nil
}

// observeHeartbeat updates the known locations from a peer's heartbeat, and rejoins the cluster if necessary.
func (n *Node) observeHeartbeat(from *peer, h *heartbeat) {
	from.mu.Lock()
	from.location = h.Location
	from.mu.Unlock()
	if h.Leaving {
		from.left()
	}
	for name, p := range h.Peers {
		if name == n.me.Station {
			if since := n.since.Load(); p.Since >= since && p.Address != *n.address.Load() {
				n.since.CompareAndSwap(since, p.Since+1) // this station's clock was ahead when it announced its old address
			}
			continue
		}
		if o := (*n.peers.Load())[name]; o != nil {
			o.learn(p)
		}
	}
	if h.Generation > n.me.Generation || n.lostState.Load() && h.Follows && h.Generation == n.me.Generation {
		n.rejoin(from)
	}
}

// probeJoinAddress checks which station is at Settings.Join while a peer is unreachable, because all peers may have new
// addresses.
func (n *Node) probeJoinAddress() {
	if n.opts.Settings.Join == "" {
		return
	}
	others := *n.peers.Load()
	lost := len(others) == 0 // without peers, the address may belong to another cluster
	for _, o := range others {
		lost = lost || !o.state().active()
	}
	if !lost {
		return
	}
	ctx, cancel := context.WithTimeout(n.ctx, heartbeatInterval)
	defer cancel()
	conn, err := dial(ctx, n.certificate, n.opts.Settings.Join, protoRPC, nil)
	if len(others) == 0 && errors.Is(err, errUnknown) && !n.joinRefusedLogged {
		n.joinRefusedLogged = true
		n.log.Warn("the join address belongs to another cluster, and this station is the only member of its own cluster; "+
			"to join the other cluster, stop this station and delete its cluster folder",
			"join", n.opts.Settings.Join, "folder", n.opts.Folder)
	}
	if errors.Is(err, errRemoved) && !n.joinRefusedLogged && !n.Removed() {
		n.joinRefusedLogged = true
		n.log.Warn("the station at the join address reports that this station was removed from the cluster", "join", n.opts.Settings.Join)
	}
	if err != nil {
		n.log.Debug("no cluster member responds at the join address", "at", n.opts.Settings.Join, "error", err)
		return
	}
	s, _, _ := n.Registry.StationByKey(keyOf(conn.ConnectionState()))
	_ = conn.Close()
	if o := others[s.ID]; o != nil {
		o.mu.Lock()
		if !o.active() {
			o.location.Address = n.opts.Settings.Join
			o.heartbeatNow()
		}
		o.mu.Unlock()
	}
}

// ClockSkewed reports whether this station's clock differs from most active peers' clocks by more than maxClockSkew.
func (n *Node) ClockSkewed() bool {
	off, all := 0, 0
	for _, o := range *n.peers.Load() {
		if now := o.state(); now.active() {
			all++
			if now.clock.Abs() > maxClockSkew {
				off++
			}
		}
	}
	return 2*off > all
}
