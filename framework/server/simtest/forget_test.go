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

var endOnly = flag.Bool("end", false, "look at the end of each history only")

// backup is a station's folder as it was.
type backup struct {
	disk  *storagetest.Memory
	files map[string][]byte
}

// backup copies a station's folder, whether it runs or not; false if its disk is lost.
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

// keep makes a backup of a station while it runs.
func (s *station) keep() {
	if b, ok := s.backup(); ok {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.kept = append(s.kept, b)
	}
}

// back replaces a station's folder by another one.
func (s *station) back(b backup) {
	s.disk = b.disk.Copy()
	s.put(b)
	s.judge.rewind(s, s.peek())
}

// put has the station's folder hold the files of a backup.
func (s *station) put(b backup) {
	err := errors.Join(os.RemoveAll(s.conflictDir()), os.MkdirAll(s.conflictDir(), 0o700))
	for name, content := range b.files {
		err = errors.Join(err, os.WriteFile(s.folder+name, content, 0o600))
	}
	if err != nil {
		s.t.Error(err)
	}
}

// peek reads what a station's disk has, whether it runs or not.
func (s *station) peek() content {
	ctx, disk := context.Background(), s.disk.Copy()
	from := disk.New()
	if err := from.Configure(ctx, plugin.Config{Station: s.name, DataDir: "data"}); err != nil {
		s.t.Fatal(err)
	}
	defer disk.Crash()
	return contentOf(from)
}

// forget has stations go down and come back with a folder that lacks something: the last commits of one ("forget"), all
// that one did since a backup ("old"), or the last commits of all ("power").
func (w *world) forget(s step, number time.Duration) {
	down := []*station{w.stations[s.a]}
	if s.what == "power" {
		down = nil
		for i := range w.stations {
			down = append(down, w.stations[(s.a+i)%len(w.stations)])
		}
	}
	for again := s.b%3 == 0; ; again = false { // twice in a row
		var back []*station
		for _, at := range down {
			if at.lost.CompareAndSwap(false, true) {
				back = append(back, at)
				at.crash()
			}
		}
		for _, at := range back {
			updates := w.chance(8, "forgets %s", at.name)
			if s.what == "old" {
				w.mu.Lock()
				kept := at.kept
				w.mu.Unlock()
				if len(kept) > 0 {
					n := w.chance(len(kept), "backup of %s", at.name)
					w.say("%s gets the backup %d of %d", at.name, n, len(kept))
					at.back(kept[n])
				}
				continue
			}
			w.say("%s forgets %d updates", at.name, updates)
			at.disk.Forget(updates)
			w.judge.rewind(at, at.peek())
		}
		w.judge.forgot(w, nil)
		long := s.long
		if again {
			long = time.Duration(w.chance(int(6*time.Second), "again %s", down[0].name))
		}
		w.last(long, number)
		for i, at := range back {
			if i > 0 {
				w.last(time.Duration(w.chance(int(12*time.Second), "after the first one %s", at.name)), number)
			}
			at.lost.Store(false)
			at.start()
		}
		if !again {
			return
		}
		w.last(time.Duration(w.chance(int(6*time.Second), "until the next one %s", down[0].name)), number)
	}
}
