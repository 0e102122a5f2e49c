package clusterraft

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/dbbasic/station/sdk/errs"
)

// TestDamagedLog checks that a damaged log results in an error that names the file, and not in a panic.
func TestDamagedLog(t *testing.T) {
	for name, intactPages := range map[string]int{"all pages": 0, "the data pages": 2} {
		folder, log := t.TempDir(), hclog.NewNullLogger()
		d, err := openDisk(folder, log)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(d.StoreLog(&raft.Log{Index: 1, Data: make([]byte, 20<<10)}), d.close()); err != nil {
			t.Fatal(err)
		}
		file := filepath.Join(folder, "raft.db")
		content, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		copy(content[intactPages*os.Getpagesize():], bytes.Repeat([]byte{0xff}, len(content)))
		if err := os.WriteFile(file, content, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := openDisk(folder, log); !errs.Is(err, errs.Corrupt) || !strings.Contains(errs.From(err).Text(), file) {
			t.Errorf("%s: got %v, want errs.Corrupt with the file's name", name, err)
		}
	}
}
