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

// awaitFlusher waits until the flusher has processed the deleted object's pending commits and removed that object's files.
// The import blocks new commits to the object.
func (in *importer) awaitFlusher() error {
	s := in.s
	for in.before != nil && in.before.snapshot().all > 0 {
		if failed := s.problems[flusherPart].Load(); failed != nil {
			return *failed
		}
		signal(s.queues.urgent)
		select {
		case <-time.After(roomPoll):
		case <-in.ctx.Done():
			return errs.Wrap(errs.Unavailable, "storage.Import", in.ctx.Err(), "The import was canceled before it finished.")
		}
	}
	return nil
}

// commit turns the imported files into an object. Writing the row is the commit point: if a later step fails, the store
// stops and the next startup finishes the import.
func (in *importer) commit() error {
	s := in.s
	if err := s.enter(); err != nil {
		return err
	}
	defer s.leave()
	o := in.before
	if o == nil {
		o = &object{id: in.name}
	} else {
		s.flusher.mu.Lock() // for wipe
		defer s.flusher.mu.Unlock()
	}
	o.files.Lock()
	defer o.files.Unlock()
	s.rowsMu.Lock()
	defer s.rowsMu.Unlock()
	s.uploads.preparing.Lock() // stops an upload from creating a folder at a rename target
	defer s.uploads.preparing.Unlock()
	s.indexes.forget(o)
	if o.snapshot().exists() { // in a cluster, an instance is replaced without being deleted first
		if err := s.wipe(o, nil, nil); err != nil {
			return err
		}
	}
	if err := in.clear(); err != nil {
		return err
	}
	if err := s.raiseBoot(in.boot); err != nil {
		return err
	}
	r := objectRow{in.tip, tableSizes{
		base: in.tables[stateKind].Size, versionSlot: in.size(versionKind), indexSlot: in.size(fileKind),
	}}
	if _, _, err := s.appendLines(objectsTable, text.Seal(appendRow(nil, &r), 0)); err != nil {
		return err
	}
	in.made = true
	o.row, o.sizes = r, r.sizes
	s.flusher.rows++
	err := vfs.SyncFile(s.fs, objectsFile)
	if err == nil {
		err = s.placeImport(in.name)
	}
	if err != nil {
		s.failStop(err)
		return errs.Wrap(errs.Unknown, "storage.Import", err,
			"%s. Restart the station, then check whether object %q was imported.", vfs.Describe(err), in.name)
	}
	s.journalMu.Lock()
	defer s.journalMu.Unlock()
	s.objects.mu.Lock()
	o.mu.Lock()
	s.objects.setTip(o, in.tip)
	o.held, o.own, o.flushed, o.log = in.tip.edition(), max(in.own, o.own), in.tip, nil
	o.mu.Unlock()
	s.objects.mu.Unlock()
	s.queues.unchecked.add(o)
	s.queues.wake(false)
	s.observe(max(in.tip.high, hlc.Time(s.high.Load())))
	return nil
}

// clear frees up the import's target folder names. It removes a deleted object's empty folders and quarantines anything
// else found there, since such data belongs to no object. The store stops tracking uploads in those folders, whether or
// not the uploads are complete.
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
		s.log.Warn("quarantined an orphaned folder that blocked an import", "folder", dir, "moved_to", to)
		s.damage.unsynced.Store(true)
	}
	s.uploads.drop(in.name)
	return s.syncDamaged()
}

// placeImport renames an import's folders into place, skipping those that were not needed or are already renamed.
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

// finishImports completes or rolls back the imports that a previous process left unfinished.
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
		before, removals, _ := parseWithRemovals(marker) // 0 if the object did not exist
		if o := s.objects.get(name); o == nil || o.tip.removals < removals || o.tip.Sequence <= before {
			err = s.dropImport(name)
			s.log.Warn("rolled back an interrupted import", "object", name, "error", err)
		} else {
			err = s.placeImport(name)
			s.log.Info("completed an interrupted import", "object", name, "took", time.Since(began), "error", err)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
