package scheduler

import (
	"context"
	"sync"

	"github.com/dbbasic/station/sdk/id"
)

const (
	maxBatches         = 256 // concurrent batches of messages from this station
	maxReceiverBatches = 8   // concurrent batches from this station to one receiver
)

// batchSlots limits the concurrent batches of messages. Batches wait for their receiver in order of arrival and hold no other slot
// meanwhile, so a slow receiver with many senders delays only its own messages, and its mailbox keeps room for visitors.
type batchSlots struct {
	all chan struct{} // semaphore for maxBatches

	mu        sync.Mutex
	receivers map[id.Object]*receiverSlots
}

type receiverSlots struct {
	running chan struct{} // semaphore for maxReceiverBatches
	batches int           // running and waiting; guarded by batchSlots.mu
}

func newBatchSlots() *batchSlots {
	return &batchSlots{all: make(chan struct{}, maxBatches), receivers: map[id.Object]*receiverSlots{}}
}

// run waits for a slot and then calls work. It does not call work if ctx ends first.
func (b *batchSlots) run(ctx context.Context, receiver id.Object, work func()) {
	r := b.enter(receiver)
	defer b.leave(receiver, r)
	for _, semaphore := range []chan struct{}{r.running, b.all} {
		select {
		case semaphore <- struct{}{}:
			defer func() { <-semaphore }()
		case <-ctx.Done():
			return
		}
	}
	work()
}

func (b *batchSlots) enter(receiver id.Object) *receiverSlots {
	b.mu.Lock()
	defer b.mu.Unlock()
	r := b.receivers[receiver]
	if r == nil {
		r = &receiverSlots{running: make(chan struct{}, maxReceiverBatches)}
		b.receivers[receiver] = r
	}
	r.batches++
	return r
}

func (b *batchSlots) leave(receiver id.Object, r *receiverSlots) {
	b.mu.Lock()
	defer b.mu.Unlock()
	r.batches--
	if r.batches == 0 {
		delete(b.receivers, receiver)
	}
}
