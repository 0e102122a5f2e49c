//go:build external

package docs_test

import (
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestWorkflows checks the GitHub workflows.
func TestWorkflows(t *testing.T) {
	workflows, err := filepath.Glob(filepath.Join(stationtest.Root, ".github", "workflows", "*.yml"))
	if err != nil || len(workflows) < 2 {
		t.Fatalf("got workflows %q and error %v, want one for CI and one for releases", workflows, err)
	}
	mustRun(t, exec.Command(testenv.Program(t, "actionlint"), workflows...))
}

// TestRelease builds a release, checks its files, and runs the tour from the unpacked archive without a Go toolchain.
func TestRelease(t *testing.T) {
	t.Parallel()
	if binary := os.Getenv(stationtest.BinaryVariable); binary != "" { // the child process
		work := filepath.Join(t.TempDir(), "tour")
		mustRun(t, exec.Command(binary, "init", work))
		runTour(t, work)
		return
	}
	host := runtime.GOOS + "_" + runtime.GOARCH
	targets := testenv.Size([]string{host}, []string{"linux_amd64", "linux_arm64", "darwin_amd64", "darwin_arm64"})
	dist := buildRelease(t, host)
	checksums := readFile(t, filepath.Join(dist, "checksums.txt"))
	for _, target := range targets {
		formats := []string{".tar.gz"}
		if strings.HasPrefix(target, "linux_") {
			formats = append(formats, ".deb", ".rpm")
		}
		for _, format := range formats {
			file := findFile(t, dist, target+format)
			line := fmt.Sprintf("%x  %s\n", sha256.Sum256([]byte(readFile(t, file))), filepath.Base(file))
			if !strings.Contains(checksums, line) {
				t.Errorf("checksums.txt has no line %q", line)
			}
		}
	}

	archive, unpacked := findFile(t, dist, host+".tar.gz"), t.TempDir()
	mustRun(t, exec.Command("tar", "-xzf", archive, "-C", unpacked))
	binary := filepath.Join(unpacked, "station")
	version := strings.Split(filepath.Base(archive), "_")[1]
	if got, want := mustRun(t, exec.Command(binary, "version")), "station v"+version+"\n"; got != want {
		t.Errorf("got version %q, want %q", got, want)
	}
	if runtime.GOOS == "linux" {
		checkPackage(t, findFile(t, dist, host+".deb"), binary)
	}

	path := t.TempDir()
	for _, name := range []string{"curl", "rm", "sh"} { // the programs that the tour uses
		if err := os.Symlink(testenv.Program(t, name), filepath.Join(path, name)); err != nil {
			t.Fatal(err)
		}
	}
	tour := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestRelease$", "-test.v")
	tour.Env = []string{"PATH=" + path, "HOME=" + t.TempDir(), stationtest.BinaryVariable + "=" + binary}
	if out := mustRun(t, tour); !strings.Contains(out, "--- PASS: TestRelease") {
		t.Errorf("the tour did not run:\n%s", out)
	}
}

// buildRelease runs goreleaser and returns the output folder. Except in soak runs, it saves time by building only for the host platform and
// with the flags of a plain "go build", which lets the build reuse the Go build cache.
func buildRelease(t *testing.T, host string) string {
	t.Helper()
	dir := t.TempDir()
	file, dist := filepath.Join(dir, "goreleaser.yaml"), filepath.Join(dir, "dist")
	settings := readFile(t, filepath.Join(stationtest.Root, ".goreleaser.yaml"))
	if !testenv.Soak {
		settings = regexp.MustCompile(`targets: .*`).ReplaceAllString(settings, "targets: ["+host+"]")
		settings = strings.NewReplacer("env: [CGO_ENABLED=0]", "", "flags: [-trimpath]", "").Replace(settings)
	}
	if err := stationtest.WriteNew(file, settings+fmt.Sprintf("dist: %q\n", dist)); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), testenv.Program(t, "goreleaser"), "release", "--snapshot", "--config", file)
	cmd.Dir = stationtest.Root
	mustRun(t, cmd)
	return dist
}

// checkPackage checks that a .deb package puts the binary and the systemd unit where "station install" expects them.
func checkPackage(t *testing.T, deb, binary string) {
	t.Helper()
	root := t.TempDir()
	mustRun(t, exec.Command(testenv.Program(t, "dpkg-deb"), "--extract", deb, root))
	for packaged, source := range map[string]string{
		"usr/bin/station":                        binary,
		"usr/lib/systemd/system/station.service": filepath.Join(stationtest.Root, unitFile),
	} {
		if readFile(t, filepath.Join(root, packaged)) != readFile(t, source) {
			t.Errorf("/%s in the package differs from %s", packaged, source)
		}
	}
}

// findFile returns the only file in dir whose name ends with suffix.
func findFile(t *testing.T, dir, suffix string) string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "*"+suffix))
	if err != nil || len(files) != 1 {
		t.Fatalf("got files %q and error %v, want one file that ends with %s", files, err, suffix)
	}
	return files[0]
}

// mustRun runs a command and returns its output.
func mustRun(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out)
}
