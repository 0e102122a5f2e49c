package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/dbbasic/station/framework/internal/rpc"
	"github.com/dbbasic/station/sdk/cluster"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/kernelside"
	"github.com/dbbasic/station/sdk/storage/folder"
)

// This file detects a station that has lost state or runs on two machines. Each start of a station begins a launch
// with a unique number. The station stores its launch numbers, and its peers remember the last launch number that they saw. If a
// station lacks state that a peer remembers, the station's data folder must be an older copy.

// launch is a launch number. Later launches have higher numbers.
type launch uint64

// launchRecord is the state that a station announces about itself, and that its peers remember.
type launchRecord struct {
	Launch  launch         `json:"session"` // zero from startup until the station hears from a peer
	VoterID string         `json:"voter_id"`
	Stored  cluster.Stored `json:"stored"` // the end of the station's Raft log
}

// maxLaunches is how many of its own launches a station keeps.
const maxLaunches = 1000

// launchStore holds the launches that belong to a voter ID. It is saved in a file next to the Raft log.
type launchStore struct {
	file string
	mu   sync.Mutex

	Launches []launch                    `json:"sessions"` // this station's launches, oldest first
	Peers    map[id.Station]launchRecord `json:"others"`   // the latest record of each peer

	current   launch // the current launch; zero until start assigns it
	changed   bool   // there are changes that have not been written to the file
	fails     bool   // the last write failed, and the failure was logged
	duplicate string // address of the last machine that was logged for also using this station's key
}

func openLaunchStore(file string) (*launchStore, error) {
	m := &launchStore{file: file, Peers: map[id.Station]launchRecord{}}
	b, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return m, nil
	}
	if err == nil {
		err = json.Unmarshal(b, m)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the file of launches; delete it, and this station will get a new voter ID: %s: %w", file, err)
	}
	return m, nil
}

// write saves the launch store to its file. The caller holds m.mu.
func (m *launchStore) write() error {
	b, err := json.Marshal(m)
	if err == nil {
		err = folder.ReplaceFile(m.file, b)
	}
	m.changed = err != nil
	return err
}

// start assigns the current launch a number that is higher than the argument earlier and than all stored launch numbers. The
// caller holds m.mu.
func (m *launchStore) start(earlier launch) error {
	if m.current != 0 {
		return nil
	}
	if len(m.Launches) > 0 {
		earlier = max(earlier, m.Launches[len(m.Launches)-1])
	}
	const perMilli = 1 << 20 // the low bits are random, in case two machines start at the same time
	m.current = max(launch(time.Now().UnixMilli()), earlier/perMilli+1)*perMilli + launch(rand.Uint64N(perMilli))
	before := m.Launches
	m.Launches = append(slices.Clone(before[max(0, len(before)+1-maxLaunches):]), m.current)
	err := m.write()
	if err != nil && len(before) > 0 { // peers must not remember a launch that is not on disk
		m.Launches, m.current = before, before[len(before)-1]
	}
	return err
}

// had reports whether s was a launch of this station. The caller holds m.mu.
func (m *launchStore) had(s launch) bool {
	return slices.Contains(m.Launches, s) || len(m.Launches) == maxLaunches && s < m.Launches[0]
}

// compare checks that this station has all the state that a peer remembers about it. Until the check passes, the two stations
// exchange no Raft traffic.
func (n *Node) compare(ctx context.Context, o *peer, h *heartbeat) {
	select {
	case <-n.isOpen:
	case <-n.ctx.Done():
		return
	}
	n.launches.mu.Lock()
	if err := n.launches.start(h.Knows.Launch); err != nil {
		// Start keeps the previous number, if there is one, and persistLaunches retries.
		n.log.Warn("cannot save the launch number", "file", n.launches.file, "error", err)
	}
	current, known := n.launches.current, h.Knows
	has := known.Launch == 0 || known.Launch == current ||
		known.VoterID != n.me.VoterID || h.Generation != n.me.Generation || // the record is about another voter
		n.launches.had(known.Launch) && !n.opened.IsBehind(known.Stored)
	n.launches.mu.Unlock()
	yields := !has && !n.lostState.Load() && n.outvotes(ctx, o, h)
	o.mu.Lock()
	defer o.mu.Unlock()
	o.compared, o.yields = has, yields
	if has {
		o.has = known.Launch
	}
}

// outvotes decides what happens when this station has lost state that a peer remembers. One of the two stations must retire its
// voter ID and restart from the leader's state. Normally that is this station, but if the cluster has continued without the lost
// state, it is the peer.
func (n *Node) outvotes(ctx context.Context, o *peer, h *heartbeat) bool {
	hasLeader := n.status(ctx).Leader != ""
	switch {
	case !n.voted.Load(), h.Leads, h.Follows && !hasLeader:
		n.retireVoterID("this station has lost part of its Raft log: its data folder is an older copy, or the log was truncated. "+
			"The station stops voting, keeps its data, and gets a new voter ID once there is a leader",
			"remembered_by", o.id, "folder", n.opts.Folder)
		return false
	case !hasLeader: // wait for the next leader
		return false
	}
	if !o.state().yields {
		n.log.Error("this station lost part of its Raft log, and the cluster continued without those entries; "+
			"the station that still has them will restart from the leader's registry",
			"remembered_by", o.id)
	}
	return true
}

// retireVoterID withdraws this station from Raft until it gets a new voter ID.
func (n *Node) retireVoterID(why string, args ...any) {
	n.launches.mu.Lock()
	defer n.launches.mu.Unlock()
	if n.lostState.Load() {
		return
	}
	i := n.me
	i.Lost = true
	if err := i.save(n.opts.Folder); err != nil { // after a restart, the peers detect the loss again
		n.log.Warn("cannot record that this station's voter ID is retired", "error", err)
	}
	n.lostState.Store(true)
	n.log.Error(why, args...)
	n.port.close(func(c *conn) bool { return c.protocol == n.me.raftProtocol(n.me.VoterID) })
}

// checkVoterID retires a voter ID that has been replaced in the registry. Such an ID means that the data folder is an older copy.
func (n *Node) checkVoterID() {
	if s, known := n.Registry.Station(n.me.Station); known && s.VoterID != n.me.VoterID && !n.rejoining.Load() {
		n.retireVoterID("this station's voter ID is outdated: its data folder is an older copy. "+
			"The station stops voting, keeps its data, and gets a new voter ID once there is a leader", "folder", n.opts.Folder)
	}
}

// remember stores the latest record that a peer announces, provided that the peer still has all the state described by its
// previous record.
func (n *Node) remember(o *peer, h *heartbeat) {
	if h.Yields {
		n.retireVoterID("another station lost part of its Raft log, and the cluster continued without those entries. "+
			"This station still has them, so it retires its voter ID and restarts from the leader's registry", "station", o.id)
		return
	}
	m := n.launches
	m.mu.Lock()
	defer m.mu.Unlock()
	old, now := m.Peers[o.id], h.Me
	same := now.Launch == old.Launch
	if now.Launch == 0 || now == old || same && now.Stored.IsBehind(old.Stored) || !same && old.Launch != 0 && h.Has != old.Launch {
		return
	}
	m.Peers[o.id], m.changed = now, true
	if !same {
		n.persistLaunches()
	}
}

// persistLaunches writes the launch store if it has changed. The caller holds n.launches.mu.
func (n *Node) persistLaunches() {
	if !n.launches.changed || n.shared != nil {
		return
	}
	maps.DeleteFunc(n.launches.Peers, func(name id.Station, _ launchRecord) bool { _, known := n.Registry.Station(name); return !known })
	err := n.launches.write()
	if err != nil && !n.launches.fails {
		// Outdated records only make it less likely that an older copy of a peer is detected.
		n.log.Warn("cannot save the launch records of peers; retrying every second",
			"file", n.launches.file, "error", err)
	}
	n.launches.fails = err != nil
}

// codeKeyInUse is the error code for a station that also runs on another machine.
const codeKeyInUse = "key_in_use"

// duplicateProbe asks a station whether a launch is still running, because another process claims to be that station.
type duplicateProbe struct {
	Launch  launch `json:"session"`
	Process uint64 `json:"process"` // the claiming process; see heartbeat.Process
	Address string `json:"address"` // address of the claiming process
	Earlier bool   `json:"earlier"` // the claiming process started first and is responding, so the probed launch must stop
}

// checkDuplicate returns an error if a heartbeat comes from a station that is already running on another machine.
func (n *Node) checkDuplicate(ctx context.Context, o *peer, h *heartbeat) error {
	o.mu.Lock()
	was, at := o.launch, o.location.Address
	o.mu.Unlock()
	now, from := h.Me.Launch, h.Location.Address
	switch {
	case was == 0, was == now:
	case !o.runs(ctx, at, duplicateProbe{Launch: was, Process: h.Process, Address: from}): // a normal restart
	case now == 0 || now > was:
		o.mu.Lock()
		logged := o.refused == from // the second machine may be in a restart loop
		o.refused = from
		o.mu.Unlock()
		if !logged {
			n.log.Warn("two machines are running as the same station; rejecting the one that started later",
				"station", o.id, "at", at, "refused", from)
		}
		return inUse(o.id, at)
	case !o.runs(ctx, from, duplicateProbe{Launch: now, Address: at}):
		return errs.New(errs.Unavailable, "", "Station %q is already running on another machine.", o.id)
	default: // the two machines were partitioned
		n.log.Warn("two machines are running as the same station; rejecting the one that started later",
			"station", o.id, "at", from, "refused", at)
		o.runs(ctx, at, duplicateProbe{Launch: was, Address: from, Earlier: true})
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if now != 0 {
		o.launch = now
	}
	return nil
}

func inUse(station id.Station, at string) *errs.Error {
	return errs.New(errs.Conflict, codeKeyInUse, "Station %q is already running on another machine, at %s.", station, at)
}

// runs reports whether the peer's probed launch responds at the given address. If it is only slow, its next heartbeat repeats the check.
func (o *peer) runs(ctx context.Context, at string, t duplicateProbe) bool {
	s, _ := o.node.Registry.Station(o.id)
	ctx, cancel := context.WithTimeout(ctx, heartbeatInterval)
	defer cancel()
	conn, err := dial(ctx, o.node.certificate, at, protoRPC, s.Key)
	if err != nil {
		return false
	}
	l := &link{Peer: kernelside.NewPeer(conn, nil)}
	defer l.Close() //nolint:errcheck // the outcome of the probe is already known
	probe := o.node.registerProbe(rpc.New(o.node.me.Station, l.forward))
	is, err := probe(ctx, o.id, t)
	return err == nil && is
}

// registerProbe registers handleDuplicateProbe. Each probe is sent through its own Endpoint, because it goes to a particular address.
func (n *Node) registerProbe(e *rpc.Endpoint) rpc.Func[id.Station, duplicateProbe, bool] {
	return rpc.Register(e, "/twin", n.handleDuplicateProbe)
}

// handleDuplicateProbe reports whether the probed launch is running on this station, in a process other than the claiming process.
func (n *Node) handleDuplicateProbe(_ context.Context, from id.Station, t duplicateProbe) (bool, error) {
	n.launches.mu.Lock()
	defer n.launches.mu.Unlock()
	if t.Launch != n.launches.current || t.Process == n.process {
		return false, nil
	}
	if t.Earlier {
		n.refuse(inUse(n.me.Station, t.Address))
		return true, nil
	}
	if n.launches.duplicate != t.Address {
		n.launches.duplicate = t.Address
		n.log.Warn("another machine is using this station's key; the one that started later will stop",
			"other", t.Address, "noticed_by", from)
	}
	return true, nil
}

// refuse withdraws this station from the cluster, because another machine runs with the same key.
func (n *Node) refuse(err *errs.Error) {
	data := filepath.Dir(n.opts.Folder)
	full := error(errs.New(errs.Conflict, codeKeyInUse,
		"%s This machine has the same key and started later, so it is stopping. Its local changes are still in %s. "+
			"To run an additional station here, join with an empty data folder.", err.Text(), data))
	if n.refused.CompareAndSwap(nil, &full) {
		n.requestRestart()
		n.cancel()
		n.port.disconnect("")
	}
}

// Err returns the reason why this station must stop, or nil if it can continue.
func (n *Node) Err() error {
	if err := n.refused.Load(); err != nil {
		return *err
	}
	return nil
}

// AwaitHeartbeat waits for the first heartbeat from a peer, so that a second machine with the same key serves no requests. It stops
// waiting once every peer has been tried, or after peerTimeout; a later heartbeat still stops a duplicate. It returns the result of Err.
func (n *Node) AwaitHeartbeat(ctx context.Context) error {
	for end := time.Now().Add(peerTimeout); n.Err() == nil && ctx.Err() == nil && time.Now().Before(end) && !n.heardFromPeers(); {
		time.Sleep(5 * time.Millisecond)
	}
	return n.Err()
}

// heardFromPeers reports whether any peer has responded, or all peers were tried without success.
func (n *Node) heardFromPeers() bool {
	all := true
	for _, o := range *n.peers.Load() {
		if !o.state().seen.IsZero() {
			return true
		}
		all = all && o.tried.Load()
	}
	return all
}

// mayVote returns an error unless this station may exchange Raft traffic with the given peer.
func (n *Node) mayVote(with id.Station) error {
	o := (*n.peers.Load())[with]
	switch {
	case o == nil:
		return fmt.Errorf("station %q is not in the cluster", with)
	case n.lostState.Load() || !o.state().compared:
		return fmt.Errorf("this station's Raft state has not been verified against station %q yet", with)
	}
	return nil
}
