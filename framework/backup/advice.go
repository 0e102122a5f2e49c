package backup

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/framework/observe/health"
	"github.com/dbbasic/station/framework/services/losses"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

// Health names a backup for each object that has lost state. Finding one can take long, so the search runs in the background.

// search is the result of a call to Options.Locate.
type search struct {
	objects []instance.Selector
	backups map[instance.Selector]string
	err     error
	expires time.Time
}

// lastSearch returns the result of the last search, and starts another one if that result is outdated.
func (m *Manager) lastSearch(lost []storage.Loss) *search {
	var objects []instance.Selector
	for _, l := range lost {
		if losses.BlocksWrites(l) {
			objects = append(objects, instance.Selector(l.Object))
		}
	}
	last := m.searched.Load()
	if len(objects) > 0 && (time.Now().After(last.expires) || !slices.Equal(last.objects, objects)) {
		select {
		case m.toSearch <- objects:
		default: // a search is running
		}
	}
	return last
}

func (m *Manager) searchLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case objects := <-m.toSearch:
			began := time.Now()
			backups, err := m.Locate(ctx, objects)
			pause := max(time.Minute, 100*time.Since(began)) // a search in a restic repository downloads whole backups
			m.searched.Store(&search{objects, backups, err, time.Now().Add(pause)})
		}
	}
}

// advice returns the first part of a sentence that tells the operator how to restore an object.
func (s *search) advice(object instance.Selector) string {
	switch {
	case !slices.Contains(s.objects, object):
		return fmt.Sprintf(`The station is looking for a backup that has the object. Run "station restore %s --backup latest"`, object)
	case s.err != nil:
		return health.Ended(errs.From(s.err).Text()) + fmt.Sprintf(` Run "station restore %s --backup BACKUP_ID"`, object)
	case s.backups[object] == "":
		return fmt.Sprintf(`The station found no good scheduled backup that has the object. Run "station restore %s --from FILE" `+
			"if you have a backup file", object)
	}
	return fmt.Sprintf(`Run "station restore %s --backup %s"`, object, s.backups[object])
}
