package replication

import (
	"context"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/model/lineage"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/kernelside"
	"github.com/dbbasic/station/sdk/storage"
)

const (
	// maxQueueBytes is the most that waits for one station. It catches up on what comes beyond that.
	maxQueueBytes = 16 << 20
	// itemBytes is what an item takes in memory beside its body.
	itemBytes = 64
	// maxRequestBytes is how much a request carries, unless one item has more.
	maxRequestBytes = 4 << 20
	// batchInterval is the least time from one request to the next, unless much waits. It is what a
	// crash of the home may cost, and keeps the home from sending a request for each commit.
	batchInterval = 20 * time.Millisecond
)

// queue holds the commits that a peer has not stored yet. Replicator.mu guards it.
type queue struct {
	to     id.Station
	wake   chan struct{} // holds one while there are items; closed when the station is removed
	active bool          // the station answers; else it catches up later

	items         []item // those on their way are not among them
	bytes         int    // of all items, also of those on their way
	inFlightSince time.Time

	announced   uint64    // the peer knows all positions up to this value of Replicator.changes
	announcing  bool      // an item with positions is in the queue or on its way
	behindSince time.Time // when the station began to lack something that is not in the queue; zero if it lacks nothing
	losses      uint64    // counts what was not put into the queue, or did not arrive

	catchUps uint64 // parts that the station has asked for
}

// item is some commits as they travel, the same bytes in all queues.
type item struct {
	body      []byte
	at        time.Time // of the first commit
	announces uint64    // nonzero for positions: up to this value of Replicator.changes

	losses uint64 // of the queue when the positions were read
}

// Committed sends commits of objects that this station is the home of, in their order. It never
// waits.
func (c *Replicator) Committed(commits []storage.Commit) {
	c.mu.Lock()
	defer c.mu.Unlock()
	sent := slices.Clone(commits)
	for i := range sent {
		commit := &sent[i]
		o := c.object(commit.Object)
		before := o.at
		after := lineage.CommitID{Position: lineage.Position(commit.Position), Session: before.Session}
		if commit.Runs == o.sessions {
			commit.Runs = "" // the replicas already have them
		} else {
			o.sessions, after = commit.Runs, lineage.CommitIDAt(after.Position, commit.Runs)
		}
		if at := after.Position; at.Number() != max(before.Position.Number(), 1)+1 {
			before = lineage.CommitID{Position: at - 1, Session: after.Session} // storage has an unreported commit in between; the replicas will catch up on it
		}
		c.changes++
		o.at, o.change = after, c.changes
		commit.Sequence, commit.Incarnation, commit.RequestID = uint64(before.Position), before.Session, "" // see follow
	}
	c.enqueue(item{at: time.Now(), body: c.encode(sent)})
}

// encode encodes commits for replication. The sequence and the incarnation, which are local to each station, are replaced by the ID
// of the preceding commit.
func (c *Replicator) encode(commits []storage.Commit) []byte {
	b, err := kernelside.EncodeCommits(commits)
	if err != nil {
		c.Log.Error("commits cannot be sent to other stations, which catch up instead", "error", err)
	}
	return b
}

// enqueue puts an item into all queues. The caller holds c.mu.
func (c *Replicator) enqueue(i item) {
	for _, q := range c.queues {
		if !q.active || q.bytes > 0 && q.bytes+len(i.body)+itemBytes > maxQueueBytes {
			q.lose(i.at)
			continue
		}
		q.put(i)
	}
}

func (q *queue) put(i item) {
	q.items = append(q.items, i)
	q.bytes += len(i.body) + itemBytes
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// lose notes that the station has to catch up on something of that time.
func (q *queue) lose(at time.Time) {
	q.losses++
	if q.behindSince.IsZero() || at.Before(q.behindSince) {
		q.behindSince = at
	}
}

// clear gives up what waits: without what was lost before it, the station cannot store it.
func (q *queue) clear() {
	for _, i := range q.items {
		q.lose(i.at)
		q.bytes -= len(i.body) + itemBytes
	}
	q.items, q.announcing = nil, false
}

// updateQueues has a queue for each other station of the cluster, and tells those that answer how far this
// station's objects are.
func (c *Replicator) updateQueues() {
	active, members := c.Peers.Active(), map[id.Station]bool{}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.Registry.Stations() {
		if members[s.ID] = true; s.ID != c.Station && c.queues[s.ID] == nil {
			q := &queue{to: s.ID, wake: make(chan struct{}, 1)}
			c.queues[s.ID] = q
			c.tasks.Go(func() { c.send(q) })
		}
	}
	for name, q := range c.queues {
		if q.active = slices.Contains(active, name); !q.active {
			q.clear()
			delete(c.heard, name)
		}
		if !members[name] { // it was removed
			delete(c.queues, name)
			close(q.wake)
			continue
		}
		if q.active && !q.announcing {
			q.put(c.positionsItem(q))
			q.announcing = true
		}
		if q.active && !c.heard[name] {
			c.tasks.Go(func() { c.compare(name) })
		}
	}
	c.updateProgress(active)
}

// Flush waits until the stations that answer have all commits that were made so far, or ctx ends.
func (c *Replicator) Flush(ctx context.Context) {
	waiting := func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		for _, q := range c.queues {
			if q.active && q.bytes > 0 {
				return true
			}
		}
		return false
	}
	for waiting() && ctx.Err() == nil {
		pause(ctx, batchInterval)
	}
}

// send sends what is in the queue, one request at a time.
func (c *Replicator) send(q *queue) {
	for {
		select {
		case <-c.ctx.Done():
			return
		case _, member := <-q.wake:
			if !member {
				return
			}
		}
		for {
			start := time.Now()
			items, more := c.dequeue(q)
			if len(items) == 0 {
				break
			}
			var a storeResponse
			err := c.Peers.Request(c.ctx, q.to, storePath, bodies(items), &a)
			c.sent(q, items, a, err)
			if !more || err != nil {
				pause(c.ctx, batchInterval-time.Since(start))
			}
		}
	}
}

func pause(ctx context.Context, d time.Duration) {
	if d <= 0 {
		return
	}
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

// dequeue takes out what goes with the next request, and reports whether more waits than that.
func (c *Replicator) dequeue(q *queue) (items []item, more bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	n, size := 0, 0
	for n < len(q.items) && (n == 0 || size+len(q.items[n].body) <= maxRequestBytes) {
		size += len(q.items[n].body)
		n++
	}
	items, q.items = q.items[:n:n], q.items[n:]
	if n > 0 {
		q.inFlightSince = items[0].at
	}
	return items, len(q.items) > 0
}

// bodies puts the bodies of items together.
func bodies(items []item) []byte {
	all := make([][]byte, len(items))
	for i := range items {
		all[i] = items[i].body
	}
	return slices.Concat(all...)
}

// storeResponse answers commits and positions.
type storeResponse struct {
	Behind int `json:"behind"` // objects that the station has to catch up on with who asks
}

// sent notes what became of a request.
func (c *Replicator) sent(q *queue, items []item, a storeResponse, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, i := range items {
		q.bytes -= len(i.body) + itemBytes
		switch {
		case err != nil:
			q.lose(i.at)
		case a.Behind > 0 && q.behindSince.IsZero():
			q.behindSince = i.at
		}
		if i.announces == 0 {
			continue
		}
		if q.announcing = false; err == nil {
			q.announced = i.announces
			if a.Behind == 0 && i.losses == q.losses {
				q.behindSince = time.Time{}
			}
		}
	}
	clear(items) // the queue may still have their place
	q.inFlightSince = time.Time{}
	if err != nil {
		q.clear()
	}
}

// Lag says how far another station is behind this one, in what this one is the home of.
type Lag struct {
	Time      time.Duration // since the oldest commit that the station has not stored
	Bytes     int           // that wait to be sent or to be answered
	CatchUps  uint64        // how often the station has asked for what it had missed
	Conflicts int           // unresolved conflicts from the peer that are stored here
}

// Lag gives that of each other station of the cluster.
func (c *Replicator) Lag() map[id.Station]Lag {
	aside := map[id.Station]int{}
	for _, a := range c.LocalConflicts() {
		aside[a.From]++
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	all := make(map[id.Station]Lag, len(c.queues))
	for name, q := range c.queues {
		l := Lag{Bytes: q.bytes, CatchUps: q.catchUps, Conflicts: aside[name]}
		oldest := q.behindSince
		if len(q.items) > 0 {
			oldest = earlier(oldest, q.items[0].at)
		}
		if oldest = earlier(oldest, q.inFlightSince); !oldest.IsZero() {
			l.Time = time.Since(oldest)
		}
		all[name] = l
	}
	return all
}

// earlier gives the earlier of two times, of which each may be unknown.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}
