package kernel

import (
	"context"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// stayOpen is how long somebody may have a page open that asks for more files of its folder.
const stayOpen = time.Hour

// oneUpload is more than the times of files differ that were put at once.
const oneUpload = time.Minute

// TakesFolder says why an object does not take a folder, as TakesFile does for a file.
func (d *Dispatcher) TakesFolder(ctx context.Context, f model.FolderChange) (life uint64, err error) {
	return d.takes(ctx, f.Object, func(ctx context.Context, tx *transaction) error {
		_, _, err := tx.folder(ctx, f)
		return err
	})
}

// folder gives the object's files, and those of a folder that may be put.
func (tx *transaction) folder(ctx context.Context, f model.FolderChange) (t *table[file], there []storage.File, err error) {
	if t, err = tx.o.fileTable(ctx); err != nil {
		return nil, nil, err
	}
	t.all.Ascend(f.Folder, func(name string, old file) bool {
		if !strings.HasPrefix(name, f.Folder) {
			return false
		}
		there = append(there, old.File)
		return true
	})
	if f.IfAbsent && len(there) > 0 {
		return nil, nil, errs.New(errs.Precondition, "", "There are files in %q already.", f.Folder)
	}
	return t, there, nil
}

// PutFolder makes uploads the files of a folder, in the life that TakesFolder gave, or drops them. It
// deletes what is outdated. Errors are those of kernel.Host's PutFolder.
func (d *Dispatcher) PutFolder(ctx context.Context, f model.FolderChange, life uint64, files []storage.FileChange) (deleted int, err error) {
	wrote, err := d.update(ctx, f.Object, f.RequestID, func(ctx context.Context, upd Tx) error {
		tx := upd.tx
		if err := tx.lives(life); err != nil {
			return err
		}
		t, there, err := tx.folder(ctx, f)
		if err != nil {
			return err
		}
		old := outdated(f.Folder, there, files)
		deleted = len(old)
		for _, name := range old {
			if err := tx.DeleteFile(ctx, name); err != nil {
				return err
			}
		}
		for i := range files {
			n := &files[i]
			if err := tx.roomFor(t, n.Name, n.Type, n.Size); err != nil {
				return err
			}
			tx.stage(t, n.Name, n.Type, storage.Upload{ID: n.Upload, Size: n.Size, Hash: n.Hash})
		}
		return upd.Audit("folder put", map[string]any{"name": f.Folder, "files": len(files), "deleted": deleted})
	})
	if !wrote {
		d.DropFiles(f.Object, files)
	}
	return deleted, err
}

// DropFiles removes the uploads of files that no object will have.
func (d *Dispatcher) DropFiles(object id.Object, files []storage.FileChange) {
	uploads := make([]string, len(files))
	for i := range files {
		uploads[i] = files[i].Upload
	}
	d.drop(object, uploads)
}

// outdated names the files of a folder that no page needs any more. Who has opened a page a moment ago still asks for the files of
// the build that was there then, however old it was. So a file goes once another upload has replaced its build for stayOpen.
// Hidden files are never part of a build and may hold secrets, so they are outdated at once.
func outdated(folder string, there []storage.File, files []storage.FileChange) (names []string) {
	put := make(map[string]bool, len(files))
	for i := range files {
		put[files[i].Name] = true
	}
	now, replaced := time.Now(), time.Time{} // when the build was put that was there stayOpen ago
	for i := range there {
		if at := there[i].Time; at.After(replaced) && at.Before(now.Add(-stayOpen)) {
			replaced = at
		}
	}
	for i := range there {
		f := &there[i]
		isHidden := storage.IsHiddenFile(strings.TrimPrefix(f.Name, folder))
		if !put[f.Name] && (isHidden || f.Time.Before(replaced.Add(-oneUpload))) {
			names = append(names, f.Name)
		}
	}
	return names
}
