package clustertest

import (
	"context"
	"sync"

	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/errs"
)

// Memory is an in-memory cluster store shared by the stations in one process.
type Memory struct {
	// OnChange, if not nil, is called before each change, and may block to delay it. Set it before the first change.
	OnChange func(cluster.Change)

	state *cluster.State

	mu       sync.Mutex
	noLeader bool
}

// NewMemory returns an empty store that has a leader.
func NewMemory() *Memory { return &Memory{state: cluster.NewState()} }

// SetLeader sets whether the store has a leader. Without a leader, Change returns errs.Unavailable.
func (m *Memory) SetLeader(hasLeader bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.noLeader = !hasLeader
}

// Station returns a view of the store for a new station.
func (m *Memory) Station() *Station { return &Station{memory: m} }

// Station is one station's view of a Memory.
type Station struct {
	memory       *Memory
	disconnected chan struct{} // nil while connected; closed by Connect
}

var _ cluster.Store = (*Station)(nil)

// Disconnect partitions the station from the others. Until Connect is called, Change fails and Watch blocks.
func (s *Station) Disconnect() {
	s.memory.mu.Lock()
	defer s.memory.mu.Unlock()
	if s.disconnected == nil {
		s.disconnected = make(chan struct{})
	}
}

// Connect undoes Disconnect.
func (s *Station) Connect() {
	s.memory.mu.Lock()
	defer s.memory.mu.Unlock()
	if s.disconnected != nil {
		close(s.disconnected)
		s.disconnected = nil
	}
}

// Change implements cluster.Store.
func (s *Station) Change(_ context.Context, c cluster.Change) (cluster.Changed, error) {
	data, err := c.Encode()
	if err != nil {
		return cluster.Changed{}, err
	}
	if s.memory.OnChange != nil {
		s.memory.OnChange(c)
	}
	s.memory.mu.Lock()
	defer s.memory.mu.Unlock()
	switch {
	case s.disconnected != nil:
		return cluster.Changed{}, errs.New(errs.Unavailable, "", "This station cannot reach the other stations.")
	case s.memory.noLeader:
		return cluster.Changed{}, errs.New(errs.Unavailable, "", "The cluster has no leader.")
	}
	return s.memory.state.Apply(data)
}

// Watch implements cluster.Store.
func (s *Station) Watch(ctx context.Context, after uint64) (cluster.Delta, error) {
	for {
		s.memory.mu.Lock()
		var again <-chan struct{} = s.disconnected
		s.memory.mu.Unlock()
		if again == nil {
			var delta cluster.Delta
			if delta, again = s.memory.state.Since(after); delta.Revision > after {
				return delta, nil
			}
		}
		select {
		case <-again:
		case <-ctx.Done():
			return cluster.Delta{}, ctx.Err()
		}
	}
}
