package fairqueue

import (
	"context"
	"sync"
)

// Share names a semaphore. Callers that pass equal shares compete for the same Limit slots.
type Share struct {
	Key   any // comparable, such as a client address; nil stands for all callers
	Limit int
}

// Semaphores divides slots with nested FIFO semaphores. A caller waits for its own share before it joins the queue of a wider one, so
// other callers wait behind at most that share. A share takes memory only while it is in use. The zero value is ready to use.
type Semaphores struct {
	mu    sync.Mutex
	inUse map[Share]*semaphore
}

type semaphore struct {
	slots chan struct{}
	users int // holding or waiting; guarded by Semaphores.mu
}

// Acquire takes a slot of each share. All callers must list their shares in the same order, from the narrowest to the widest. If ctx
// ends first, ok is false and release does nothing. Otherwise, the caller must call release, and may do so more than once.
func (s *Semaphores) Acquire(ctx context.Context, shares ...Share) (release func(), ok bool) {
	var held []*semaphore
	release = sync.OnceFunc(func() {
		for i, sem := range held {
			<-sem.slots
			s.leave(shares[i])
		}
	})
	if ctx.Err() != nil {
		return release, false
	}
	for _, share := range shares {
		sem := s.enter(share)
		select {
		case sem.slots <- struct{}{}:
			held = append(held, sem)
		case <-ctx.Done():
			s.leave(share)
			release()
			return release, false
		}
	}
	return release, true
}

func (s *Semaphores) enter(share Share) *semaphore {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.inUse == nil {
		s.inUse = map[Share]*semaphore{}
	}
	sem := s.inUse[share]
	if sem == nil {
		sem = &semaphore{slots: make(chan struct{}, share.Limit)}
		s.inUse[share] = sem
	}
	sem.users++
	return sem
}

func (s *Semaphores) leave(share Share) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sem := s.inUse[share]
	sem.users--
	if sem.users == 0 {
		delete(s.inUse, share)
	}
}
