package backup

import (
	"context"
	"time"

	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

const (
	objectSlack  = 32 << 10      // for the folders and tables of an object that is not an instance
	restoreSlack = 2 * chunkSize // for the journal, and for a staged file that has been imported only in part
)

const roomAdvice = "To make room, add disk space, move older backups to another disk, or restore one object at a time."

// room returns an estimate of the disk space that the export occupies once it is imported. The tar headers of an instance are about as
// large as its tables. A higher estimate would refuse a backup of many instances on the very disk that held them.
func (e *staged) room() int64 {
	if e.Head == 0 {
		return e.Size + e.Padding
	}
	return e.Size + e.Padding + objectSlack
}

// checkRoom returns an error unless every object fits on the disk when its turn comes. A new object takes the place of its staged export
// as it is imported. A replaced object and its export free their space only for the objects that follow it.
func (r *restore) checkRoom(ctx context.Context) error {
	var used int64
	for s, e := range r.exports {
		if s.folder == modulesFolder {
			used += e.room()
		}
	}
	if r.DryRun { // nothing was staged
		used += r.stage.size
	}
	peak := used
	for i, item := range r.items {
		e, p := r.exports[section{objectsFolder, item.ID}], &r.plan.Objects[i]
		if r.needsIntent(p) {
			old, err := r.Store.Sizes(ctx, []id.Object{p.ID})
			if err != nil {
				return err
			}
			peak = max(peak, used+e.room())
			used -= old[0]
		}
		used += e.room() - e.Size
		peak = max(peak, used)
	}
	return r.needRoom(ctx, peak+min(restoreSlack, r.stage.size+1<<20))
}

// needRoom returns errs.Unavailable if the disk is known to have fewer than size bytes free.
func (m *Manager) needRoom(ctx context.Context, size int64) error {
	disk, err := m.Disk(ctx)
	if err != nil || disk == nil || disk.Total == 0 || int64(disk.Free) >= size {
		return err
	}
	return errs.New(errs.Unavailable, "no_room",
		"Nothing was changed, because the disk is too full. Free at least %d MiB more. %s", (size-int64(disk.Free))>>20+1, roomAdvice)
}

// awaitRoom waits briefly if the disk is almost full, so that storage, which deletes files in the background, keeps up with an import.
func (m *Manager) awaitRoom(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	for m.needRoom(ctx, 2*restoreSlack) != nil && timeutil.Sleep(ctx, 10*time.Millisecond) { // the import fails if there is no room
	}
}
