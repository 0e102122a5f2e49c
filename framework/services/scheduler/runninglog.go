package scheduler

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/dbbasic/station/framework/model/keyspace"
	"github.com/dbbasic/station/sdk/id"
)

// runningLog records the running jobs in a file, one per line, so that the station can tell which jobs might have caused
// a crash. The file is not fsynced, because written data survives a process crash and a job cannot cause a power failure.
type runningLog struct {
	name string // file name; empty disables the file

	mu    sync.Mutex
	file  *os.File // nil before the first job
	size  int      // file size in bytes
	lines []string
	found map[string]bool // lines left by the previous process
}

// open reads the lines that the previous process left in a file. An empty name disables the file.
func (n *runningLog) open(name string) error {
	left, err := os.ReadFile(name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	n.name, n.size, n.found = name, len(left), map[string]bool{}
	for line := range strings.Lines(string(left)) {
		n.found[line] = true
	}
	return nil
}

func lineOf(object id.Object, key string) string {
	return string(object) + "\t" + strings.TrimPrefix(key, keyspace.Reserved) + "\n"
}

// ranBefore reports whether a job was running when the previous process exited. It returns true only once per job.
func (n *runningLog) ranBefore(object id.Object, key string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	line := lineOf(object, key)
	found := n.found[line]
	delete(n.found, line)
	return found
}

// close closes the file. It must not be called while a job is running.
func (n *runningLog) close() error {
	if n.file == nil {
		return nil
	}
	return n.file.Close()
}

// add records that a job is running, until remove is called.
func (n *runningLog) add(object id.Object, key string) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lines = append(n.lines, lineOf(object, key))
	err := n.write()
	if err != nil { // the job does not start
		n.lines = n.lines[:len(n.lines)-1]
	}
	return err
}

func (n *runningLog) remove(object id.Object, key string) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	at := slices.Index(n.lines, lineOf(object, key))
	n.lines = slices.Delete(n.lines, at, at+1)
	return n.write()
}

// write overwrites the file, padding it to its previous size with empty lines.
func (n *runningLog) write() error {
	if n.name == "" {
		return nil
	}
	if n.file == nil {
		file, err := os.OpenFile(n.name, os.O_WRONLY|os.O_CREATE, 0o600)
		if err != nil {
			return err
		}
		n.file = file
	}
	text := strings.Join(n.lines, "")
	if missing := n.size - len(text); missing > 0 {
		text += strings.Repeat("\n", missing)
	}
	n.size = len(text)
	_, err := n.file.WriteAt([]byte(text), 0)
	return err
}
