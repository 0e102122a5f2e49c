package pluginhost_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/pluginhost"
	"github.com/dbbasic/station/sdk/errs"
)

// TestOwner checks that a data folder belongs to the first storage plugin that opens it, and that neither a crash nor a failed start
// claims the folder. The test plugin is named "memory".
func TestOwner(t *testing.T) {
	for name, c := range map[string]struct {
		files map[string]string
		owner string // the other plugin that owns the folder, if any
	}{
		"empty":                 {nil, ""},
		"no owner file":         {map[string]string{"objects.db": "x"}, ""},
		"old tsv folder":        {map[string]string{"station.tsv": "x"}, "tsv"},
		"own folder":            {map[string]string{"storage.txt": "memory\n", "station.tsv": "x"}, ""},
		"own folder with CRLF":  {map[string]string{"storage.txt": "memory\r\n"}, ""},
		"other plugin's folder": {map[string]string{"storage.txt": "other\n"}, "other"},
		"empty owner file":      {map[string]string{"storage.txt": ""}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			own := config
			own.DataDir = filepath.Join(t.TempDir(), "data")
			mark := filepath.Join(own.DataDir, "storage.txt")
			for file, text := range c.files {
				write(t, filepath.Join(own.DataDir, file), text)
			}
			var s pluginhost.Storage
			if _, err := newHost(t).Supervise(t.Context(), spec("refuse"), s.Use(own)); err == nil {
				t.Fatal("Supervise succeeded although the plugin rejected its folder")
			}
			if text, err := os.ReadFile(mark); string(text) != c.files["storage.txt"] {
				t.Errorf("a failed start changed the owner file to %q, %v", text, err)
			}
			sup, err := newHost(t).Supervise(t.Context(), spec("ok"), s.Use(own))
			if c.owner != "" {
				want := own.DataDir + ` belongs to the storage plugin "` + c.owner + `", and "memory" cannot`
				if !errs.Is(err, errs.Invalid) || !strings.Contains(err.Error(), want) {
					t.Errorf("got %v, want %q", err, want)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			defer sup.Stop()
			if text, err := os.ReadFile(mark); strings.TrimSpace(string(text)) != "memory" {
				t.Errorf("owner file = %q, %v; want memory", text, err)
			}
		})
	}
}

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}
