package storagetest

import (
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

// TestMemoryThroughGRPC tests the shims by a store that is known to be right.
func TestMemoryThroughGRPC(t *testing.T) {
	testenv.Checks(t, 1, 15)
	Run(t, ThroughGRPC(maker(NewMemory())))
}
