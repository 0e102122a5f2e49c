package folder

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

// TestMakeSyncsParent checks that Make syncs the parent directory, whether or not the folder already exists.
func TestMakeSyncsParent(t *testing.T) {
	if err := Make("/proc/self/task"); !errors.Is(err, unix.EINVAL) {
		t.Errorf("existing folder: got %v, want EINVAL from syncing its parent", err)
	}
	parent := unsyncable(t)
	dir := filepath.Join(parent, "data")
	if err := asNobody(t, parent, func() error { return Make(dir) }); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("new folder: got %v, want fs.ErrPermission from opening its parent", err)
	}
	if _, err := os.Stat(dir); err != nil {
		t.Error(err)
	}
}

// TestReplacedFilesAreSynced checks that ReplaceFile syncs the directory, so that a power failure cannot restore the old file.
func TestReplacedFilesAreSynced(t *testing.T) {
	parent := unsyncable(t)
	name := filepath.Join(parent, "file")
	if err := asNobody(t, parent, func() error { return ReplaceFile(name, []byte("new")) }); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("ReplaceFile: got %v, want fs.ErrPermission from opening the directory", err)
	}
	if b, err := os.ReadFile(name); err != nil || string(b) != "new" {
		t.Errorf("got content %q, %v; want \"new\"", b, err)
	}
}

// unsyncable returns a folder that is writable but cannot be opened, so syncing it fails.
func unsyncable(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.Chmod(dir, 0o300); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.Chmod(dir, 0o700) })
	return dir
}

// asNobody calls the do function as an unprivileged user who owns the folder. Root would bypass the permission checks.
func asNobody(t *testing.T, folder string, do func() error) error {
	t.Helper()
	if os.Geteuid() != 0 {
		return do()
	}
	const nobody = 65534
	if err := errors.Join(os.Chown(folder, nobody, nobody), os.Chmod(filepath.Dir(folder), 0o711)); err != nil {
		t.Skipf("cannot switch to an unprivileged user: %v", err)
	}
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread exits instead of being reused with this user ID
		if err := unix.Setfsuid(nobody); err != nil {
			done <- err
			return
		}
		done <- do()
	}()
	return <-done
}
