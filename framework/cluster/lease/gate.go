package lease

import (
	"sync"
	"time"
)

// A handover pauses a busy shard's new work until the running work has ended. That work may be slow, or may depend on the paused work, so
// a pause is limited. After a failed attempt, the shard runs for twice as long as it was paused, and the next pause is twice as long.
const (
	firstPause = 100 * time.Millisecond
	maxPause   = 3 * time.Second
)

// gate admits work to one shard. It is open while this station is the home of the shard's objects.
type gate struct {
	mu     sync.Mutex
	opened bool
	users  int
	pause  time.Duration // the length of the latest pause
	resume time.Time     // when that pause ends; zero if there was none
}

func (g *gate) open() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.opened = true
}

func (g *gate) isOpen() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.opened
}

func (g *gate) isPaused() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.pause > 0 && time.Now().Before(g.resume)
}

// enter reports whether the gate is open. If so, it stays open until the caller calls exit.
func (g *gate) enter() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.opened {
		g.users++
	}
	return g.opened
}

func (g *gate) exit() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.users--
}

// tryClose closes the gate and returns true, unless the shard has users or busy is set. Otherwise, it starts a pause if one is due.
func (g *gate) tryClose(busy bool) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.users == 0 && !busy {
		g.opened, g.pause, g.resume = false, 0, time.Time{}
		return true
	}
	if time.Since(g.resume) >= 2*g.pause {
		g.pause = min(max(2*g.pause, firstPause), maxPause)
		g.resume = time.Now().Add(g.pause)
	}
	return false
}
