package main

import (
	"syscall"
	"testing"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage/kv"
)

// TestFullDisk checks that bbolt meets the requirement of kv.DiskFull: a commit that runs out of space changes nothing,
// and commits succeed again once there is space.
func TestFullDisk(t *testing.T) {
	db, err := open(t.TempDir(), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = db.Close() }()
	put := func(value []byte) error {
		return db.Update(func(w kv.Writer) error { return w.Put([]byte("key"), value) })
	}
	large := make([]byte, 1<<20)
	for _, value := range [][]byte{large, []byte("old")} { // grows the file past the limit set below
		if err := put(value); err != nil {
			t.Fatal(err)
		}
	}
	restore := limitFiles(t, 64<<10)
	err = put(large)
	restore()
	if !errs.Is(err, errs.Unavailable) {
		t.Fatalf("write to a full disk: got %v, want errs.Unavailable", err)
	}
	if err := db.View(func(r kv.Reader) error {
		v, err := r.Get([]byte("key"))
		if string(v) != "old" {
			t.Errorf("after the failed write, got a value of %d bytes, want the old value", len(v))
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
	if err := put([]byte("new")); err != nil {
		t.Errorf("write after freeing space: %v", err)
	}
}

// limitFiles limits the size of the files that this process writes, in bytes.
func limitFiles(t *testing.T, size uint64) (restore func()) {
	t.Helper()
	var before syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_FSIZE, &before); err != nil {
		t.Fatal(err)
	}
	limit := before
	limit.Cur = size
	if err := syscall.Setrlimit(syscall.RLIMIT_FSIZE, &limit); err != nil {
		t.Fatal(err)
	}
	return func() {
		if err := syscall.Setrlimit(syscall.RLIMIT_FSIZE, &before); err != nil {
			t.Fatal(err)
		}
	}
}
