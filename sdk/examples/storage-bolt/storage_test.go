package main

import (
	"testing"

	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/storage/kv"
	"github.com/dbbasic/station/sdk/storage/kv/kvtest"
	"github.com/dbbasic/station/sdk/storage/storagetest"
)

// TestStorage tests what package kv asks of the database, and then all that a station
// asks of a storage.
func TestStorage(t *testing.T) { kvtest.Run(t, options) }

// BenchmarkCommit measures commits of 1, 16 and 64 writers.
func BenchmarkCommit(b *testing.B) {
	storagetest.BenchCommits(b, func() storage.Storage { return kv.New(options) })
}
