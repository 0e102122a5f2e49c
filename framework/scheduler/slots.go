package scheduler

import (
	"context"
	"sync"

	"github.com/dbbasic/station/sdk/id"
)

// The limits on concurrent batches of messages from this station.
const (
	maxReceiverBatches = 8   // to one receiver
	maxTenantBatches   = 64  // to a tenant's instances of one script
	maxScriptBatches   = 256 // to one script and its instances
)

// batchSlots limits the concurrent batches of messages. Batches wait for their receiver in order of arrival and hold no other slot
// meanwhile, so a slow receiver with many senders delays only its own messages, and its mailbox keeps room for visitors. The same
// goes for tenants and scripts.
type batchSlots struct {
	mu     sync.Mutex
	groups map[batchGroup]*groupSlots
}

// batchGroup identifies the receivers that share a limit.
type batchGroup struct {
	holder
	limit int
}

type groupSlots struct {
	running chan struct{} // semaphore for the limit
	batches int           // running and waiting; guarded by batchSlots.mu
}

func newBatchSlots() *batchSlots { return &batchSlots{groups: map[batchGroup]*groupSlots{}} }

// run waits for a slot and then calls work. It does not call work if ctx ends first.
func (b *batchSlots) run(ctx context.Context, receiver id.Object, work func()) {
	script, tenant := holdersOf(receiver)
	groups := []batchGroup{{holder{tenant: receiver}, maxReceiverBatches}, {tenant, maxTenantBatches}, {script, maxScriptBatches}}
	for _, group := range groups {
		g := b.enter(group)
		defer b.leave(group, g)
		select {
		case g.running <- struct{}{}:
			defer func() { <-g.running }()
		case <-ctx.Done():
			return
		}
	}
	work()
}

func (b *batchSlots) enter(group batchGroup) *groupSlots {
	b.mu.Lock()
	defer b.mu.Unlock()
	g := b.groups[group]
	if g == nil {
		g = &groupSlots{running: make(chan struct{}, group.limit)}
		b.groups[group] = g
	}
	g.batches++
	return g
}

func (b *batchSlots) leave(group batchGroup, g *groupSlots) {
	b.mu.Lock()
	defer b.mu.Unlock()
	g.batches--
	if g.batches == 0 {
		delete(b.groups, group)
	}
}
