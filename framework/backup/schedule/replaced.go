package schedule

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/backup"
	"github.com/dbbasic/station/framework/internal/retryable"
	"github.com/dbbasic/station/sdk/errs"
)

// A restore saves the objects that it replaces as a backup in the data folder of the station that runs it. Such a backup is independent of
// the destination and the schedule. Large objects are saved in the same way before a migration.

const (
	// ReplacedFolder is the subfolder of the data folder for these backups. Their IDs are paths relative to the data folder.
	ReplacedFolder = "replaced"
	// KeepReplaced is how long they are kept.
	KeepReplaced = 7 * 24 * time.Hour

	replacedMinFree = 256 << 20 // see Settings.MinFree
)

// IsReplaced reports whether a backup holds what a restore or a migration replaced.
func IsReplaced(id string) bool { return strings.HasPrefix(id, ReplacedFolder+"/") }

// SaveReplaced stores the backup that write creates in the data folder, and returns its ID. If write fails, nothing is stored. Calls must
// not overlap. The error is errs.Unavailable if write may succeed later, and otherwise errs.Conflict.
func (s *Scheduler) SaveReplaced(ctx context.Context, write func(io.Writer) (backup.Manifest, error)) (string, error) {
	const op = "schedule.SaveReplaced"
	if _, err := s.replaced.room(ctx); err != nil {
		return "", errs.Wrap(errs.Conflict, op, err, "%s", describe(err))
	}
	name, err := s.replaced.create(ctx, newSeries(), write)
	switch {
	case errors.Is(err, errNoRoom):
		return "", errs.New(errs.Conflict, "", "The disk of %s is too full.", s.Replaced)
	case retryable.Read(err):
		return "", errs.Wrap(errs.Unavailable, op, err, "%s", describe(err))
	case err != nil:
		return "", errs.Wrap(errs.Conflict, op, err, "%s", describe(err))
	}
	return ReplacedFolder + "/" + name, nil
}

// timeOfFile matches the name of a backup, and that of a partial one.
var timeOfFile = regexp.MustCompile(nameStem)

// expireReplaced deletes the backups that are older than KeepReplaced, including those that a crash has interrupted.
func (s *Scheduler) expireReplaced(now time.Time) error {
	entries, err := os.ReadDir(s.Replaced)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	limit := now.Add(-KeepReplaced).UTC().Format(timeInName)
	for _, entry := range entries {
		match := timeOfFile.FindStringSubmatch(entry.Name())
		if match != nil && match[1] <= limit && !s.isNeeded(ReplacedFolder+"/"+entry.Name()) {
			err = errors.Join(err, os.Remove(filepath.Join(s.Replaced, entry.Name())))
		}
	}
	return err
}
