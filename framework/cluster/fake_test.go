package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/errs"
)

// fakeRaft simulates Raft. The fake plugins of one cluster share it.
type fakeRaft struct {
	state *cluster.State
	stuck atomic.Bool // the leader commits nothing

	mu       sync.Mutex
	leader   string // a voter ID; empty if there is none
	voterIDs map[string]bool
	isolated map[string]bool // voter IDs that cannot reach the leader
}

func newFakeRaft() *fakeRaft {
	return &fakeRaft{state: cluster.NewState(), voterIDs: map[string]bool{}, isolated: map[string]bool{}}
}

// clone returns a fakeRaft with a copy of the stored state but no members, which simulates a station that has lost its peers.
func (b *fakeRaft) clone(t *testing.T) *fakeRaft {
	t.Helper()
	text, err := json.Marshal(b.state)
	other := newFakeRaft()
	if err == nil {
		err = json.Unmarshal(text, other.state)
	}
	if err != nil {
		t.Fatal(err)
	}
	return other
}

func (b *fakeRaft) lead(voterID string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.leader = voterID
}

func (b *fakeRaft) voters() map[string]bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return maps.Clone(b.voterIDs)
}

// fakePlugin is the cluster plugin of one station.
type fakePlugin struct {
	consensus *fakeRaft
	folder    string
	behind    atomic.Bool // Watch delivers no changes

	mu   sync.Mutex
	open cluster.Open
}

func (b *fakeRaft) plugin(folder string) *fakePlugin {
	return &fakePlugin{consensus: b, folder: folder}
}

func (f *fakePlugin) voterID() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.open.ID
}

// stored returns the end of the fake Raft log, which is a file with one byte per entry.
func (f *fakePlugin) stored() cluster.Stored {
	b, _ := os.ReadFile(filepath.Join(f.folder, "votes"))
	return cluster.Stored{Entry: uint64(len(b))}
}

// appendEntry appends an entry to the fake Raft log.
func (f *fakePlugin) appendEntry(t *testing.T) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(f.folder, "votes"), make([]byte, f.stored().Entry+1), 0o600); err != nil {
		t.Fatal(err)
	}
}

func (f *fakePlugin) Open(_ context.Context, o cluster.Open) error {
	f.mu.Lock()
	f.open = o
	f.mu.Unlock()
	file, err := os.OpenFile(filepath.Join(f.folder, "votes"), os.O_CREATE, 0o600)
	if err = errors.Join(err, file.Close()); err != nil {
		return err
	}
	f.consensus.mu.Lock()
	defer f.consensus.mu.Unlock()
	if o.Bootstrap || o.Recover {
		f.consensus.leader, f.consensus.voterIDs = o.ID, map[string]bool{o.ID: true}
	}
	return nil
}

func (f *fakePlugin) Change(_ context.Context, c cluster.Change) (cluster.Changed, error) {
	f.consensus.mu.Lock()
	leader := f.consensus.leader
	f.consensus.mu.Unlock()
	if leader != f.voterID() {
		return cluster.Changed{}, errs.New(errs.Unavailable, cluster.NotLeader, "This station is not the leader.")
	}
	if f.consensus.stuck.Load() {
		return cluster.Changed{}, errs.New(errs.Unavailable, cluster.NotLeader, "This station is not the leader.")
	}
	text, err := c.Encode()
	if err != nil {
		return cluster.Changed{}, err
	}
	return f.consensus.state.Apply(text)
}

func (f *fakePlugin) Watch(ctx context.Context, after uint64) (cluster.Delta, error) {
	for {
		news, changed := f.consensus.state.Since(after)
		if f.behind.Load() {
			changed = nil
		} else if news.Revision > after {
			return news, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return cluster.Delta{}, ctx.Err()
		}
	}
}

func (f *fakePlugin) Status(context.Context) (cluster.Status, error) {
	f.consensus.mu.Lock()
	defer f.consensus.mu.Unlock()
	me := f.voterID()
	_, isMember := f.consensus.voterIDs[me]
	s := cluster.Status{
		Stored:  f.stored(),
		Leader:  f.consensus.leader,
		Leads:   f.consensus.leader == me,
		Follows: isMember && f.consensus.leader != "" && !f.consensus.isolated[me],
		Members: maps.Clone(f.consensus.voterIDs),
	}
	if !isMember {
		s = cluster.Status{Stored: f.stored()}
	}
	return s, nil
}

func (f *fakePlugin) SetMember(_ context.Context, s cluster.Member) error {
	f.consensus.mu.Lock()
	defer f.consensus.mu.Unlock()
	if f.consensus.leader != f.voterID() {
		return errs.New(errs.Unavailable, cluster.NotLeader, "This station is not the leader.")
	}
	if s.Remove {
		delete(f.consensus.voterIDs, s.ID)
		if s.ID == f.consensus.leader {
			f.consensus.leader = ""
			for voterID, votes := range f.consensus.voterIDs {
				if votes {
					f.consensus.leader = voterID
				}
			}
		}
		return nil
	}
	f.consensus.voterIDs[s.ID] = s.Votes
	return nil
}
