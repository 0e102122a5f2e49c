//go:build slow

package api

import (
	"fmt"
	"sync"
	"testing"
)

// TestStageAfterACrash checks that a restart discards the stage, and first imports an object that was being replaced. It is
// slow because each restore waits a minute for storage to come back.
func TestStageAfterACrash(t *testing.T) {
	t.Parallel()
	file, content := largeBackup(t)
	for _, replaces := range []bool{false, true} {
		t.Run(fmt.Sprint("replaces=", replaces), func(t *testing.T) {
			t.Parallel()
			s := open(t)
			if replaces {
				s.restart("", "a.lua", backedUpCounter)
			}
			s.store.onImported = sync.OnceFunc(func() {
				if s.stagedFiles() == 0 {
					t.Error("the stage is empty before the crash")
				}
				s.memory.Crash()
			})
			if e := s.restore("replace=true", file); e.Error == nil {
				t.Fatal("the restore finished")
			}
			s.background = true
			s.restart("")
			s.awaitEmptyStage()
			if got := s.do("GET", "/api/objects/a/files/f", ""); (got.body == content) != replaces {
				t.Errorf("replaces is %v, but the file has the status %d and %d bytes", replaces, got.StatusCode, len(got.body))
			}
		})
	}
}
