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

// ballot is what the fake plugins of a cluster's stations share.
type ballot struct {
	state *cluster.State
	stuck atomic.Bool // the leader decides nothing

	mu       sync.Mutex
	leader   string // a voter ID; empty if there is none
	voterIDs map[string]bool
	deaf     map[string]bool // voter IDs that do not hear the leader
}

func newBallot() *ballot {
	return &ballot{state: cluster.NewState(), voterIDs: map[string]bool{}, deaf: map[string]bool{}}
}

// copied gives what a station keeps that loses the others.
func (b *ballot) copied(t *testing.T) *ballot {
	t.Helper()
	text, err := json.Marshal(b.state)
	other := newBallot()
	if err == nil {
		err = json.Unmarshal(text, other.state)
	}
	if err != nil {
		t.Fatal(err)
	}
	return other
}

func (b *ballot) lead(voterID string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.leader = voterID
}

func (b *ballot) voters() map[string]bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return maps.Clone(b.voterIDs)
}

// fake is the plugin of one station.
type fake struct {
	ballot *ballot
	folder string
	behind atomic.Bool // it hears no news

	mu   sync.Mutex
	open cluster.Open
}

func (b *ballot) plugin(folder string) *fake { return &fake{ballot: b, folder: folder} }

func (f *fake) voterID() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.open.ID
}

// stored gives how much the plugin has on disk: as many entries as a file has bytes.
func (f *fake) stored() cluster.Stored {
	b, _ := os.ReadFile(filepath.Join(f.folder, "votes"))
	return cluster.Stored{Entry: uint64(len(b))}
}

// vote has the plugin store one entry more.
func (f *fake) vote(t *testing.T) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(f.folder, "votes"), make([]byte, f.stored().Entry+1), 0o600); err != nil {
		t.Fatal(err)
	}
}

func (f *fake) Open(_ context.Context, o cluster.Open) error {
	f.mu.Lock()
	f.open = o
	f.mu.Unlock()
	file, err := os.OpenFile(filepath.Join(f.folder, "votes"), os.O_CREATE, 0o600)
	if err = errors.Join(err, file.Close()); err != nil {
		return err
	}
	f.ballot.mu.Lock()
	defer f.ballot.mu.Unlock()
	if o.Found || o.Recover {
		f.ballot.leader, f.ballot.voterIDs = o.ID, map[string]bool{o.ID: true}
	}
	return nil
}

func (f *fake) Change(_ context.Context, c cluster.Change) (cluster.Changed, error) {
	f.ballot.mu.Lock()
	leader := f.ballot.leader
	f.ballot.mu.Unlock()
	if leader != f.voterID() {
		return cluster.Changed{}, errs.New(errs.Unavailable, cluster.NotLeader, "Another station leads.")
	}
	if f.ballot.stuck.Load() {
		return cluster.Changed{}, errs.New(errs.Unavailable, cluster.NotLeader, "Another station leads.")
	}
	text, err := c.Encode()
	if err != nil {
		return cluster.Changed{}, err
	}
	return f.ballot.state.Apply(text)
}

func (f *fake) Watch(ctx context.Context, after uint64) (cluster.News, error) {
	for {
		news, changed := f.ballot.state.Since(after)
		if f.behind.Load() {
			changed = nil
		} else if news.Revision > after {
			return news, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return cluster.News{}, ctx.Err()
		}
	}
}

func (f *fake) Status(context.Context) (cluster.Status, error) {
	f.ballot.mu.Lock()
	defer f.ballot.mu.Unlock()
	me := f.voterID()
	_, isMember := f.ballot.voterIDs[me]
	s := cluster.Status{Stored: f.stored(), Leader: f.ballot.leader, Leads: f.ballot.leader == me, Follows: isMember && f.ballot.leader != "" && !f.ballot.deaf[me], Members: maps.Clone(f.ballot.voterIDs)}
	if !isMember {
		s = cluster.Status{Stored: f.stored()}
	}
	return s, nil
}

func (f *fake) SetMember(_ context.Context, s cluster.Member) error {
	f.ballot.mu.Lock()
	defer f.ballot.mu.Unlock()
	if f.ballot.leader != f.voterID() {
		return errs.New(errs.Unavailable, cluster.NotLeader, "Another station leads.")
	}
	if s.Remove {
		delete(f.ballot.voterIDs, s.ID)
		if s.ID == f.ballot.leader {
			f.ballot.leader = ""
			for voterID, votes := range f.ballot.voterIDs {
				if votes {
					f.ballot.leader = voterID
				}
			}
		}
		return nil
	}
	f.ballot.voterIDs[s.ID] = s.Votes
	return nil
}
