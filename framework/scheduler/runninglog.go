package scheduler

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/dbbasic/station/framework/model/jobs"
	"github.com/dbbasic/station/sdk/id"
)

// runningLog name the jobs that run, in a file with a line for each. So a station that was killed knows which of them may have done
// it. Nobody waits for the disk: a process that ends takes nothing along that it has written, and no job causes a power cut.
type runningLog struct {
	name string // of the file; empty if nothing is noted

	mu    sync.Mutex
	file  *os.File // nil before the first job
	size  int      // of the file
	lines []string
	found map[string]bool // lines of an earlier process
}

// open reads what an earlier process has left in a file; an empty name is for none.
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
	return string(object) + "\t" + strings.TrimPrefix(key, jobs.Reserved) + "\n"
}

// ranBefore reports, once, whether a job ran when an earlier process ended.
func (n *runningLog) ranBefore(object id.Object, key string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	line := lineOf(object, key)
	found := n.found[line]
	delete(n.found, line)
	return found
}

// close closes the file, once no job runs.
func (n *runningLog) close() error {
	if n.file == nil {
		return nil
	}
	return n.file.Close()
}

// add notes that a job runs, until end.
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

// write replaces what the file has. Empty lines fill the rest of it.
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
