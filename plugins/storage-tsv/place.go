package storagetsv

import (
	"errors"
	"io/fs"
	"time"

	"github.com/dbbasic/station/plugins/storage-tsv/vfs"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/hlc"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage/text"
)

// awaitFlusher waits until the files of a deleted object are gone, and nothing of it is on its way. No commit of it comes meanwhile.
func (in *importer) awaitFlusher() error {
	s := in.s
	for in.before != nil && in.before.snapshot().all > 0 {
		if failed := s.trouble[flusherPart].Load(); failed != nil {
			return *failed
		}
		signal(s.dirt.urgent)
		select {
		case <-time.After(roomPoll):
		case <-in.ctx.Done():
			return errs.Wrap(errs.Unavailable, "storage.Import", in.ctx.Err(), "The import was given up before its end.")
		}
	}
	return nil
}

// commit makes the import an object. From its row on there is no way back: where
// what follows fails the store ends, and the next start goes on with it.
func (in *importer) commit() error {
	s := in.s
	if err := s.enter(); err != nil {
		return err
	}
	defer s.leave()
	o := in.before
	if o == nil {
		o = &object{id: in.name}
	}
	o.files.Lock()
	defer o.files.Unlock()
	s.rowsMu.Lock()
	defer s.rowsMu.Unlock()
	s.uploads.preparing.Lock() // no upload makes a folder in the place of one that is renamed to it
	defer s.uploads.preparing.Unlock()
	if err := in.clear(); err != nil {
		return err
	}
	if err := s.raiseBoot(in.boot); err != nil {
		return err
	}
	if _, _, err := s.appendLines(objectsTable, text.Seal(appendRow(nil, &in.tip), 0)); err != nil {
		return err
	}
	in.made = true
	s.flusher.rows++
	err := vfs.SyncFile(s.fs, objectsFile)
	if err == nil {
		err = s.placeImport(in.name)
	}
	if err != nil {
		s.failStop(err)
		return errs.Wrap(errs.Unknown, "storage.Import", err, "%s; object %q may be there after the next start.", vfs.Says(err), in.name)
	}
	s.journalMu.Lock()
	defer s.journalMu.Unlock()
	o.mu.Lock()
	o.tip, o.held, o.own, o.flushed, o.log = in.tip, in.tip.Incarnation, max(in.own, o.own), in.tip, nil
	o.mu.Unlock()
	if in.before == nil {
		s.objects.add(o)
	}
	s.dirt.unchecked.add(o)
	s.dirt.wake(false)
	s.observe(max(in.tip.high, hlc.Time(s.high.Load())))
	return nil
}

// clear removes the folders of a deleted object, which are empty, and quarantines what else stands where those of the import
// belong: it is no object's. Uploads that lie there are forgotten, the whole ones and the others.
func (in *importer) clear() error {
	s := in.s
	for k := range allKinds {
		dir := k.dir(in.name)
		names, err := s.fs.ReadDir(dir)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err == nil && len(names) == 0 {
			if err := errors.Join(s.fs.Remove(dir), s.fs.SyncDir(k.folder())); err != nil {
				return err
			}
			continue
		}
		to, err := s.moveToQuarantine(dir, k.folder()+"-"+string(in.name))
		if err != nil {
			return err
		}
		s.log.Warn("a folder of no object is in the way of an import; it was quarantined", "folder", dir, "moved_to", to)
		s.damage.unsynced.Store(true)
	}
	s.uploads.drop(in.name)
	return s.syncDamaged()
}

// placeImport renames the folders of an import into place, those that are not
// there yet.
func (s *Store) placeImport(name id.Object) error {
	for k := range allKinds {
		if err := vfs.UnlessMissing(s.fs.Rename(k.importDir(name), k.dir(name))); err != nil {
			return err
		}
		if err := s.fs.SyncDir(k.folder()); err != nil {
			return err
		}
	}
	return vfs.UnlessMissing(s.fs.Remove(importMarker(name)))
}

// finishImports brings the imports to their end that a process before began, or
// removes what is left of them.
func (s *Store) finishImports() error {
	names, err := s.fs.ReadDir("incoming")
	if err != nil {
		return vfs.UnlessMissing(err)
	}
	for _, n := range names {
		name, err := id.ParseObject(n)
		if err != nil {
			continue
		}
		began := time.Now()
		marker, err := vfs.ReadAll(s.fs, importMarker(name))
		if err != nil {
			return err
		}
		before, _ := text.ParseNumber(marker) // 0 if the object did not exist
		if o := s.objects.get(name); o == nil || o.tip.Sequence <= before {
			err = s.dropImport(name)
			s.log.Warn("an import did not come to its end; what it left is removed", "object", name, "error", err)
		} else {
			err = s.placeImport(name)
			s.log.Info("an import was brought to its end", "object", name, "took", time.Since(began), "error", err)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
