//go:build slow || soak

package storagetest

import (
	"testing"
)

// TestMemoryThroughGRPC tests the RPC layer with a store that is known to be correct.
func TestMemoryThroughGRPC(t *testing.T) {
	Run(t, ThroughGRPC(maker(NewMemory())))
}
