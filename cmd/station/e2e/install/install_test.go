//go:build external

package install_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/plugins/storage-postgres/pgtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// sandboxVariable is the environment variable that testdata/sandbox sets once it has hidden the machine's real folders.
const sandboxVariable = "TEST_INSTALL_SANDBOX"

// TestInstall runs each script in testdata as root in its own mount, network and process namespaces. Only systemctl is faked; see
// testdata/sandbox and testdata/systemctl.
func TestInstall(t *testing.T) {
	if script := os.Getenv(sandboxVariable); script != "" {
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
	const mounts = `mount -t tmpfs tmpfs /run && mkdir /run/upper /run/work &&
		mount -t overlay overlay -o lowerdir=/etc,upperdir=/run/upper,workdir=/run/work /etc`
	probe := exec.Command("unshare", "--mount", "--net", "--pid", "--fork", "--mount-proc", "sh", "-c", mounts)
	if out, err := probe.CombinedOutput(); err != nil {
		t.Skipf("this test needs root on Linux, with permission to create namespaces and overlay mounts: %v %s", err, out)
	}
	for _, name := range []string{"curl", "ip", "openssl", "setpriv", "systemd-analyze", "useradd"} {
		testenv.Program(t, name)
	}
	binary, err := stationtest.Binary()
	if err != nil {
		t.Fatal(err)
	}
	scripts, err := filepath.Glob("testdata/*.txtar")
	if err != nil || len(scripts) == 0 {
		t.Fatalf("found no scripts: %v", err)
	}
	for _, script := range scripts {
		t.Run(strings.TrimSuffix(filepath.Base(script), ".txtar"), func(t *testing.T) {
			t.Parallel()
			cmd := exec.CommandContext(t.Context(), "unshare", "--mount", "--net", "--pid", "--kill-child", "--mount-proc",
				"bash", "testdata/sandbox", binary, script, os.Args[0], "-test.run=^TestInstall$", "-test.v")
			out, err := cmd.CombinedOutput()
			if err != nil || !strings.Contains(string(out), "--- PASS: TestInstall") {
				t.Errorf("%v\n%s", err, out)
			}
		})
	}
}
