package scheduler

import (
	"context"
	"sync"

	"github.com/dbbasic/station/sdk/id"
)

// group identifies the objects that share a semaphore. A zero holder stands for the whole station.
type group struct {
	holder
	limit int
}

// deliveryGroups returns the limits on concurrent batches of messages to a receiver. A slow receiver with many senders delays only its own
// messages, and its mailbox keeps room for visitors. The same goes for tenants and scripts.
func deliveryGroups(receiver id.Object) []group {
	script, tenant := holdersOf(receiver)
	return []group{{holder{tenant: receiver}, 8}, {tenant, 64}, {script, 256}}
}

// callbackGroups returns the limits on concurrent chunk and done functions of an object's long requests. Without them, one script could
// fill the station with functions that wait for http.fetch.
func callbackGroups(object id.Object) []group {
	script, tenant := holdersOf(object)
	return []group{{tenant, 64}, {script, 128}}
}

// largeBodyGroups returns the limits on concurrent reads of large responses for an object's jobs; see outgoing.Request.Large.
func largeBodyGroups(object id.Object) []group {
	script, tenant := holdersOf(object)
	return []group{{tenant, 8}, {script, 16}, {holder{}, 64}}
}

// semaphores has a semaphore for each group that is in use. Unlike a share, it blocks the caller. The zero value is ready to use.
type semaphores struct {
	mu     sync.Mutex
	groups map[group]*semaphore
}

type semaphore struct {
	slots chan struct{}
	users int // holding or waiting; guarded by semaphores.mu
}

// acquire takes a slot of each group, in order of arrival. The narrowest group must come first, so that a caller that waits for it holds
// no slot of a wider one. If ctx ends first, ok is false. Otherwise, the caller must call release.
func (s *semaphores) acquire(ctx context.Context, groups []group) (release func(), ok bool) {
	if len(groups) == 0 {
		return func() {}, true
	}
	first := s.enter(groups[0])
	select {
	case first.slots <- struct{}{}:
	case <-ctx.Done():
		s.leave(groups[0])
		return nil, false
	}
	releaseFirst := func() {
		<-first.slots
		s.leave(groups[0])
	}
	releaseRest, ok := s.acquire(ctx, groups[1:])
	if !ok {
		releaseFirst()
		return nil, false
	}
	return func() {
		releaseRest()
		releaseFirst()
	}, true
}

func (s *semaphores) enter(g group) *semaphore {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.groups == nil {
		s.groups = map[group]*semaphore{}
	}
	if s.groups[g] == nil {
		s.groups[g] = &semaphore{slots: make(chan struct{}, g.limit)}
	}
	s.groups[g].users++
	return s.groups[g]
}

func (s *semaphores) leave(g group) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.groups[g].users--
	if s.groups[g].users == 0 {
		delete(s.groups, g)
	}
}
