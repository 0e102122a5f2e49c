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

	"github.com/dbbasic/station/framework/code/sources/scriptpath"
	"github.com/dbbasic/station/framework/internal/timeutil"
)

// Quiet is how long a file must be unchanged before it is reported. Editors save in several steps, and the intermediate
// states are not valid scripts.
const Quiet = 100 * time.Millisecond

// Files that change together, as in a checkout, are reported together. See also inCheckout.
const (
	// together is how long all files must be unchanged before a group is reported.
	together = 3 * Quiet
	// longest caps the wait for a group, because some folders change constantly.
	longest = 3 * time.Second
)

const (
	// rescanPause is the minimum interval between periodic scans. These scans find changes that produce no events, such
	// as changes behind symbolic links or on network file systems.
	rescanPause = 2 * time.Second
	// rescanShare limits the cost of periodic scans: the interval is at least this many times the duration of a scan.
	rescanShare = 100
	// gather is the minimum delay between an event and the scan, because most events come in bursts.
	gather = 5 * time.Millisecond
)

// Watch calls notify with the paths of scripts that were written, touched or removed, once they have been unchanged for
// the Quiet period. Changes that occur close together are reported together. Use Read to get the content. Empty files and
// the station's own writes are not reported. Every file system event triggers a full scan, so the result depends only on
// the state of the files, not on the events. Watch returns when ctx is done.
func (f *Folder) Watch(ctx context.Context, notify func(paths []string)) {
	if notify, err := fsnotify.NewWatcher(); err != nil {
		f.fallBackToPolling(err)
	} else {
		defer notify.Close() //nolint:errcheck // watching has ended
		f.add = notify.Add
		go f.listen(notify)
	}
	f.watch(ctx, notify)
}

func (f *Folder) watch(ctx context.Context, notify func(paths []string)) {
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
		if err != nil && failed == nil { // do not treat the scripts as removed: the folder may come back
			f.log.Error("cannot read the scripts folder; objects stay in service, and changes will be applied once it is readable",
				"folder", f.path, "error", err)
		}
		failed = err
		next := time.Now().Add(Quiet)
		if !checkout {
			var paths []string
			paths, next = f.changed(time.Now())
			if len(paths) > 0 {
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

// inCheckout reports whether Git is updating the working tree that contains folder. Git holds index.lock until all
// files are written. Some commands also hold the lock while the user edits a commit message, so only a recent lock counts.
func inCheckout(folder string) bool {
	dir, err := filepath.Abs(folder)
	for parent := ""; err == nil && dir != parent; dir, parent = filepath.Dir(dir), dir {
		git := filepath.Join(dir, ".git")
		if text, err := os.ReadFile(git); err == nil { // .git is a file in a worktree or submodule
			git = strings.TrimSpace(strings.TrimPrefix(string(text), "gitdir: "))
			if !filepath.IsAbs(git) {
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

// listen triggers a scan on each file system event, and when events may have been lost.
func (f *Folder) listen(notify *fsnotify.Watcher) {
	for {
		select {
		case e, open := <-notify.Events:
			if !open {
				return
			}
			if scriptpath.IsHidden(filepath.Base(e.Name)) {
				continue
			}
		case err, open := <-notify.Errors:
			if !open {
				return
			}
			f.log.Debug("file system events for the scripts folder were lost", "error", err)
		}
		f.scanSoon()
	}
}

func (f *Folder) scanSoon() {
	timeutil.Wake(f.wake)
}

// fallBackToPolling logs that fsnotify failed. From then on, changes are detected by periodic scans.
func (f *Folder) fallBackToPolling(why error) {
	f.add = func(string) error { return nil }
	remedy := "fix the error and restart the station"
	if errors.Is(why, syscall.ENOSPC) || errors.Is(why, syscall.EMFILE) {
		remedy = "raise the sysctls fs.inotify.max_user_watches and fs.inotify.max_user_instances, or the open file limit, " +
			"and restart the station"
	}
	f.log.Error("cannot watch the scripts folder; polling instead, so a save may take a few seconds to go live",
		"folder", f.path, "error", why, "what_to_do", remedy)
}

// Again makes Watch report a script after a delay, even if the script has not changed. If a report is already due sooner, Again does not
// postpone it.
func (f *Folder) Again(name string, after time.Duration) {
	f.mu.Lock()
	s, at := f.file(name), time.Now().Add(after)
	if s.again.IsZero() || at.Before(s.again) {
		s.again = at
	}
	f.mu.Unlock()
	f.scanSoon()
}

// scan updates the stamps of all files.
func (f *Folder) scan() error {
	if err := f.reopen(); err != nil {
		return err
	}
	now := time.Now()
	there := map[string]bool{} // scripts, and folders that cannot be read
	err := walk(f.opened(), ".", func(name string, d fs.DirEntry, err error) {
		if err == nil && d.IsDir() { // watch known folders again, because they may have been replaced
			if err := f.add(filepath.Join(f.path, filepath.FromSlash(name))); err != nil && !errors.Is(err, fs.ErrNotExist) {
				f.fallBackToPolling(err)
			}
			return
		}
		there[name] = true
		if err == nil { // otherwise keep the previous stamp
			f.note(name, f.stampOf(name, d), now)
		}
	})
	if err != nil {
		return err
	}
	for _, name := range f.texts() {
		if at := stampOf(f.opened(), name); at.info != nil {
			there[name] = true
			f.note(name, at, now)
		}
	}
	f.missing(there, now)
	return nil
}

// missing marks files as missing if the scan did not find them.
func (f *Folder) missing(there map[string]bool, now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for name, s := range f.files {
		if s.now.info != nil && !atOrBelow(name, there) {
			s.now, s.since = stamp{}, now
		}
	}
}

// stampOf returns a directory entry's stamp, or the zero stamp on error. The error is reported later, when the file is read.
func (f *Folder) stampOf(name string, d fs.DirEntry) (at stamp) {
	if !d.Type().IsRegular() { // follow symbolic links
		at, _ = f.stat(name)
	} else if info, err := d.Info(); err == nil {
		at = stamp{info}
	}
	return at
}

func (f *Folder) note(name string, at stamp, now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if s := f.file(name); !at.equal(s.now) {
		s.now, s.since = at, now
	}
}

// atOrBelow reports whether name or one of its parent folders is in the given set.
func atOrBelow(name string, some map[string]bool) bool {
	for ; name != "."; name = path.Dir(name) {
		if some[name] {
			return true
		}
	}
	return false
}

// changed returns the scripts to report now and the time when the next report is due. The time is zero if no report is pending.
func (f *Folder) changed(now time.Time) (paths []string, next time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	var since []time.Time // times of the unreported changes
	for _, s := range f.files {
		if s.changed() {
			since = append(since, s.since)
		}
	}
	var rest time.Time // a group of changes is held until this time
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
			at = s.since.Add(Quiet)
			if at.Before(rest) {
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
			s.reported, s.again = s.now, (time.Time{})
			if s.owners != nil {
				paths = append(paths, s.owners...)
				continue
			}
			paths = append(paths, name)
			if s.now.info == nil {
				f.drop(name)
			}
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths), next
}
