package scheduler

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/dbbasic/station/framework/internal/rpc"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/framework/model/messages"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

const (
	// batchTime is how long a receiver keeps starting the messages of one batch. It keeps slow receivers from holding up other queues.
	batchTime = time.Second
	// maxUnconfirmed is how many messages of a batch may wait for storage. They count toward the receiver's Limits.Waiting.
	maxUnconfirmed = 16
	// peerMargin is how much longer than its slowest message a batch may take on another station, which also waits for a replica.
	peerMargin = 15 * time.Second
)

// Courier takes batches of messages to their receivers' homes and applies them there. It is safe for concurrent use.
type Courier struct {
	Kernel *kernel.Dispatcher
	// Instances is used only if the receiver is an instance.
	Instances interface {
		ApplyDeletion(ctx context.Context, name id.Object, value []byte) error
		RecordOf(ctx context.Context, name id.Object) (instance.Record, error)
		Retirement(ctx context.Context, name id.Object) (instance.Retirement, error)
	}
	// AwaitBackups, if not nil, waits until the running backups allow one object's state to affect another. It fails only if ctx ends.
	AwaitBackups func(ctx context.Context, from, to id.Object) error

	// These fields are nil on a standalone station; see Connect.
	home         func(id.Object) id.Station
	awaitReplica func(context.Context, id.Object) error
	applyAt      rpc.Func[id.Station, *batch, outcome]
}

// Connect makes the Courier work in a cluster. The home function returns an object's home, or "" while it has none. The awaitReplica
// function waits, for a limited time, until no failover can lose an object's commits.
func (c *Courier) Connect(peers *rpc.Endpoint, home func(id.Object) id.Station, awaitReplica func(context.Context, id.Object) error) {
	c.home, c.awaitReplica = home, awaitReplica
	c.applyAt = rpc.Register(peers, "/messages/apply", func(ctx context.Context, _ id.Station, b *batch) (outcome, error) {
		return c.apply(ctx, b), nil
	})
}

// batch holds the first messages of one queue, in order.
type batch struct {
	Sender   id.Object          `json:"sender"`
	Receiver id.Object          `json:"receiver"`
	Messages []messages.Message `json:"messages"`
	Life     string             `json:"life,omitempty"` // if the batch is forwarded, the life of the renamed instance
}

// outcome is the result of delivering a batch.
type outcome struct {
	Applied int    `json:"applied"`         // the number of messages, from the start of the batch, that the sender can remove
	Error   string `json:"error,omitempty"` // why the next message failed; empty if it was not attempted

	Postponed bool `json:"postponed,omitempty"` // the receiver awaits a repair, so the failure does not use up an attempt
	Refused   bool `json:"refused,omitempty"`   // the message failed at the receiver, and not on the way there
	Discarded bool `json:"discarded,omitempty"` // the messages that Applied counts did not run, because their receiver is deleted

	Forward id.Object `json:"forward,omitempty"` // the receiver's new name; nothing was applied
	Life    string    `json:"life,omitempty"`    // for the forwarded batch

	permanent bool // retrying cannot help
}

// err returns o.Error as an error, or nil.
func (o outcome) err() error {
	if o.Error == "" {
		return nil
	}
	return errs.New(errs.Unavailable, "", "%s", o.Error)
}

func failure(err error) outcome { return outcome{Error: errs.From(err).Text()} }

// mayPass calls AwaitBackups, and reports whether the delivery can continue.
func (c *Courier) mayPass(ctx context.Context, from, to id.Object) bool {
	return c.AwaitBackups == nil || c.AwaitBackups(ctx, from, to) == nil
}

// deliver applies a batch at its receiver's home.
func (c *Courier) deliver(ctx context.Context, b *batch) outcome {
	if c.home == nil {
		return c.apply(ctx, b)
	}
	// Otherwise, a failover could lose the sender's transaction after its message has been applied.
	if err := c.awaitReplica(ctx, b.Sender); err != nil {
		return failure(err)
	}
	home := c.home(b.Receiver)
	if home == "" || home == c.Kernel.Station {
		return c.apply(ctx, b)
	}
	ctx, cancel := context.WithTimeout(ctx, c.Kernel.Limits.MaxTime+peerMargin)
	defer cancel()
	result, err := c.applyAt(ctx, home, b)
	if err != nil {
		return failure(err)
	}
	return result
}

// apply applies a batch on this station. The outcome covers the messages before the first one that failed or is not durable.
func (c *Courier) apply(ctx context.Context, b *batch) (result outcome) {
	ctx, cancel := context.WithCancel(ctx) // as Invoke requires
	defer cancel()
	if result = c.checkRetirement(ctx, b); result != (outcome{}) {
		return result
	}
	for i, err := range c.run(ctx, b) {
		if err != nil {
			result.Error = fmt.Sprintf("The message %q failed: %s", b.Messages[i].Run, errs.From(err).Text())
			result.Postponed = awaitsRepair(err)
			result.Refused = !result.Postponed
			break
		}
		result.Applied++
	}
	if result.Applied > 0 && c.home != nil {
		// Otherwise, a failover could lose the effect of a message that the sender has already removed.
		if err := c.awaitReplica(ctx, b.Receiver); err != nil {
			return failure(err)
		}
	}
	return result
}

// checkRetirement returns the outcome of a batch whose first messages are meant for a deleted or renamed tenant, or for one of its mounted
// instances. For any other batch, it returns the zero value.
func (c *Courier) checkRetirement(ctx context.Context, b *batch) outcome {
	if !b.Receiver.IsInstance() || b.Receiver == b.Sender { // a tenant's messages to itself follow it to a new name
		return outcome{}
	}
	retired, err := c.Instances.Retirement(ctx, b.Receiver)
	owner := instance.TenantOrSelf(b.Receiver)
	switch {
	case err != nil:
		return failure(err)
	case b.Life != "" && b.Life != retired.Life: // the new name may have gone to another tenant since
		r, err := c.Instances.RecordOf(ctx, owner)
		if err == nil && r.Life == b.Life {
			return outcome{}
		}
		gone := errs.New(errs.NotFound, "", "The receiver was renamed to %q, but does not have that name now.", owner)
		err = cmp.Or(err, c.Kernel.CheckNotFrozen(owner), error(gone))
		return outcome{Error: errs.From(err).Text(), Postponed: awaitsRepair(err)}
	case retired.Successor != "": // the messages keep their queue, so the receipts that moved with the receiver still match
		to := instance.Selector(owner).Rename(b.Receiver, instance.Selector(retired.Successor))
		return outcome{Forward: to, Life: retired.Life, Error: fmt.Sprintf("The receiver was renamed to %q.", to)}
	}
	n := 0
	for n < len(b.Messages) && b.Messages[n].Sent.Before(retired.Until) {
		n++
	}
	return outcome{Applied: n, Discarded: n > 0}
}

// run runs a batch's messages in order, each in its own transaction, until one fails or batchTime has passed. A message starts as soon as
// the previous one has submitted its commit, so that they share writes to disk. run waits for the commits, and returns one result for
// each message that it started.
func (c *Courier) run(ctx context.Context, b *batch) []error {
	var calls errgroup.Group
	calls.SetLimit(maxUnconfirmed)
	results, started := make([]error, len(b.Messages)), 0
	var previous *model.Message
	for began := time.Now(); started < len(b.Messages); {
		call, result := model.MessageCall(b.Sender, &b.Messages[started]), &results[started]
		call.Object = b.Receiver
		call.Message.After, previous = previous, call.Message
		if call.Message.Run == instance.DeleteMessage { // a deletion neither checks nor leaves a receipt
			previous = nil
			if calls.Wait() != nil {
				break
			}
		}
		succeeded := make(chan bool, 2)
		call.Message.Submitted = func() { succeeded <- true }
		calls.Go(func() error {
			call.Deadline = time.Now().Add(c.Kernel.Limits.MaxTime) // includes queueing time; the script still has the usual time limit
			*result = c.invoke(ctx, call)
			succeeded <- *result == nil
			return *result
		})
		started++
		if !<-succeeded || time.Since(began) >= batchTime || ctx.Err() != nil {
			break
		}
	}
	_ = calls.Wait() // results has the errors
	return results[:started]
}

func (c *Courier) invoke(ctx context.Context, call model.Call) error {
	if call.Message.Run == instance.DeleteMessage {
		return c.Instances.ApplyDeletion(ctx, call.Object, call.Body)
	}
	_, err := c.Kernel.Invoke(ctx, call)
	return err
}
