package scriptdir

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/fsnotify/fsnotify"
)

// Quiet is for how long a file must have been left alone before it counts:
// editors write in several steps, and what lies between two of them is no script.
const Quiet = 100 * time.Millisecond

// Files that change together, as those of a checkout do, are told together; see also inCheckout.
const (
	// together is for how long no file may have changed before several are told.
	together = 3 * Quiet
	// longest is how long they wait for that: some folders never rest.
	longest = 3 * time.Second
)

const (
	// rescanPause is the least time between two looks that nobody asked for. They find what the system
	// does not tell: changes behind links, and on network file systems.
	rescanPause = 2 * time.Second
	// rescanShare bounds what they cost: the pause is so many times as long as a look took.
	rescanShare = 100
	// gather is the least time between a change and the look at it, since most come in groups.
	gather = 5 * time.Millisecond
)

// Watch tells the paths of scripts with which something has happened and which have been left alone for Quiet since
// then: they were written, touched or removed. Those that changed within a short time of each other come together. What
// they are now is for Read to say. An empty file is not told, nor is what the station wrote itself. If the system tells
// of any change in the folder, all files are looked at: what counts is how they are. Watch ends with ctx.
func (f *Folder) Watch(ctx context.Context, notify func(paths []string)) {
	if notify, err := fsnotify.NewWatcher(); err != nil {
		f.fallBackToPolling(err)
	} else {
		defer notify.Close() //nolint:errcheck // nobody listens any more
		f.add = notify.Add
		go f.listen(notify)
	}
	f.watch(ctx, notify)
}

func (f *Folder) watch(ctx context.Context, notify func(paths []string)) {
	f.mu.Lock()
	f.watched = true
	f.mu.Unlock()
	var failed error
	var pause, took time.Duration
	for {
		select {
		case <-ctx.Done():
			return
		case <-f.wake:
			select {
			case <-ctx.Done():
				return
			case <-time.After(max(gather, 10*took)):
			}
		case <-time.After(pause):
		}
		began := time.Now()
		checkout := inCheckout(f.path)
		err := f.scan()
		if err != nil && failed == nil { // not each script was removed then: a folder that is gone comes back
			f.log.Error("the scripts folder cannot be read; what is in service stays, and changes count once it is back", "folder", f.path, "error", err)
		}
		failed = err
		next := time.Now().Add(Quiet)
		if !checkout {
			var paths []string
			if paths, next = f.changed(time.Now()); len(paths) > 0 {
				notify(paths)
			}
		}
		took = time.Since(began)
		pause = max(f.pause, rescanShare*took)
		if !next.IsZero() {
			pause = min(pause, time.Until(next))
		}
	}
}

// inCheckout reports whether git is changing the files of the repository in which a folder lies: it holds a lock until all
// are written. Some commands hold it while somebody writes a message, so it counts for a moment only.
func inCheckout(folder string) bool {
	dir, err := filepath.Abs(folder)
	for parent := ""; err == nil && dir != parent; dir, parent = filepath.Dir(dir), dir {
		git := filepath.Join(dir, ".git")
		if text, err := os.ReadFile(git); err == nil { // of a worktree or a submodule
			if git = strings.TrimSpace(strings.TrimPrefix(string(text), "gitdir: ")); !filepath.IsAbs(git) {
				git = filepath.Join(dir, git)
			}
		} else if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		lock, err := os.Stat(filepath.Join(git, "index.lock"))
		return err == nil && time.Since(lock.ModTime()).Abs() < longest
	}
	return false
}

// listen has all files looked at when the system tells of a change, or that it could not tell of all.
func (f *Folder) listen(notify *fsnotify.Watcher) {
	for {
		select {
		case e, open := <-notify.Events:
			if !open {
				return
			}
			if hidden(filepath.Base(e.Name)) {
				continue
			}
		case err, open := <-notify.Errors:
			if !open {
				return
			}
			f.log.Debug("the system did not tell of all changes in the scripts folder", "error", err)
		}
		f.scanSoon()
	}
}

func (f *Folder) scanSoon() {
	select {
	case f.wake <- struct{}{}:
	default:
	}
}

// fallBackToPolling logs that fsnotify failed. The periodic scan finds changes from now on.
func (f *Folder) fallBackToPolling(why error) {
	f.add = func(string) error { return nil }
	remedy := "mend what the error names and start the station again"
	if errors.Is(why, syscall.ENOSPC) || errors.Is(why, syscall.EMFILE) {
		remedy = "raise the sysctls fs.inotify.max_user_watches and fs.inotify.max_user_instances, or the limit of open files, and start the station again"
	}
	f.log.Error("the system does not tell of all changes in the scripts folder: a save may be live a few seconds later", "folder", f.path, "error", why, "what_to_do", remedy)
}

// Again has a script told once more after a while, also if nothing happened to it.
func (f *Folder) Again(name string, after time.Duration) {
	f.mu.Lock()
	f.file(name).again = time.Now().Add(after)
	f.mu.Unlock()
	f.scanSoon()
}

// scan goes through all files and notes how they are.
func (f *Folder) scan() error {
	another, err := f.reopen()
	if err != nil {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.missAll()
		return err
	}
	now := time.Now()
	there := map[string]bool{} // scripts, and folders whose scripts cannot be seen
	err = walk(f.opened(), ".", func(name string, d fs.DirEntry, err error) {
		if err == nil && d.IsDir() { // once more if it was there: another one may have taken its place
			if err := f.add(filepath.Join(f.path, filepath.FromSlash(name))); err != nil && !errors.Is(err, fs.ErrNotExist) {
				f.fallBackToPolling(err)
			}
			return
		}
		there[name] = true
		if err == nil { // else it stays as it was
			f.note(name, f.stampOf(name, d), now, another)
		}
	})
	if err != nil {
		return err
	}
	for _, name := range f.texts() {
		if at := stampOf(f.opened(), name); at.info != nil {
			there[name] = true
			f.note(name, at, now, another)
		}
	}
	f.missing(there, now, another)
	return nil
}

// missing notes which scripts are not there any more.
func (f *Folder) missing(there map[string]bool, now time.Time, another bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	bare := true
	for name, s := range f.files {
		if s.now.info != nil && !atOrBelow(name, there) {
			s.now, s.since, s.old = stamp{}, now, another
		}
		bare = bare && (s.now.info == nil || !isScript(name))
	}
	if bare {
		f.missAll()
	}
}

// missAll says that nobody has removed the scripts that are missing. The caller has the lock.
func (f *Folder) missAll() {
	for _, s := range f.files {
		s.old = s.old || s.now.info == nil
	}
}

// stampOf gives the stamp of a file that was found in a folder; whoever reads it learns why it has none.
func (f *Folder) stampOf(name string, d fs.DirEntry) (at stamp) {
	if !d.Type().IsRegular() { // a link counts as what it leads to
		at, _ = f.stat(name)
	} else if info, err := d.Info(); err == nil {
		at = stamp{info}
	}
	return at
}

func (f *Folder) note(name string, at stamp, now time.Time, another bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if s := f.file(name); !at.equal(s.now) {
		s.now, s.since, s.old = at, now, another
	}
}

// atOrBelow reports whether a path or a folder above it is one of some.
func atOrBelow(name string, some map[string]bool) bool {
	for ; name != "."; name = path.Dir(name) {
		if some[name] {
			return true
		}
	}
	return false
}

// changed gives the scripts that are to be told now, and says when the next one is; zero where there is none.
func (f *Folder) changed(now time.Time) (paths []string, next time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	var since []time.Time // of what has changed
	for _, s := range f.files {
		if s.changed() {
			since = append(since, s.since)
		}
	}
	var rest time.Time // until then several wait for each other
	if len(since) > 1 {
		slices.SortFunc(since, time.Time.Compare)
		rest = since[len(since)-1].Add(together)
		if limit := since[0].Add(longest); limit.Before(rest) {
			rest = limit
		}
	}
	for name, s := range f.files {
		at := s.again
		if s.changed() {
			if at = s.since.Add(Quiet); at.Before(rest) {
				at = rest
			}
		}
		switch {
		case at.IsZero():
		case at.After(now):
			if next.IsZero() || at.Before(next) {
				next = at
			}
		default:
			if s.told, s.again = s.now, (time.Time{}); s.owners != nil {
				paths = append(paths, s.owners...)
				continue
			}
			if paths = append(paths, name); s.now.info == nil && !s.old {
				f.drop(name)
			}
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths), next
}
