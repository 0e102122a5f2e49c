package clusterraft

import (
	"errors"
	"io"

	"github.com/hashicorp/raft"

	"github.com/dbbasic/station/sdk/cluster"
)

// fsm is the replicated state machine.
type fsm struct{ state *cluster.State }

var _ raft.FSM = fsm{}

// outcome is the result of fsm.Apply.
type outcome struct {
	changed cluster.Changed
	err     error
}

// Apply implements raft.FSM.
func (f fsm) Apply(l *raft.Log) any {
	changed, err := f.state.Apply(l.Data)
	return outcome{changed, err}
}

// Snapshot implements raft.FSM. Raft never calls it concurrently with Apply.
func (f fsm) Snapshot() (raft.FSMSnapshot, error) {
	data, err := f.state.MarshalJSON()
	return snapshot(data), err
}

// Restore implements raft.FSM.
func (f fsm) Restore(from io.ReadCloser) error {
	defer from.Close() //nolint:errcheck // read-only
	data, err := io.ReadAll(from)
	if err != nil {
		return err
	}
	return f.state.UnmarshalJSON(data)
}

type snapshot []byte

// Persist implements raft.FSMSnapshot.
func (s snapshot) Persist(sink raft.SnapshotSink) error {
	if _, err := sink.Write(s); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

// Release implements raft.FSMSnapshot.
func (snapshot) Release() {}
