package backup

import (
	"context"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

const (
	blockSlack   = 4 << 10  // a file occupies whole disk blocks
	objectSlack  = 32 << 10 // for an object's folders and tables
	restoreSlack = 1 << 20  // for the journal
)

// room returns an estimate of the disk space that the export occupies once it is imported.
func (e *staged) room() int64 { return e.Size + int64(e.Files)*blockSlack + objectSlack }

// checkRoom returns an error unless every object fits on the disk when its turn comes. Storage removes a deleted object in the
// background, so its space counts only for the objects that follow it.
func (r *restore) checkRoom(ctx context.Context) error {
	var used int64
	for s, e := range r.exports {
		if s.folder == modulesFolder {
			used += e.room()
		}
		if r.DryRun { // nothing was staged
			used += e.Size
		}
	}
	peak := used
	for i, item := range r.items {
		old, err := r.Store.Sizes(ctx, []id.Object{r.plan[i].ID})
		if err != nil {
			return err
		}
		e := r.exports[section{objectsFolder, item.ID}]
		peak = max(peak, used+e.room())
		used += e.room() - old[0]
	}
	return r.needRoom(ctx, peak+restoreSlack)
}

// needRoom returns errs.Unavailable if the disk is known to have fewer than size bytes free.
func (m *Manager) needRoom(ctx context.Context, size int64) error {
	disk, err := m.Disk(ctx)
	if err != nil || disk == nil || disk.Total == 0 || int64(disk.Free) >= size {
		return err
	}
	return errs.New(errs.Unavailable, "no_room",
		"Nothing was restored, because the disk is too full. Free at least %d MiB more.", (size-int64(disk.Free))>>20+1)
}
