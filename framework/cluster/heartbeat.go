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
	Revision    uint64                  `json:"revision"` // its registry revision
	Follows     bool                    `json:"follows"`  // it hears the leader and has caught up
	Serving     bool                    `json:"answers"`  // it serves requests; see Node.Serve
	Leaving     bool                    `json:"leaves"`   // it accepts no more requests
	Time        time.Time               `json:"time"`
	ClockSkewed bool                    `json:"clock_is_off"`
	Version     string                  `json:"version"`
	Report      Report                  `json:"report"`
	Peers       map[id.Station]location `json:"others"`  // the last known location of each peer
	Reaches     []id.Station            `json:"reaches"` // the peers that respond to it

	Leads   bool          `json:"leads"`
	Process uint64        `json:"process"` // a random ID of the sender's process
	Me      sessionRecord `json:"me"`
	Knows   sessionRecord `json:"knows"`  // what the sender remembers about the receiver
	Has     session       `json:"has"`    // the sender's session that the receiver remembers, if the sender has it
	Yields  bool          `json:"yields"` // the receiver must retire its voter ID; see Node.outvotes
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
		ClockSkewed: n.clockSkewed(),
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
	n.sessions.mu.Lock()
	h.Me, h.Knows = sessionRecord{n.sessions.current, n.me.VoterID, status.Stored}, n.sessions.Peers[to.id]
	n.sessions.mu.Unlock()
	h.Time = n.opts.now()
	return h
}

// sendHeartbeat exchanges heartbeats with the peer and opens the connections that it accepts.
func (o *peer) sendHeartbeat() error {
	patience := peerTimeout
	if now := o.state(); now.active() {
		patience -= time.Since(now.seen)
	}
	ctx, cancel := context.WithTimeout(o.ctx, patience)
	defer cancel()
	if err := o.connect(ctx, &o.rpcLink, protoRPC); err != nil {
		return err
	}
	var theirs heartbeat
	var asked, answered time.Time
	for said := false; !said; { // repeat until the peer has been sent the session and the result of compare
		ours := o.node.heartbeat(ctx, o)
		theirs, asked = heartbeat{}, o.node.opts.now()
		if err := o.request(ctx, "/hello", ours, &theirs); err != nil {
			if e := errs.From(err); e.Code == codeKeyInUse {
				o.node.refuse(e)
			}
			return err
		}
		answered = o.node.opts.now()
		o.node.compare(ctx, o, &theirs)
		said = ours.Me.Session != 0 && ours.Has == o.state().has
	}
	o.node.remember(o, &theirs)
	o.mu.Lock()
	o.session = theirs.Me.Session
	back := !o.active()
	o.stopped = o.stopped && theirs.Leaving
	o.seen, o.silent, o.lastHeartbeat, o.clock = time.Now(), 0, theirs, theirs.Time.Sub(asked.Add(answered.Sub(asked)/2))
	o.mu.Unlock()
	if back {
		o.node.log.Info("a station of the cluster answers", "station", o.id, "at", theirs.Location.Address)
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
				n.since.CompareAndSwap(since, p.Since+1) // this station's clock was ahead when it had the old address
			}
			continue
		}
		if o := (*n.peers.Load())[name]; o != nil {
			o.learn(p)
		}
	}
	if h.Generation > n.me.Generation || n.forgot.Load() && h.Follows && h.Generation == n.me.Generation {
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
		n.log.Warn(
			"this station is the only one of a cluster, and the one that it is told to join is in another; to join that, stop this station and remove its folder of the cluster",

			"join", n.opts.Settings.Join, "folder", n.opts.Folder)
	}
	if errors.Is(err, errRemoved) && !n.joinRefusedLogged && !n.Removed() {
		n.joinRefusedLogged = true
		n.log.Warn("the station at the address to join says that this one was removed from the cluster", "join", n.opts.Settings.Join)
	}
	if err != nil {
		n.log.Debug("no station of the cluster answers at the address to join", "at", n.opts.Settings.Join, "error", err)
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

// clockSkewed reports whether this station's clock differs from those of most active peers by more than maxClockSkew.
func (n *Node) clockSkewed() bool {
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
