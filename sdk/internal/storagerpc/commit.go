package storagerpc

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"slices"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/internal/pluginrpc"
	"github.com/dbbasic/station/sdk/storage"
)

// result is what became of a commit: nil where it is durable.
type result = *pluginrpc.Failure

// commit is storage.Storage's Commit, whose calls have a link for themselves.
var commit = pluginrpc.Method[[]storage.Commit, []result]{
	Name: "storage.Commit", Ordered: true,
	Req: pluginrpc.Format[[]storage.Commit]{Size: sizeOf, Append: appendCommits, Parse: DecodeCommits},
	Result: pluginrpc.Format[[]result]{
		Size: func(results *[]result) int { return 16 + 8*len(*results) },
		Append: func(b []byte, results *[]result) ([]byte, error) {
			message, err := pluginrpc.Marshal(results)
			return append(b, message...), err
		},
		Parse: func(b []byte) (results []result, err error) {
			err = pluginrpc.Unmarshal(b, &results)
			return results, err
		},
	},
}

// EncodeCommits gives commits as they go to a storage plugin, for the way to another station.
// What several calls gave stands for all of their commits when it is put together.
func EncodeCommits(commits []storage.Commit) ([]byte, error) {
	return appendCommits(make([]byte, 0, sizeOf(&commits)), &commits)
}

// Commit implements storage.Storage. Where the connection fails after the batch may
// have been sent, the outcome of all its commits is errs.Unknown.
func (c *Calls) Commit(ctx context.Context, commits []storage.Commit) []error {
	done := make(chan []error, 1)
	c.Begin(commits, func(results []error) { done <- results })
	select {
	case results := <-done:
		return results
	case <-ctx.Done():
		err := errs.Wrap(errs.Unknown, "storage.Commit", ctx.Err(), "The storage plugin did not answer in time; the change may or may not be stored.")
		return slices.Repeat([]error{err}, len(commits))
	}
}

// Begin is Commit that does not wait: done gets its results, on the goroutine that reads
// the answers of the plugin, which it must not make wait, or on the caller's. Another batch
// may be begun before that: the plugin gets them in this order.
func (c *Calls) Begin(commits []storage.Commit, done func([]error)) {
	p := c.alive()
	if p == nil {
		done(slices.Repeat([]error{down.Error("Commit")}, len(commits)))
		return
	}
	p.commit.Begin(&commits, func(results []result, err error) {
		if err == nil && len(results) != len(commits) {
			err = errs.Wrap(errs.Unknown, "storage.Commit", nil, "The storage plugin answered %d results for %d commits.", len(results), len(commits))
		}
		if err != nil {
			done(slices.Repeat([]error{pluginrpc.Lost(err, "storage.Commit")}, len(commits)))
			return
		}
		out := make([]error, len(results))
		for i, r := range results {
			if r != nil {
				out[i] = r.Arrived()
			}
		}
		done(out)
	})
}

// answer serves Commit until the link breaks. It keeps the contract's promise that Commit
// is called by one goroutine at a time: what arrives while a batch is being stored is in the next.
func answer(link *net.UnixConn, impl storage.Storage) {
	err := pluginrpc.AnswerTogether(link, &commit, func(batches [][]storage.Commit) [][]result {
		all := batches[0]
		if len(batches) > 1 {
			all = slices.Concat(batches...)
		}
		results := make([]result, len(all))
		for i, err := range store(context.Background(), impl, all) { // to its end: its outcome is unknown to a caller who has gone
			if err != nil {
				results[i] = pluginrpc.Fail(errs.From(err))
			}
		}
		out := make([][]result, len(batches))
		for i, b := range batches {
			out[i], results = results[:len(b)], results[len(b):]
		}
		return out
	})
	if !errors.Is(err, pluginrpc.ErrClosed) {
		slog.Warn("no commits can come any more", "error", err) // the kernel ends the process
	}
}

// store calls Commit and answers for it where it panics or breaks its contract.
func store(ctx context.Context, impl storage.Storage, all []storage.Commit) (results []error) {
	defer func() {
		if r := recover(); r != nil {
			err := pluginrpc.Panicked(commit.Name, r)
			results = slices.Repeat([]error{errs.Wrap(errs.Unknown, commit.Name, err, "The storage plugin panicked while storing.")}, len(all))
		}
	}()
	results = impl.Commit(ctx, all)
	if len(results) != len(all) {
		results = slices.Repeat([]error{errs.New(errs.Unknown, "", "The storage plugin gave %d results for %d commits.", len(results), len(all))}, len(all))
	}
	return results
}
