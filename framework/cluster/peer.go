package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/kernelside"
)

const (
	heartbeatInterval = time.Second
	// peerTimeout is how long a station may not answer before it is taken for dead.
	peerTimeout = 3 * time.Second
	// minHeartbeatGap is the minimum time between two heartbeats.
	minHeartbeatGap = 50 * time.Millisecond
)

// peer is another station, and the connections to it that this one opens.
type peer struct {
	node      *Node
	id        id.Station
	startedAt time.Time     // when this station started sending it heartbeats
	wake      chan struct{} // requests an immediate heartbeat
	ctx       context.Context
	forget    context.CancelFunc

	forwardLink, rpcLink atomic.Pointer[link] // nil while there is no connection
	tried                atomic.Bool          // at least one heartbeat was attempted

	mu sync.Mutex // held to change known; see look
	peerState
}

// peerState is what this station knows of another one.
type peerState struct {
	location      location
	listed        string        // its address in the registry
	seen          time.Time     // when it answered last; zero if never
	silent        time.Duration // how long it has not responded; see balancer.trackSilence
	lastHeartbeat heartbeat     // its last one
	stopped       bool          // it said that it stops
	clock         time.Duration // how far its clock is ahead of this station's

	session         session // in which it speaks; zero if it has not yet
	compared        bool    // this station has all that it remembers of this one: votes may pass
	has             session // of this station that it remembered then
	yields          bool    // it must retire its voter ID; see Node.outvotes
	refused         string  // the address of a second machine with its key, as the log says
	incompatibility string  // why the two stations do not understand each other; empty if they do
}

// active reports whether the station answers.
func (k *peerState) active() bool { return !k.seen.IsZero() && time.Since(k.seen) < peerTimeout }

// state gives what is known now.
func (o *peer) state() *peerState {
	o.mu.Lock()
	defer o.mu.Unlock()
	now := o.peerState
	return &now
}

// location is where a station is. Of two, the later one holds.
type location struct {
	Address string `json:"address"`
	Since   uint64 `json:"since"` // when the station began there, by its own clock; more than all that others know of it
}

func (n *Node) newPeer(name id.Station, address string) *peer {
	o := &peer{node: n, id: name, peerState: peerState{listed: address, location: location{Address: address}}, startedAt: time.Now(), wake: make(chan struct{}, 1)}
	o.ctx, o.forget = context.WithCancel(n.ctx)
	n.tasks.Go(o.run)
	return o
}

// run sends a heartbeat every second and maintains the connections, until the peer is forgotten.
func (o *peer) run() {
	defer o.disconnect()
	tick, told := time.NewTicker(heartbeatInterval), false
	for {
		err := o.sendHeartbeat()
		o.compareBuilds(err)
		o.tried.Store(true)
		now := o.state()
		active, expected := now.active(), now.stopped || o.node.leaving.Load() || o.node.Removed()
		if !active {
			o.disconnect() // or callers would wait for answers that do not come
		}
		if !active && !told && !expected && now.incompatibility == "" && time.Since(o.startedAt) > peerTimeout && o.ctx.Err() == nil {
			o.node.log.Warn("a station of the cluster does not answer", "station", o.id, "error", err)
		}
		told = !active && time.Since(o.startedAt) > peerTimeout
		select {
		case <-o.ctx.Done():
			return
		case <-time.After(minHeartbeatGap):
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
		o.node.log.Error("a station of the cluster does not understand this one", "station", o.id, "error", foreign)
	}
}

// heartbeatNow sends the next heartbeat early.
func (o *peer) heartbeatNow() {
	select {
	case o.wake <- struct{}{}:
	default:
	}
}

// link is a connection for requests.
type link struct {
	*kernelside.Peer
	inFlight atomic.Int64 // requests under way
}

func (l *link) forward(w http.ResponseWriter, r *http.Request) error {
	l.inFlight.Add(1)
	defer l.inFlight.Add(-1)
	return l.Forward(w, r)
}

// disconnect closes the connections.
func (o *peer) disconnect() {
	for _, at := range []*atomic.Pointer[link]{&o.forwardLink, &o.rpcLink} {
		if l := at.Swap(nil); l != nil {
			_ = l.Close()
		}
	}
}

// left is for a station that ends: it gets no more requests, and the connections are closed once it
// has answered those that it has.
func (o *peer) left() {
	o.mu.Lock()
	first := !o.stopped
	o.seen, o.stopped = time.Time{}, true
	o.mu.Unlock()
	if first {
		o.node.log.Info("a station of the cluster stops", "station", o.id)
	}
	for _, at := range []*atomic.Pointer[link]{&o.forwardLink, &o.rpcLink} {
		if l := at.Swap(nil); l != nil {
			o.node.tasks.Go(func() {
				for l.inFlight.Load() > 0 { // until the station closes the connection at the latest
					time.Sleep(10 * time.Millisecond)
				}
				_ = l.Close()
			})
		}
	}
}

// registered takes the address that the registry has, if that is news and nobody answers at the one that is known.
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

// dial opens a connection to the station.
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

// connect has a connection for requests.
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

// request sends one request to the peer, without retries. It returns the peer's own errors, errs.Unavailable if the peer certainly
// did not receive the request, and errs.Unknown if it may have.
func (o *peer) request(ctx context.Context, what string, request, response any) error {
	if l := o.rpcLink.Load(); l != nil {
		return o.requestOver(ctx, l, what, request, response)
	}
	return homeDown("The station %q does not answer.", o.id)
}

func (o *peer) requestOver(ctx context.Context, l *link, what string, request, response any) error {
	b, err := encode(request)
	if err != nil {
		return err
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, what, bytes.NewReader(b))
	if err != nil {
		return err
	}
	w := &responseBuffer{header: http.Header{}}
	if err := recoverAbort(o.id, func() error { return l.forward(w, r) }); err != nil {
		return o.failed(err)
	}
	if w.status != http.StatusOK {
		e := new(errs.Error)
		if err := json.Unmarshal(w.body.Bytes(), e); err != nil {
			return unknown(o.id, err)
		}
		return e
	}
	return decode(w.body.Bytes(), response)
}
