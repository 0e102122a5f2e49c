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

// result is the outcome of a commit. It is nil if the commit is durable.
type result = *pluginrpc.Failure

// commit describes storage.Storage's Commit method, which has a dedicated link.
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

// EncodeCommits encodes commits for another station, in the format used for storage plugins. The results of several
// calls can be concatenated and decoded as one.
func EncodeCommits(commits []storage.Commit) ([]byte, error) {
	return appendCommits(make([]byte, 0, sizeOf(&commits)), &commits)
}

// Commit implements storage.Storage. If the connection fails after the batch may have been sent, every commit in the batch
// fails with errs.Unknown.
func (c *Calls) Commit(ctx context.Context, commits []storage.Commit) []error {
	done := make(chan []error, 1)
	c.Begin(commits, func(results []error) { done <- results })
	select {
	case results := <-done:
		return results
	case <-ctx.Done():
		err := errs.Wrap(errs.Unknown, "storage.Commit", ctx.Err(),
			"The storage plugin did not respond in time. The change may or may not have been stored.")
		return slices.Repeat([]error{err}, len(commits))
	}
}

// Begin is the asynchronous form of Commit. It passes the results to done, which must not block: done runs on the
// goroutine that reads the plugin's responses, or on the calling goroutine. Several batches may be in flight; the
// plugin receives them in the order in which they were started.
func (c *Calls) Begin(commits []storage.Commit, done func([]error)) {
	p := c.alive()
	if p == nil {
		done(slices.Repeat([]error{down.Error("Commit")}, len(commits)))
		return
	}
	p.commit.Begin(&commits, func(results []result, err error) {
		if err == nil && len(results) != len(commits) {
			err = errs.Wrap(errs.Unknown, "storage.Commit", nil,
				"The storage plugin returned %d results for %d commits.", len(results), len(commits))
		}
		if err != nil {
			done(slices.Repeat([]error{pluginrpc.Lost(err, "storage.Commit")}, len(commits)))
			return
		}
		out := make([]error, len(results))
		for i, r := range results {
			if r != nil {
				out[i] = r.ToError()
			}
		}
		done(out)
	})
}

// serveCommits serves Commit calls until the link breaks. As the storage contract guarantees, Commit is never called
// concurrently: commits that arrive while a batch is being stored are added to the next batch.
func serveCommits(link *net.UnixConn, impl storage.Storage) {
	err := pluginrpc.ServeBatches(link, &commit, func(batches [][]storage.Commit) [][]result {
		all := batches[0]
		if len(batches) > 1 {
			all = slices.Concat(batches...)
		}
		results := make([]result, len(all))
		for i, err := range store(context.Background(), impl, all) { // not canceled even if a caller stops waiting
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
		slog.Warn("commit link failed", "error", err) // the kernel will kill the process
	}
}

// store calls impl.Commit. If Commit panics or returns the wrong number of results, every commit fails with errs.Unknown.
func store(ctx context.Context, impl storage.Storage, all []storage.Commit) (results []error) {
	defer func() {
		if r := recover(); r != nil {
			err := pluginrpc.Panicked(commit.Name, r)
			results = slices.Repeat([]error{
				errs.Wrap(errs.Unknown, commit.Name, err, "The storage plugin panicked during a commit."),
			}, len(all))
		}
	}()
	results = impl.Commit(ctx, all)
	if len(results) != len(all) {
		results = slices.Repeat([]error{
			errs.New(errs.Unknown, "", "The storage plugin returned %d results for %d commits.", len(results), len(all)),
		}, len(all))
	}
	return results
}
