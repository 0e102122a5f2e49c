package memtable

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/dbbasic/station/sdk/storage"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestLoadedStateIsCompact checks the memory overhead of a loaded state beyond its keys and values.
func TestLoadedStateIsCompact(t *testing.T) {
	const rows = 100_000
	var stored storage.Object
	for i := range rows {
		stored.State = append(stored.State, storage.StateChange{Key: fmt.Sprintf("k%07d", i), Value: []byte("1")})
	}
	before := testenv.LiveHeap()
	s := NewState(&stored)
	if perRow := (testenv.LiveHeap() - before) / rows; perRow > 80 || s.Len() != rows {
		t.Errorf("%d rows take %d bytes each, want %d rows of at most 80 bytes", s.Len(), perRow, rows)
	}
	runtime.KeepAlive(stored)
}
