//go:build external || soak

package backups_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

const diskSize = 96 << 20

// smallDisk returns the root of a new file system with the given size in bytes.
func smallDisk(t *testing.T, size int) string {
	disk := t.TempDir()
	if err := syscall.Mount("tmpfs", disk, "tmpfs", 0, fmt.Sprint("size=", size)); err != nil {
		t.Skipf("cannot mount a small file system here (requires root): %v", err)
	}
	t.Cleanup(func() { must(t, syscall.Unmount(disk, syscall.MNT_DETACH)) })
	return disk
}

// TestRestoreOnASmallDisk fills 70 % of a disk with a single object, and restores it onto identical empty disks. It then restores an
// earlier backup in place, where the current data cannot be saved.
func TestRestoreOnASmallDisk(t *testing.T) {
	t.Parallel()
	s3, work := startS3(t), t.TempDir()
	newServer := func(env ...string) site {
		disk := smallDisk(t, diskSize)
		must(t, os.Mkdir(filepath.Join(disk, "scripts"), 0o700))
		return site{serve(t, disk, env...), work}
	}
	const contents = `station state ls shop; station files ls shop -o tsv; station files get shop f9 - | cksum`
	full := newServer(s3.Env...)
	full.run(`echo 'function GET() end' | station save shop -; station state set shop note early --text
		station backup create --to early.tar; station state set shop note late --text`)
	for i := range 10 {
		full.run(fmt.Sprintf("head -c %d /dev/urandom | station files put shop - f%d", diskSize*7/100, i))
	}
	want := full.run(contents)
	awaitIdle(t, full.Station, "scheduled")
	full.run("station backup create --to full.tar; station backup create")

	for source, env := range map[string][]string{"--from full.tar": nil, "--backup latest": s3.Env} {
		empty := newServer(env...)
		empty.run("station restore " + source)
		if got := empty.run(contents); got != want {
			t.Errorf("after restoring %s:\n%s\nwant:\n%s", source, got, want)
		}
		empty.Shutdown()
	}

	if out := full.run("! station restore --from early.tar --yes"); !strings.Contains(out, "--discard") {
		t.Errorf("the refusal does not name --discard:\n%s", out)
	}
	if got := full.run("station state set shop new 1; station state rm shop new\n" + contents); !strings.HasSuffix(got, want) {
		t.Errorf("after the refusal:\n%s\nwant:\n%s", got, want)
	}
	if out := full.run("station restore --from early.tar --yes --discard"); !strings.Contains(out, "cannot be reversed") {
		t.Errorf("the restore does not say that the data is gone:\n%s", out)
	}
	run(t, full.Station, "station state get shop note", "early")
	run(t, full.Station, "! station files get shop f9 -", "")
}
