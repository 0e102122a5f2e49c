package logship

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/dbbasic/station/framework/internal/timeutil"
)

// Files selects the small files in a data folder that a recovery needs although they are not in storage, such as certificates.
type Files struct {
	Data  string   // the data folder
	Paths []string // files and folders in Data, which need not exist
}

// walk calls visit with each file, and returns the first error. Files may vanish at any time.
func (f Files) walk(visit func(name string, d fs.DirEntry) error) (first error) {
	for _, root := range f.Paths {
		_ = fs.WalkDir(os.DirFS(f.Data), root, func(name string, d fs.DirEntry, err error) error {
			if err == nil && d.Type().IsRegular() && filepath.Ext(name) != ".lock" {
				err = visit(name, d)
			}
			if !errors.Is(err, fs.ErrNotExist) {
				first = cmp.Or(first, err)
			}
			return nil
		})
	}
	return first
}

// Read returns the files by their path in the data folder. After an error, it returns those that it could read.
func (f Files) Read() (map[string][]byte, error) {
	all := map[string][]byte{}
	return all, f.walk(func(name string, _ fs.DirEntry) error {
		content, err := os.ReadFile(filepath.Join(f.Data, name))
		if err == nil {
			all[name] = content
		}
		return err
	})
}

type fileVersion struct{ size, modified int64 }

// versions omits the files that it cannot examine. The next backup reports those.
func (f Files) versions() map[string]fileVersion {
	all := map[string]fileVersion{}
	_ = f.walk(func(name string, d fs.DirEntry) error {
		info, err := d.Info()
		if err == nil {
			all[name] = fileVersion{info.Size(), info.ModTime().UnixNano()}
		}
		return err
	})
	return all
}

// watchFiles returns a loop that logs the changes to the files from now on. The loop polls, and takes at most 1% of the time.
func (r *Recorder) watchFiles() func(context.Context) {
	before := r.Files.versions()
	return func(ctx context.Context) {
		for running, took := true, time.Duration(0); running; {
			running = timeutil.Sleep(ctx, min(max(time.Second, 100*took), time.Minute))
			began := time.Now()
			now := r.Files.versions()
			took = time.Since(began)
			for name, v := range now {
				if before[name] != v {
					r.addFile(name)
				}
				delete(before, name)
			}
			for name := range before {
				r.addFile(name)
			}
			before = now
		}
	}
}

func (r *Recorder) addFile(name string) {
	content, err := os.ReadFile(filepath.Join(r.Files.Data, name))
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case err == nil:
		r.add(Record{Kind: File, Name: name}, content, nil)
	case errors.Is(err, fs.ErrNotExist):
		r.add(Record{Kind: NoFile, Name: name}, nil, nil)
	default:
		r.end(err)
	}
}
