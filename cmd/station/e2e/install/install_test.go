//go:build external

package install_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/plugins/storage-postgres/pgtest"
)

// TestInstall runs each script in testdata in its own sandbox.
func TestInstall(t *testing.T) {
	if script := os.Getenv(stationtest.SandboxVariable); script != "" {
		testscript.Run(t, testscript.Params{
			Files:               []string{script},
			RequireExplicitExec: true,
			Setup: func(env *testscript.Env) error {
				env.Setenv("SOURCE", filepath.Join(stationtest.Root, "cmd/station/internal/install"))
				return nil
			},
			Cmds: map[string]func(*testscript.TestScript, bool, []string){
				// postgres starts a server in the sandbox and sets $DATABASE to the URL of an empty database.
				"postgres": func(ts *testscript.TestScript, _ bool, _ []string) { ts.Setenv("DATABASE", pgtest.Database(t)) },
			},
		})
		return
	}
	scripts, err := filepath.Glob("testdata/*.txtar")
	if err != nil || len(scripts) == 0 {
		t.Fatalf("found no scripts: %v", err)
	}
	for _, script := range scripts {
		t.Run(strings.TrimSuffix(filepath.Base(script), ".txtar"), func(t *testing.T) {
			t.Parallel()
			stationtest.RunInSandbox(t, script)
		})
	}
}
