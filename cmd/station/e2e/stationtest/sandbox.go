package stationtest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

// SandboxVariable is the environment variable that is set in a sandbox, once the machine's real folders are hidden.
const SandboxVariable = "TEST_INSTALL_SANDBOX"

// RunInSandbox runs the current top-level test again with SandboxVariable set to value, as root in its own mount, network and process
// namespaces. Only systemctl is faked; see sandbox and systemctl in ../install/testdata. The given programs are installed in the sandbox.
func RunInSandbox(t *testing.T, value string, programs ...string) {
	t.Helper()
	const mounts = `mount -t tmpfs tmpfs /run && mkdir /run/upper /run/work &&
		mount -t overlay overlay -o lowerdir=/etc,upperdir=/run/upper,workdir=/run/work /etc`
	probe := exec.Command("unshare", "--mount", "--net", "--pid", "--fork", "--mount-proc", "sh", "-c", mounts)
	if out, err := probe.CombinedOutput(); err != nil {
		t.Skipf("this test needs root on Linux, with permission to create namespaces and overlay mounts: %v %s", err, out)
	}
	for _, name := range []string{"curl", "ip", "openssl", "setpriv", "systemd-analyze", "useradd"} {
		testenv.Program(t, name)
	}
	var paths []string
	for _, name := range programs {
		paths = append(paths, testenv.Program(t, name))
	}
	test, _, _ := strings.Cut(t.Name(), "/")
	cmd := exec.CommandContext(t.Context(), "unshare", "--mount", "--net", "--pid", "--kill-child", "--mount-proc", "bash",
		filepath.Join(Root, "cmd/station/e2e/install/testdata/sandbox"), program(t), value, os.Args[0], "-test.run=^"+test+"$", "-test.v")
	cmd.Env = append(os.Environ(), BinaryVariable+"=/run/download/station", "PROGRAMS="+strings.Join(paths, " "))
	out, err := cmd.CombinedOutput()
	if err != nil || !strings.Contains(string(out), "--- PASS: "+test) {
		t.Errorf("%v\n%s", err, out)
	}
}
