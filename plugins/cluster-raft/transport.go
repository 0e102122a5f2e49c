package clusterraft

import (
	"context"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/dbbasic/station/sdk/cluster"
)

const (
	rpcTimeout = 10 * time.Second       // timeout for one RPC round trip
	tryEvery   = 500 * time.Millisecond // interval at which the leader retries an unreachable station
)

// transport runs Raft's network transport over the kernel's connections. A station's ID serves as its address.
type transport struct {
	*raft.NetworkTransport
	raft    atomic.Pointer[raft.Raft] // nil until Raft has started
	stopped chan struct{}
	stop    func()
}

func newTransport(o cluster.Open, log hclog.Logger) *transport {
	t := &transport{stopped: make(chan struct{})}
	t.stop = sync.OnceFunc(func() { close(t.stopped) })
	t.NetworkTransport = raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: stream{o.Network, o.ID}, MaxPool: 2, MaxRPCsInFlight: 1, Timeout: rpcTimeout, Logger: log,
	})
	return t
}

// AppendEntries implements raft.Transport. It retries at a fixed interval while the station is unreachable. Raft's own
// exponential backoff reaches 10 s, which would delay a returning station's catch-up.
func (t *transport) AppendEntries(
	to raft.ServerID, at raft.ServerAddress, args *raft.AppendEntriesRequest, reply *raft.AppendEntriesResponse,
) error {
	for {
		err := t.NetworkTransport.AppendEntries(to, at, args, reply)
		heartbeat := args.PrevLogEntry == 0 && len(args.Entries) == 0 // Raft already retries heartbeats often enough
		if err == nil || heartbeat || !t.replicates(to, args.Term) {
			return err
		}
		select {
		case <-time.After(tryEvery):
		case <-t.stopped:
			return err
		}
	}
}

// replicates reports whether this station is still the leader in the given term and the target is still a member.
func (t *transport) replicates(to raft.ServerID, term uint64) bool {
	r := t.raft.Load()
	return r != nil && r.State() == raft.Leader && r.CurrentTerm() == term &&
		slices.ContainsFunc(r.GetConfiguration().Configuration().Servers, func(s raft.Server) bool { return s.ID == to })
}

// stream adapts the kernel's network to raft.StreamLayer.
type stream struct {
	cluster.Network
	id string
}

// Dial implements raft.StreamLayer.
func (s stream) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return s.Network.Dial(ctx, string(to))
}

// Addr implements net.Listener.
func (s stream) Addr() net.Addr { return address(s.id) }

type address string

func (address) Network() string  { return "station" }
func (a address) String() string { return string(a) }
