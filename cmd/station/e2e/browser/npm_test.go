//go:build browser

package browser_test

import (
	"os/exec"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

// npmInstall installs npm packages, such as "axe-core@4.11.0", and returns the folder that contains node_modules. Pin exact versions
// to keep tests reproducible. Install scripts do not run.
func npmInstall(t *testing.T, packages ...string) string {
	t.Helper()
	testenv.Program(t, "npm")
	folder := t.TempDir()
	args := []string{"install", "--prefix", folder, "--ignore-scripts", "--prefer-offline", "--no-audit", "--no-fund", "--no-package-lock"}
	if out, err := exec.CommandContext(t.Context(), "npm", append(args, packages...)...).CombinedOutput(); err != nil {
		t.Fatalf("npm install %v: %v\n%s", packages, err, out)
	}
	return folder
}
