package scheduler

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/internal/textutil"
	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/kernel"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/framework/model/memtable"
	"github.com/dbbasic/station/framework/model/messages"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

const (
	maxBatch      = 100     // messages per batch
	maxBatchBytes = 1 << 20 // a batch ends with the message that reaches this size
	maxDiscarded  = 10_000  // messages that one commit discards
	maxForwards   = 100     // renames that a message follows
	// retriesBeforeDeletion is how often a message is retried before a deletion behind it discards it.
	retriesBeforeDeletion = 2
	// deliveryTime is how long a running delivery job is postponed, and therefore how late it resumes after a crash. A delivery can
	// take longer, because its job cannot start twice.
	deliveryTime = 2 * time.Second
	// batchInterval is the minimum time between the starts of a queue's batches. It throttles objects that send messages in a loop.
	batchInterval = 10 * time.Millisecond
)

// deliverMessages delivers one batch of a delivery job's queue and records the outcome.
func (s *Scheduler) deliverMessages(ctx context.Context, object id.Object, j *jobs.Job, now *run) {
	began := time.Now()
	b := &batch{Sender: object, Receiver: j.Delivery.Queue.Receiver(object)}
	var result outcome
	if release, ok := s.deliveries.Acquire(ctx, deliveryShares(b.Receiver)...); ok {
		result = s.runBatch(ctx, j, b)
		for hops := 0; result.Forward != "" && hops < maxForwards; hops++ {
			b.Receiver, b.Life = result.Forward, result.Life
			result = s.runBatch(ctx, j, b)
		}
		release()
	}
	// A backup that lacks the effect of the messages must find them in the outbox.
	if result.Applied > 0 && !s.Courier.mayPass(ctx, b.Receiver, b.Sender) {
		result = outcome{}
	}
	if ctx.Err() != nil { // the station is stopping, which does not use up an attempt
		result.Error = ""
	}
	err := s.updateJobs(context.WithoutCancel(ctx), object, func(_ context.Context, tx kernel.Tx) error {
		return s.recordBatch(tx, j, b.Messages[:result.Applied], result, now.RequestID)
	})
	if err != nil { // the job is due again after deliveryTime, and the receiver skips the messages that it has applied
		s.Log.Debug("cannot record a delivery of messages", "object", object, "job", j.Name, "error", err)
	}
	s.runs.finish(now, true, cmp.Or(result.err(), err))
	if !s.Unthrottled {
		timeutil.Sleep(ctx, batchInterval-time.Since(began))
	}
}

// recordBatch removes the applied messages from a job's queue, and updates or removes the job.
func (s *Scheduler) recordBatch(tx kernel.Tx, j *jobs.Job, applied []messages.Message, result outcome, requestID string) error {
	var keys []string
	for i := range applied {
		keys = append(keys, applied[i].Key())
	}
	if result.Applied == 0 && result.Error != "" && (result.permanent || result.Refused && j.Failed >= retriesBeforeDeletion) {
		if keys = aheadOfDeletion(tx.State(), j.Delivery.Queue); len(keys) > 0 {
			result = outcome{Applied: len(keys), Discarded: true}
		}
	}
	empty := tx.RemoveMessages(j.Delivery.Queue, keys)
	if _, found := jobs.Lookup(tx.Get, j.Key(), j.RunKey()); !found { // an import has replaced the job
		return nil
	}
	tx.DeleteJob(j.Key())
	before, after := *j, afterBatch(*j, s.Kernel.Now(), result)
	if !empty {
		tx.PutJob(after)
	}
	switch {
	case result.Discarded:
		return tx.Log(storage.Warning, fmt.Sprintf("discarded %s to %s because of its deletion",
			textutil.Count(len(keys), "message"), j.Delivery.Queue), nil)
	case result.Error == "":
		after = nil
	case result.Applied > 0: // the earlier failures were those of another message
		before.Failed = 0
	}
	note := noteOf(&before, after, result.err(), requestID)
	if note.Message == "" || result == (outcome{}) || result.Postponed {
		return nil
	}
	return tx.Log(note.Level, note.Message, note.Fields)
}

// aheadOfDeletion returns the keys of the messages that precede a queue's first deletion, or nil if the queue has no deletion.
func aheadOfDeletion(state *memtable.State, queue messages.Queue) (keys []string) {
	for key, value := range state.Prefixed(queue.Prefix()) {
		if m, ok := messages.Parse(key, value); ok && m.Run == instance.DeleteMessage {
			return keys
		}
		keys = append(keys, key)
	}
	return nil
}

// firstMessages returns the next batch of a job's queue. If the first message must not be delivered, the batch is empty and refusal
// explains why.
func firstMessages(state *memtable.State, j *jobs.Job, now time.Time) (first []messages.Message, refusal string) {
	limit, size := maxBatch, 0
	if j.Killed > 0 || j.Delivery.Singly > 0 {
		limit = 1
	}
	for key, value := range state.Prefixed(j.Delivery.Queue.Prefix()) {
		m, ok := messages.Parse(key, value)
		switch {
		case !ok:
			refusal = "The first message is unreadable. Cancel the job to discard that message."
		case now.Sub(m.Sent) > messages.MaxAge && m.Sent.After(j.Delivery.Approved):
			refusal = fmt.Sprintf("The message %q was sent on %s, so its receiver may no longer know whether it was applied. "+
				"Retry the job to deliver the message, or cancel the job to discard it.", m.Run, m.Sent.UTC().Format(time.DateOnly))
		default:
			first = append(first, m)
			size += len(value)
		}
		if refusal != "" || len(first) == limit || size >= maxBatchBytes {
			break
		}
	}
	if len(first) > 0 {
		return first, ""
	}
	return nil, refusal
}

// snapshot returns a copy of an object's durable state.
func (q Queue) snapshot(ctx context.Context, object id.Object) (state *memtable.State, err error) {
	read := func(_ context.Context, tx kernel.Tx) error {
		state = tx.State()
		return nil
	}
	err = q.orOutOfService(ctx, object, model.AnyCondition, read, q.Kernel.View(ctx, object, read))
	return state, err
}

// runBatch fills b with the first messages of a job's queue and delivers them. It records the job as running, because a message might
// crash the station.
func (s *Scheduler) runBatch(ctx context.Context, j *jobs.Job, b *batch) outcome {
	state, err := s.snapshot(ctx, b.Sender)
	if err != nil {
		return failure(err)
	}
	var refusal string
	b.Messages, refusal = firstMessages(state, j, s.Kernel.Now())
	if len(b.Messages) == 0 {
		return outcome{Error: refusal, permanent: true}
	}
	if !s.Courier.mayPass(ctx, b.Sender, b.Receiver) { // a backup that lacks the messages must also lack their effect
		return outcome{}
	}
	release, ok := s.isolate(ctx, j)
	if !ok {
		return outcome{}
	}
	defer release()
	var result outcome
	err = s.whileRunning(b.Sender, j.Key(), j.Name, func() error {
		result = s.Courier.deliver(ctx, b)
		return nil
	})
	if err != nil {
		return failure(err)
	}
	return result
}

// afterBatch returns the job for a queue that still has messages after a batch. Failures and kills count per message, so any progress
// resets them. After a kill, the messages of the interrupted batch are delivered singly, so that only a message that is the cause
// accumulates kills.
func afterBatch(j jobs.Job, now time.Time, result outcome) *jobs.Job {
	if j.Killed > 0 {
		j.Delivery.Singly = maxBatch
	}
	if result.Applied > 0 {
		j.Failed, j.Killed, j.Error = 0, 0, ""
		j.Delivery.Singly = max(j.Delivery.Singly-result.Applied, 0)
	}
	switch {
	case result.Error == "":
		j.Reschedule(now)
	case result.Postponed:
		j.Error = result.Error
		j.Reschedule(now.Add(deliveryTime))
	case result.permanent:
		j = j.GiveUp(now, result.Error)
	default:
		j = j.Again(now, result.Error, 0)
	}
	return &j
}

// DiscardMessages discards the first message in the queue of the delivery job that order names, or all of the queue's messages. It
// waits for a running delivery to finish, and returns how many messages it discarded and how many are left. It returns errs.NotFound
// if there is no such job.
func (a *Admin) DiscardMessages(ctx context.Context, order JobOrder, all bool) (discarded, left int, err error) {
	defer a.Scheduler.Wake(order.Object)
	defer a.Scheduler.sends.block(order.Object, order.Name)()
	for a.Scheduler.sends.holds(order.Object, order.Name) {
		if ctx.Err() != nil {
			return 0, 0, errs.New(errs.Conflict, "job_mismatch", "The job %q is still delivering its messages. Try again.", order.Name)
		}
		timeutil.Sleep(ctx, batchInterval)
	}
	limit := 1
	if all {
		limit = maxDiscarded
	}
	for {
		var n int
		n, left, err = a.Queue.discard(ctx, order, limit)
		if err != nil {
			return discarded, left, err
		}
		discarded += n
		if !all || left == 0 {
			return discarded, left, nil
		}
	}
}

// discard discards up to limit messages from the start of a queue, in one commit. Delivery continues with the next message.
func (q Queue) discard(ctx context.Context, order JobOrder, limit int) (discarded, left int, err error) {
	err = q.update(ctx, order.Object, order.RequestID, func(_ context.Context, tx kernel.Tx) error {
		j, err := findJob(tx.Jobs(), order)
		if err != nil {
			return err
		}
		if !j.Delivers() {
			return errs.New(errs.Conflict, "job_mismatch", "The job %q does not deliver messages.", j.Name)
		}
		queue := j.Delivery.Queue
		keys := tx.State().PrefixedKeys(queue.Prefix(), limit)
		tx.DeleteJob(j.Key())
		if !tx.RemoveMessages(queue, keys) {
			tx.PutJob(new(jobs.NewDelivery(queue, time.Now())))
		}
		length, _ := tx.Get(queue.LengthKey())
		discarded, left = len(keys), int(messages.ParseNumber(length))
		return tx.AnnounceEdit("messages discarded", map[string]any{"job": j.Name, "messages": discarded})
	})
	return discarded, left, err
}

// queueLengths reads the lengths of an object's queues from storage, by job name.
func (a *Admin) queueLengths(ctx context.Context, object id.Object) (map[string]int, error) {
	lengths := map[string]int{}
	for q := (storage.StateQuery{Object: object, Prefix: keyspace.QueueLength, Limit: storage.MaxPage}); ; {
		page, err := a.Store.State(ctx, q)
		if err != nil {
			return nil, err
		}
		for _, row := range page.Items {
			queue := messages.Queue(strings.TrimPrefix(row.Key, keyspace.QueueLength))
			lengths[queue.JobName()] = int(messages.ParseNumber(row.Value))
		}
		if page.Next == "" {
			return lengths, nil
		}
		q.After = page.Next
	}
}
