package main_test

import (
	"path/filepath"
	"testing"
)

// TestGolden checks that the data of every release is still readable. TestGoldenOnPostgres and TestGoldenBucket need other programs.
func TestGolden(t *testing.T) {
	t.Parallel()
	for _, archive := range []string{"standalone", "member", "backup", "export"} {
		t.Run(archive, func(t *testing.T) {
			t.Parallel()
			readGolden(t, archive, func(*testing.T, string) []string { return nil })
		})
	}
}

// readGolden runs testdata/golden/read.txtar on each release's archive with the given name. env returns additional variables for one run.
func readGolden(t *testing.T, archive string, env func(t *testing.T, file string) []string) {
	files, err := filepath.Glob("testdata/golden/*/" + archive + ".tar.gz")
	if err != nil || len(files) == 0 {
		t.Fatalf("no release has the archive %q (%v)", archive, err)
	}
	for _, file := range files {
		release := filepath.Base(filepath.Dir(file))
		conditions := map[string]bool{}
		for _, name := range []string{"standalone", "member", "backup", "export", "postgres", "bucket", "0.1.0", "0.2.0"} {
			conditions[name] = name == archive || name == release
		}
		t.Run(release, func(t *testing.T) {
			path, err := filepath.Abs(file)
			if err != nil {
				t.Fatal(err)
			}
			storage := scriptStorage{conditions: conditions, env: append(env(t, path), "GOLDEN="+path)}
			runScriptsOn(t, []string{"testdata/golden/read.txtar"}, storage)
		})
	}
}
