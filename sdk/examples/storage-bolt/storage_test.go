//go:build slow || soak

package main

import (
	"testing"

	"github.com/dbbasic/station/sdk/storage/kv/kvtest"
)

// TestStorage tests what package kv asks of the database, and then all that a station
// asks of a storage.
func TestStorage(t *testing.T) { kvtest.Run(t, options) }
