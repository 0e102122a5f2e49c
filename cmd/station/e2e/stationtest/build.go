package stationtest

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
)

// buildDir holds the programs that this process builds. Main creates and removes it.
var buildDir string

// BinaryVariable is the environment variable that names the station binary to test. A test sets it when it reruns itself in a child process
// that cannot build the binary.
const BinaryVariable = "TEST_STATION_BINARY"

// Binary returns the path of the station program, which it builds on first use unless BinaryVariable is set.
var Binary = sync.OnceValues(func() (string, error) {
	if path := os.Getenv(BinaryVariable); path != "" {
		return path, nil
	}
	return Build("./cmd/station")
})

// program is like Binary, but fails the test on an error.
func program(t *testing.T) string {
	t.Helper()
	path, err := Binary()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// Build builds a main package in the checkout and returns the executable's path.
// It uses "go run" because that command caches the linked program, whereas "go build" would link it again for every test package.
func Build(pkg string) (string, error) {
	if err := trackSources(); err != nil {
		return "", err
	}
	path := filepath.Join(buildDir, filepath.Base(pkg))
	cmd := exec.Command("go", "run", "-exec", "cp", pkg, path) // runs: cp PROGRAM path
	cmd.Dir = Root
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("building %s: %w\n%s", pkg, err, out)
	}
	return path, nil
}

// trackSources reads the source directories, so that "go test" discards a cached result when a file in them changes.
// The tests do not import the code that they test, so "go test" would not otherwise notice.
func trackSources() error {
	if _, err := os.Stat(filepath.Join(Root, "go.mod")); err != nil {
		return err
	}
	for _, dir := range []string{"cmd", "docs", "framework", "plugins", "scripts", "sdk"} {
		err := filepath.WalkDir(filepath.Join(Root, dir), func(_ string, entry fs.DirEntry, err error) error {
			if err == nil && (entry.Name() == "node_modules" || entry.Name() == "testdata") {
				return filepath.SkipDir
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}
