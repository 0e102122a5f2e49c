//go:build slow || soak

package storagetest

import (
	"testing"
)

// TestMemoryThroughGRPC tests the RPC layer by a store that is known to be right.
func TestMemoryThroughGRPC(t *testing.T) {
	Run(t, ThroughGRPC(maker(NewMemory())))
}
