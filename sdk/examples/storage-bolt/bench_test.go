package main

import (
	"testing"

	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/kv"
	"github.com/dbbasic/station/sdk/storage/storagetest"
)

// BenchmarkCommit measures commits of 1, 16 and 64 writers.
func BenchmarkCommit(b *testing.B) {
	storagetest.BenchCommits(b, func() storage.Storage { return kv.New(options) })
}
