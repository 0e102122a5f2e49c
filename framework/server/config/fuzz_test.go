package config_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/server/config"
)

// parseTime is generous to allow for a busy machine. On an idle machine, parsing the largest file takes half a second.
const parseTime = time.Minute

// FuzzFile checks that no file makes Load panic or hang, and that each problem is a single line.
func FuzzFile(f *testing.F) {
	f.Add(full)
	files, err := filepath.Glob("testdata/wrong/*.hcl")
	if err != nil || len(files) == 0 {
		f.Fatalf("no examples: %v", err)
	}
	for _, name := range files {
		text, err := os.ReadFile(name)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(string(text))
	}
	dir := f.TempDir()
	f.Fuzz(func(t *testing.T, text string) { loadHostile(t, dir, text) })
}

// TestHugeNumbers checks that a number with a huge exponent is not expanded, in a setting or in a plugin's option.
func TestHugeNumbers(t *testing.T) {
	for _, n := range []string{"1e999999999", "-1e999999999", "1e-999999999", "-1e-99999999"} {
		t.Run(n, func(t *testing.T) {
			loadHostile(t, t.TempDir(), "data = "+n+"\nenv = ["+n+"]\nstorage \"tsv\" { fsync = "+n+" }\n")
		})
	}
}

func loadHostile(t *testing.T, dir, text string) {
	t.Helper()
	file := filepath.Join(dir, "station.hcl")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	_, err := config.Load(context.Background(), sources(file))
	if took := time.Since(began); took > parseTime {
		t.Errorf("Load took %v", took)
	}
	if err == nil {
		return
	}
	wrong, ok := errors.AsType[config.Error](err)
	if !ok || len(wrong) == 0 {
		t.Fatalf("got %v, want an Error", err)
	}
	for _, line := range strings.Split(wrong.Error(), "\n") {
		if strings.Contains(line, "\r") || len(line) > 4096 {
			t.Errorf("a problem is not one short line: %.200q…", line)
		}
	}
}
