package storagerpc_test

import (
	"context"
	"testing"

	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/storagetest"
)

// discardStorage accepts every commit and stores nothing.
type discardStorage struct{ storage.Storage }

func (discardStorage) Configure(context.Context, plugin.Config) error { return nil }

func (discardStorage) Close(context.Context) error { return nil }

func (discardStorage) Commit(_ context.Context, commits []storage.Commit) []error {
	return make([]error, len(commits))
}

// BenchmarkCommit measures the RPC overhead of commits with one key and one log entry, in batches of 1, 16 and 64.
func BenchmarkCommit(b *testing.B) {
	storagetest.BenchCommits(b, func() storage.Storage { return storagetest.Connect(b, discardStorage{}) })
}
