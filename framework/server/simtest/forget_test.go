package simtest_test

import (
	"context"
	"errors"
	"flag"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/dbbasic/station/sdk/plugin"
	"github.com/dbbasic/station/sdk/storage/storagetest"
)

var endOnly = flag.Bool("end", false, "check only the final state of each history")

// backup is a snapshot of a station's data folder.
type backup struct {
	disk  *storagetest.Memory
	files map[string][]byte
}

// backup copies a station's data folder, even while the station is running. ok is false if the disk is lost.
func (s *station) backup() (b backup, ok bool) {
	if s.lost.Load() && !s.cloned {
		return b, false
	}
	b.files = map[string][]byte{}
	for _, pattern := range []string{"*", "*/*"} {
		names, _ := filepath.Glob(filepath.Join(s.folder, pattern))
		for _, name := range names {
			if content, err := os.ReadFile(name); err == nil {
				b.files[strings.TrimPrefix(name, s.folder)] = content
			}
		}
	}
	b.disk = s.disk.Copy()
	return b, true
}

// saveBackup backs up a running station for a later restore.
func (s *station) saveBackup() {
	if b, ok := s.backup(); ok {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.kept = append(s.kept, b)
	}
}

// restore replaces a station's data folder with a backup.
func (s *station) restore(b backup) {
	s.disk = b.disk.Copy()
	s.writeFiles(b)
	s.checker.rewind(s, s.peek())
}

// writeFiles writes the files of a backup into the station's folder.
func (s *station) writeFiles(b backup) {
	err := errors.Join(os.RemoveAll(s.conflictDir()), os.MkdirAll(s.conflictDir(), 0o700))
	for name, content := range b.files {
		err = errors.Join(err, os.WriteFile(s.folder+name, content, 0o600))
	}
	if err != nil {
		s.t.Error(err)
	}
}

// peek returns the replica on a station's disk, even while the station is down.
func (s *station) peek() content {
	ctx, disk := context.Background(), s.disk.Copy()
	from := disk.New()
	if err := from.Configure(ctx, plugin.Config{Station: s.name, DataDir: "data"}); err != nil {
		s.t.Fatal(err)
	}
	defer disk.Crash()
	return contentOf(from, object)
}

// forget stops stations and restarts them with data missing: one station's last commits ("forget"), everything that one
// station did since a backup ("old"), or the last commits of all stations ("power").
func (w *world) forget(s step, number time.Duration) {
	down := []*station{w.stations[s.a]}
	if s.what == "power" {
		down = nil
		for i := range w.stations {
			down = append(down, w.stations[(s.a+i)%len(w.stations)])
		}
	}
	for again := s.b%3 == 0; ; again = false { // sometimes twice in a row
		var back []*station
		for _, at := range down {
			if at.lost.CompareAndSwap(false, true) {
				back = append(back, at)
				at.crash()
			}
		}
		for _, at := range back {
			updates := w.random(8, "forgets %s", at.name)
			if s.what == "old" {
				w.mu.Lock()
				kept := at.kept
				w.mu.Unlock()
				if len(kept) > 0 {
					n := w.random(len(kept), "backup of %s", at.name)
					w.tracef("%s is restored from backup %d of %d", at.name, n, len(kept))
					at.restore(kept[n])
				}
				continue
			}
			w.tracef("%s forgets %d updates", at.name, updates)
			at.disk.Forget(updates)
			w.checker.rewind(at, at.peek())
		}
		w.checker.forgot(w, nil)
		long := s.long
		if again {
			long = time.Duration(w.random(int(6*time.Second), "again %s", down[0].name))
		}
		w.awaitFaultEnd(long, number)
		for i, at := range back {
			if i > 0 {
				w.awaitFaultEnd(time.Duration(w.random(int(12*time.Second), "after the first one %s", at.name)), number)
			}
			at.lost.Store(false)
			at.start()
		}
		if !again {
			return
		}
		w.awaitFaultEnd(time.Duration(w.random(int(6*time.Second), "until the next one %s", down[0].name)), number)
	}
}
