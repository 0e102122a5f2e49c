package cluster

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dbbasic/station/framework/internal/rpc"
	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/kernelside"
)

const (
	heartbeatInterval = time.Second
	// peerTimeout is how long a peer may fail to respond before it is considered down.
	peerTimeout = 3 * time.Second
	// minHeartbeatGap is the minimum time between two heartbeats.
	minHeartbeatGap = 50 * time.Millisecond
)

// peer is another station, together with the outgoing connections to it.
type peer struct {
	node      *Node
	id        id.Station
	startedAt time.Time     // when this station started sending heartbeats to the peer
	wake      chan struct{} // requests an immediate heartbeat
	ctx       context.Context
	forget    context.CancelFunc

	forwardLink, rpcLink atomic.Pointer[link] // nil while there is no connection
	tried                atomic.Bool          // at least one heartbeat was attempted

	mu sync.Mutex // guards peerState; see state
	peerState
}

// peerState is what this station knows about a peer.
type peerState struct {
	location      location
	listed        string        // the peer's address in the registry
	seen          time.Time     // time of the peer's last response; zero if none
	silent        time.Duration // how long the peer has been unresponsive; see balancer.trackSilence
	lastHeartbeat heartbeat     // the peer's most recent heartbeat response
	stopped       bool          // the peer announced that it is shutting down
	clock         time.Duration // how far the peer's clock is ahead of this station's

	launch          launch // the peer's current launch; zero if unknown
	compared        bool   // this station has all state that the peer remembers, so Raft traffic is allowed
	has             launch // this station's launch as remembered by the peer when compared was set
	yields          bool   // the peer must retire its voter ID; see Node.outvotes
	refused         string // address of the last machine that was logged for also using the peer's key
	incompatibility string // why the two builds are incompatible; empty if they are compatible
}

// active reports whether the peer has responded recently.
func (k *peerState) active() bool { return !k.seen.IsZero() && time.Since(k.seen) < peerTimeout }

// state returns a copy of the peer's current state.
func (o *peer) state() *peerState {
	o.mu.Lock()
	defer o.mu.Unlock()
	now := o.peerState
	return &now
}

// Active returns the peers that currently respond, sorted by ID.
func (n *Node) Active() []id.Station {
	others := *n.peers.Load()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(others)), func(name id.Station) bool { return !others[name].state().active() })
}

// ActiveMembers is like Active, but omits a removed station, which stays connected for a moment. It takes the registry's lock.
func (n *Node) ActiveMembers() []id.Station {
	return slices.DeleteFunc(n.Active(), func(name id.Station) bool {
		_, isMember := n.Registry.Station(name)
		return !isMember
	})
}

// location is the address of a station. When two locations differ, the one with the higher Since wins.
type location struct {
	Address string `json:"address"`
	// Since is when the station started at this address, according to the station's own clock. The station raises Since above
	// any value that its peers have recorded for an earlier address.
	Since uint64 `json:"since"`
}

func (n *Node) newPeer(name id.Station, address string) *peer {
	o := &peer{
		node:      n,
		id:        name,
		peerState: peerState{listed: address, location: location{Address: address}},
		startedAt: time.Now(),
		wake:      make(chan struct{}, 1),
	}
	o.ctx, o.forget = context.WithCancel(n.ctx)
	n.tasks.Go(o.run)
	return o
}

// run sends a heartbeat every second and maintains the connections, until the peer is forgotten.
func (o *peer) run() {
	defer o.disconnect()
	tick, warned := time.NewTicker(heartbeatInterval), false
	for {
		err := o.sendHeartbeat()
		o.compareBuilds(err)
		o.tried.Store(true)
		now := o.state()
		active, expected := now.active(), now.stopped || o.node.leaving.Load() || o.node.Removed()
		if !active {
			o.disconnect() // fail pending requests, which would otherwise hang
		}
		if !active && !warned && !expected && now.incompatibility == "" && time.Since(o.startedAt) > peerTimeout && o.ctx.Err() == nil {
			o.node.log.Warn("peer is not responding", "station", o.id, "error", err)
		}
		warned = !active && time.Since(o.startedAt) > peerTimeout
		if !timeutil.Sleep(o.ctx, minHeartbeatGap) {
			return
		}
		select {
		case <-o.ctx.Done():
			return
		case <-tick.C:
		case <-o.wake:
		}
	}
}

// compareBuilds records whether the result of a heartbeat shows that the peer is incompatible.
func (o *peer) compareBuilds(err error) {
	foreign := ""
	if e := errs.From(err); e != nil && e.Code == codeIncompatible {
		foreign = e.Text()
	}
	o.mu.Lock()
	was := o.incompatibility
	o.incompatibility = foreign
	o.mu.Unlock()
	if foreign != "" && foreign != was {
		o.node.log.Error("peer runs an incompatible version", "station", o.id, "error", foreign)
	}
}

// heartbeatNow sends the next heartbeat early.
func (o *peer) heartbeatNow() {
	timeutil.Wake(o.wake)
}

// link is a connection for requests.
type link struct {
	*kernelside.Peer
	inFlight atomic.Int64 // number of pending requests
}

// forward sends a request to the station at the other end. It implements rpc.Transport.
func (l *link) forward(w http.ResponseWriter, r *http.Request, to id.Station) error {
	l.inFlight.Add(1)
	defer l.inFlight.Add(-1)
	switch err := l.Forward(w, r); {
	case err == nil:
		return nil
	case errs.Is(err, errs.Unavailable):
		e := homeDown("Station %q is not responding. Nothing was changed.", to)
		e.Op, e.Err = "cluster", err
		return e
	default:
		return rpc.Lost(to, err)
	}
}

// disconnect closes the connections.
func (o *peer) disconnect() {
	for _, at := range []*atomic.Pointer[link]{&o.forwardLink, &o.rpcLink} {
		if l := at.Swap(nil); l != nil {
			_ = l.Close()
		}
	}
}

// left handles a peer that is shutting down. No new requests are sent to the peer, and the connections are closed once all
// pending requests have completed.
func (o *peer) left() {
	o.mu.Lock()
	first := !o.stopped
	o.seen, o.stopped = time.Time{}, true
	o.mu.Unlock()
	if first {
		o.node.log.Info("peer is shutting down", "station", o.id)
	}
	for _, at := range []*atomic.Pointer[link]{&o.forwardLink, &o.rpcLink} {
		if l := at.Swap(nil); l != nil {
			o.node.tasks.Go(func() {
				for l.inFlight.Load() > 0 { // cannot hang: the requests fail once the peer closes the connection
					time.Sleep(10 * time.Millisecond)
				}
				_ = l.Close()
			})
		}
	}
}

// registered switches to the peer's address in the registry, if that address has changed and the peer does not respond at the
// address currently in use.
func (o *peer) registered(address string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.listed != address {
		o.listed = address
		if !o.active() {
			o.location.Address = address
		}
	}
}

// learn records a location that another station has reported for this peer.
func (o *peer) learn(p location) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if p.Since > o.location.Since && !o.active() {
		o.location = p
		o.heartbeatNow()
	}
}

// dial opens a connection to the peer.
func (o *peer) dial(ctx context.Context, protocol string) (net.Conn, error) {
	s, known := o.node.Registry.Station(o.id)
	if !known {
		return nil, errors.New("the station was removed from the cluster")
	}
	conn, err := dial(ctx, o.node.certificate, o.state().location.Address, protocol, s.Key)
	if errors.Is(err, errRemoved) {
		o.node.removed.Store(true)
	}
	if err != nil {
		return nil, err
	}
	return conn, nil
}

// connect opens a connection for requests and stores it in the at argument, unless at already holds a connection.
func (o *peer) connect(ctx context.Context, at *atomic.Pointer[link], protocol string) error {
	if at.Load() != nil {
		return nil
	}
	conn, err := o.dial(ctx, protocol)
	if err != nil {
		return err
	}
	l := &link{Peer: kernelside.NewPeer(conn, func(ctx context.Context) (net.Conn, error) { return o.dial(ctx, protoStream) })}
	at.Store(l)
	o.node.tasks.Go(func() {
		_ = l.Broken(o.ctx) // the next heartbeat reports the cause
		at.CompareAndSwap(l, nil)
		_ = l.Close()
		o.heartbeatNow()
	})
	return nil
}
