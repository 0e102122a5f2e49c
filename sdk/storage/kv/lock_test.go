package kv_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/internal/memdb"
	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage/kv"
)

// TestFolderIsLocked checks that only one store can open a folder, even if the database has no lock of its own, and
// that the error names the process that holds the lock.
func TestFolderIsLocked(t *testing.T) {
	c := plugin.Config{Station: station, DataDir: t.TempDir()}
	first, other := kv.New(options(t, memdb.New())), memdb.New()
	if err := first.Configure(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	soon, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	err := kv.New(options(t, other)).Configure(soon, c)
	want := fmt.Sprintf("%s is in use by process %d.", c.DataDir, os.Getpid())
	if errs.From(err).CodeOf() != "folder_in_use" || !strings.HasSuffix(err.Error(), want) {
		t.Errorf("second store: got %v, want an error ending in %q", err, want)
	}
	if err := first.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	second := kv.New(options(t, other))
	if err := second.Configure(t.Context(), c); err != nil {
		t.Errorf("Configure after the first store was closed: %v", err)
	}
	if err := second.Close(t.Context()); err != nil {
		t.Error(err)
	}
}

// TestDiskFull checks that only a write that ran out of space becomes errs.Unavailable.
func TestDiskFull(t *testing.T) {
	for _, c := range []struct {
		err  error
		full bool
	}{
		{fmt.Errorf("page 3: %w", &fs.PathError{Op: "write", Path: "objects.db", Err: syscall.ENOSPC}), true},
		{&fs.PathError{Op: "sync", Path: "objects.db", Err: syscall.ENOSPC}, false},
		{&fs.PathError{Op: "write", Path: "objects.db", Err: syscall.EIO}, false},
		{nil, false},
	} {
		if got := kv.DiskFull(c.err); errs.Is(got, errs.Unavailable) != c.full || !c.full && !errors.Is(got, c.err) {
			t.Errorf("DiskFull(%v) = %v", c.err, got)
		}
	}
}
