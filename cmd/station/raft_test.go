//go:build slow || soak

package main_test

import (
	"path/filepath"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// TestScriptsOnRaft runs the test scripts for instances, pruned senders and reversed restores on the only member of a cluster, where a
// deletion leaves a tombstone.
func TestScriptsOnRaft(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("testdata/script/instances*.txtar")
	if err != nil {
		t.Fatal(err)
	}
	files = append(files, scriptFile("messages_pruned"), scriptFile("restore_reverse"), scriptFile("restore_reverse_created"))
	files = append(files, scriptFile("load_failure")) // the registry records the host names
	runScriptsOn(t, files, scriptStorage{name: "raft", beforeServe: func(_ *testscript.TestScript, args []string) []string {
		return append(args, "--cluster-listen", stationtest.FreeAddress(t), "--join-token", "the-token-of-these-tests")
	}})
}
