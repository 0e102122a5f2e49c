package scriptdir

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/dbbasic/station/framework/code/sources/scriptpath"
	"github.com/dbbasic/station/framework/luahost/compile"
	"github.com/dbbasic/station/sdk/storage"
)

// ErrChanging means that a file is empty or has changed since it was last reported. The file is being written, and
// Watch reports the file again once the writes have stopped.
var ErrChanging = errors.New("the file is being written")

// ErrNotReplaced means that a file was left unchanged because it does not have the expected content.
var ErrNotReplaced = errors.New("the file has unexpected content")

// stamp holds the metadata used to detect changes to a file without reading the file. A stamp is zero for a missing file.
type stamp struct{ info fs.FileInfo }

func (s stamp) equal(t stamp) bool {
	if s.info == nil || t.info == nil {
		return s.info == nil && t.info == nil
	}
	return s.info.Size() == t.info.Size() && s.info.ModTime().Equal(t.info.ModTime()) &&
		s.info.Mode() == t.info.Mode() && os.SameFile(s.info, t.info)
}

// Folder watches, reads and replaces the scripts in a scripts folder. Neither paths nor symbolic links can escape the
// folder. It is safe for concurrent use.
type Folder struct {
	path  string
	log   *slog.Logger
	wake  chan struct{}             // makes Watch scan all files
	pause time.Duration             // minimum interval between periodic scans
	add   func(folder string) error // subscribes to file system events for a folder

	mu    sync.Mutex
	root  *os.Root
	files map[string]*file // scripts and embedded files; a removed script stays until it is reported
}

// file is the watch state of a script or embedded file.
type file struct {
	now      stamp     // stamp at the last scan
	since    time.Time // when that stamp was first seen
	reported stamp     // stamp when last reported; Read accepts only this stamp
	again    time.Time // when to report the file again if it does not change; zero means no repeat

	texts  []string // for a script, the files that it embeds from its own folder
	owners []string // for an embedded file, the scripts to report when the file changes
}

// changed reports whether the file has an unreported change. An empty file is still being written and does not count.
func (s *file) changed() bool {
	return !s.now.equal(s.reported) && (s.now.info == nil || s.now.info.Size() > 0)
}

// OpenFolder opens a scripts folder. The caller must close it.
func OpenFolder(folder string, log *slog.Logger) (*Folder, error) {
	root, err := openRoot(folder)
	if err != nil {
		return nil, err
	}
	return &Folder{
		path: folder, log: log, wake: make(chan struct{}, 1), pause: rescanPause, add: func(string) error { return nil },
		root: root, files: map[string]*file{},
	}, nil
}

// Path returns a script's path for use in messages, as seen from the station's working directory.
func (f *Folder) Path(name string) string { return filepath.Join(f.path, name) }

// Close closes the folder. No method may be called afterward.
func (f *Folder) Close() error { return f.opened().Close() }

func (f *Folder) opened() *os.Root {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.root
}

// reopen reopens the folder if the directory at its path was replaced. Operations in
// progress finish in the old directory, which is closed once it is no longer referenced.
func (f *Folder) reopen() error {
	at, err := os.Stat(f.path)
	if err != nil {
		return err
	}
	if was, err := f.opened().Stat("."); err == nil && os.SameFile(was, at) {
		return nil
	}
	root, err := os.OpenRoot(f.path)
	if err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.root = root
	return nil
}

// file returns the watch state of a file, creating it if necessary. The caller holds f.mu.
func (f *Folder) file(name string) *file {
	s := f.files[name]
	if s == nil {
		s = &file{}
		f.files[name] = s
	}
	return s
}

// stat returns a file's stamp, or zero if the file is missing. It follows symbolic links.
func (f *Folder) stat(name string) (stamp, error) {
	info, err := f.opened().Stat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return stamp{}, nil
	}
	return stamp{info}, err
}

// Has reports whether a file exists. It also returns true if the check fails.
func (f *Folder) Has(name string) bool {
	s, err := f.stat(name)
	return err != nil || s.info != nil
}

// Exists reports whether a file existed when it was last reported.
func (f *Folder) Exists(name string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	s := f.files[name]
	return s != nil && s.reported.info != nil
}

// All returns the paths of all scripts, which the caller may read immediately. If a script was just written, All first
// waits for at most the Quiet interval.
func (f *Folder) All() ([]string, error) {
	err := f.scan()
	if wait := f.timeUntilQuiet(); err == nil && wait > 0 {
		time.Sleep(wait)
		err = f.scan()
	}
	if err != nil {
		return nil, fmt.Errorf("scripts folder %s: %w", f.path, err)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	var all []string
	for name, s := range f.files {
		s.reported = s.now
		if s.owners == nil {
			all = append(all, name)
		}
	}
	slices.Sort(all)
	return all, nil
}

// timeUntilQuiet returns the time until all scripts have been unchanged for the Quiet interval. It ignores modification times in the
// future.
func (f *Folder) timeUntilQuiet() (wait time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, s := range f.files {
		if s.now.info != nil && time.Since(s.now.info.ModTime()) >= 0 {
			wait = max(wait, Quiet-time.Since(s.now.info.ModTime()))
		}
	}
	return wait
}

// Read returns a script with its embedded files, as they were when last reported. It returns fs.ErrNotExist if the
// script is missing and ErrChanging if a file is being written. Any other error means that the file cannot be a script.
func (f *Folder) Read(name string) (Script, error) {
	if scriptpath.IsShared(name) {
		f.await(name, nil, []string{name}, false)
	}
	root := f.opened()
	s, at, err := read(root, name)
	if errors.Is(err, fs.ErrNotExist) && f.Exists(name) { // editors briefly remove a file while they save it
		err = fmt.Errorf("%s: %w", name, ErrChanging)
	}
	if err != nil {
		return Script{}, err
	}
	own, shared := compile.Embeds(name, s.Text)
	s.Shared = shared
	if len(own)+len(shared) > 0 {
		f.await(name, own, shared, false)
	}
	texts, parts := readOwn(root, name, own)
	all := append([]part{{name, at}}, parts...)
	for _, p := range all {
		if !stampOf(root, p.path).equal(p.at) {
			return Script{}, fmt.Errorf("%s: %w", p.path, ErrChanging)
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.files[name] == nil || len(s.Text) == 0 || !f.isUnchanged(all) {
		return Script{}, fmt.Errorf("%s: %w", name, ErrChanging)
	}
	f.embed(name, parts)
	s.Text = compile.Join(s.Text, texts)
	s.Hash = storage.Hash(s.Text)
	return s, nil
}
