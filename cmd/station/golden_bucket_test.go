//go:build external

package main_test

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// TestGoldenBucket checks that a station can be recovered from the bucket of every release.
func TestGoldenBucket(t *testing.T) {
	t.Parallel()
	readGolden(t, "bucket", func(t *testing.T, file string) []string {
		dir := t.TempDir()
		if out, err := exec.Command("tar", "-xzf", file, "-C", dir).CombinedOutput(); err != nil {
			t.Fatalf("unpacking %s: %v\n%s", file, err, out)
		}
		return stationtest.StartS3(t, stationtest.S3Options{Repository: filepath.Join(dir, "repository")}).Env
	})
}
