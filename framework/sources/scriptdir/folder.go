package scriptdir

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/dbbasic/station/framework/luahost/compile"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// ErrChanging says that a file is not what it was when it was last told, or
// that it is empty: somebody is writing it, and it is told again once it rests.
var ErrChanging = errors.New("the file is being written")

// ErrNotReplaced says that a file was left alone, since it holds another text than the one that was to be replaced.
var ErrNotReplaced = errors.New("the file holds another text")

// stamp is what tells a file from an earlier state of it without reading it; zero where there is no file.
type stamp struct{ info fs.FileInfo }

func (s stamp) equal(t stamp) bool {
	if s.info == nil || t.info == nil {
		return s.info == nil && t.info == nil
	}
	return s.info.Size() == t.info.Size() && s.info.ModTime().Equal(t.info.ModTime()) &&
		s.info.Mode() == t.info.Mode() && os.SameFile(s.info, t.info)
}

// Folder is a scripts folder whose scripts are watched, read and replaced one by one. No
// path, and no link, leads out of it. Its methods are safe for concurrent use.
type Folder struct {
	path  string
	log   *slog.Logger
	wake  chan struct{}             // has Watch look at all files
	pause time.Duration             // the least between two looks of Watch that nobody asked for
	add   func(folder string) error // has the system tell of changes in it

	mu      sync.Mutex
	root    *os.Root
	watched bool             // see Watch
	files   map[string]*file // scripts, removed ones until they are told; and texts that are embedded
}

// file is what is known of a script's file.
type file struct {
	now   stamp     // as the last look found it
	since time.Time // when it was first found like that
	told  stamp     // as it was when it was told, which is how it may be read
	again time.Time // when to tell it once more, if it does not change; zero for never
	old   bool      // see Untouched

	texts  []string // of a script: files that it embeds from its own folder
	owners []string // of such a file: the scripts, which are told in its place
}

// changed reports whether there is something to be told. An empty file is being written.
func (s *file) changed() bool {
	return !s.now.equal(s.told) && (s.now.info == nil || s.now.info.Size() > 0)
}

// OpenFolder opens a scripts folder. Close it.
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

// Path gives the path of a script for people, who are where the station was started.
func (f *Folder) Path(name string) string { return filepath.Join(f.path, name) }

// Close gives the folder back. No method may be called after it.
func (f *Folder) Close() error { return f.opened().Close() }

func (f *Folder) opened() *os.Root {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.root
}

// reopen follows the folder's path if another folder stands there by now, and says so. What is being done in the old
// one ends there; it is closed when nothing holds it.
func (f *Folder) reopen() (another bool, err error) {
	at, err := os.Stat(f.path)
	if err != nil {
		return false, err
	}
	if was, err := f.opened().Stat("."); err == nil && os.SameFile(was, at) {
		return false, nil
	}
	root, err := os.OpenRoot(f.path)
	if err != nil {
		return false, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.root = root
	return true, nil
}

// file gives what is known of a file, which may be nothing yet. The caller has the lock.
func (f *Folder) file(name string) *file {
	s := f.files[name]
	if s == nil {
		s = &file{}
		f.files[name] = s
	}
	return s
}

// stat gives a file's stamp; zero where there is none. A link counts as what it leads to.
func (f *Folder) stat(name string) (stamp, error) {
	info, err := f.opened().Stat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return stamp{}, nil
	}
	return stamp{info}, err
}

// Has reports whether there is a file of that path.
func (f *Folder) Has(name string) bool {
	s, err := f.stat(name)
	return err != nil || s.info != nil
}

// All gives the paths of all scripts, to be read at once. If one was written right before, it waits for Quiet.
func (f *Folder) All() ([]string, error) {
	f.sweep()
	err := f.scan()
	if wait := f.settleDelay(); err == nil && wait > 0 {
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
		if s.told, s.old = s.now, true; s.owners == nil {
			all = append(all, name)
		}
	}
	slices.Sort(all)
	return all, nil
}

// Leave has Untouched report a script until somebody writes it.
func (f *Folder) Leave(name string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.file(name).old = true
}

// Untouched reports whether a script and its texts are, or are missing, without anybody having written or removed them: they
// were like that at All or Leave, another folder has come into the place of the one before, or all scripts are missing, as
// where a disk is not mounted.
func (f *Folder) Untouched(name string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	s := f.files[name]
	return s != nil && s.old && !slices.ContainsFunc(s.texts, func(t string) bool { return !f.files[t].old })
}

// Forget drops what is known of a script that is missing and that nobody will write again.
func (f *Folder) Forget(name string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if s := f.files[name]; s != nil && s.now.info == nil {
		f.drop(name)
	}
}

// settleDelay is for how long a script has yet to be left alone. A write in the future says nothing.
func (f *Folder) settleDelay() (wait time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, s := range f.files {
		if s.now.info != nil && time.Since(s.now.info.ModTime()) >= 0 {
			wait = max(wait, Quiet-time.Since(s.now.info.ModTime()))
		}
	}
	return wait
}

// Twin is one of several scripts that would be the same object.
type Twin struct {
	Path    string
	Changed time.Time
}

// Twins gives all scripts that would be an object.
func (f *Folder) Twins(object id.Object) (all []Twin) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for name, s := range f.files {
		if named, _, err := Name(name); err == nil && named == object && s.now.info != nil && s.owners == nil {
			all = append(all, Twin{name, s.now.info.ModTime().UTC().Truncate(time.Microsecond)})
		}
	}
	slices.SortFunc(all, func(a, b Twin) int { return strings.Compare(a.Path, b.Path) })
	return all
}

// Read gives the script of a path with its texts, whole and as they were when they were told. Errors: fs.ErrNotExist where
// there is none; ErrChanging; any other is why the file is no script.
func (f *Folder) Read(name string) (Script, error) {
	if isText(name) {
		f.await(name, nil, []string{name}, false)
	}
	root := f.opened()
	s, at, err := read(root, name)
	if err != nil {
		return Script{}, err
	}
	own, shared := compile.Embeds(name, s.Text)
	if s.Shared = shared; len(own)+len(shared) > 0 {
		f.await(name, own, shared, false)
	}
	texts, parts := readOwn(root, name, own, nil)
	all := append([]part{{name, at}}, parts...)
	for _, p := range all {
		if !stampOf(root, p.path).equal(p.at) {
			return Script{}, fmt.Errorf("%s: %w", p.path, ErrChanging)
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.files[name] == nil || len(s.Text) == 0 || !f.isSettled(all) {
		return Script{}, fmt.Errorf("%s: %w", name, ErrChanging)
	}
	f.embed(name, parts)
	s.Text = compile.Join(s.Text, texts)
	s.Hash = storage.Hash(s.Text)
	return s, nil
}
