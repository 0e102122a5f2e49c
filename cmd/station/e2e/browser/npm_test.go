//go:build browser

package browser_test

import (
	"os/exec"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

// npmInstall installs packages from the npm registry, as "axe-core@4.11.0", and gives the folder in
// which node_modules lies. Name exact versions, so that a test does the same tomorrow. Nothing of
// what the packages bring runs while they are installed.
func npmInstall(t *testing.T, packages ...string) string {
	t.Helper()
	testenv.Program(t, "npm")
	folder := t.TempDir()
	args := []string{"install", "--prefix", folder, "--ignore-scripts", "--prefer-offline", "--no-audit", "--no-fund", "--no-package-lock"}
	if out, err := exec.CommandContext(t.Context(), "npm", append(args, packages...)...).CombinedOutput(); err != nil {
		t.Fatalf("npm installs none of %v: %v\n%s", packages, err, out)
	}
	return folder
}
