package main

import (
	"testing"

	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/kv"
	"github.com/dbbasic/station/sdk/storage/kv/kvtest"
	"github.com/dbbasic/station/sdk/storage/storagetest"
)

// TestStorage runs the conformance suites: first for the database, then for the storage plugin built on top of it.
func TestStorage(t *testing.T) { kvtest.Run(t, options) }

// BenchmarkCommit measures commits with 1, 16 and 64 concurrent writers.
func BenchmarkCommit(b *testing.B) {
	storagetest.BenchCommits(b, func() storage.Storage { return kv.New(options) })
}
