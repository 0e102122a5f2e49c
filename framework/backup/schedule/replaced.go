package schedule

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/backup"
	"github.com/dbbasic/station/framework/internal/rpc"
	"github.com/dbbasic/station/framework/observe/health"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// A restore saves the objects that it replaces as a backup in the data folder of the station that runs it. Such a backup is independent of
// the destination and the schedule.

const (
	// ReplacedFolder is the subfolder of the data folder for these backups. Their IDs are paths relative to the data folder.
	ReplacedFolder = "replaced"
	// KeepReplaced is how long they are kept.
	KeepReplaced = 7 * 24 * time.Hour

	replacedMinFree = 256 << 20 // see Settings.MinFree
)

// IsReplaced reports whether a backup holds what a restore replaced.
func IsReplaced(id string) bool { return strings.HasPrefix(id, ReplacedFolder+"/") }

// replaced holds this station's backups of replaced objects, and reaches those of the other stations.
type replaced struct {
	folder localFolder
	listAt rpc.Func[id.Station, struct{}, []Backup]
	openAt rpc.Download[string]
}

func newReplaced(path string, peers *rpc.Endpoint) *replaced {
	r := &replaced{folder: localFolder{path: path, minFree: replacedMinFree, measure: health.MeasureDisk}}
	r.listAt = rpc.Register(peers, "/backups/replaced", func(ctx context.Context, _ id.Station, _ struct{}) ([]Backup, error) {
		return r.folder.list(ctx)
	})
	r.openAt = rpc.RegisterDownload(peers, "/backups/replaced/open", r.open)
	return r
}

func (r *replaced) open(ctx context.Context, _ id.Station, name string) (io.ReadCloser, error) {
	return r.folder.open(ctx, filepath.Base(name))
}

// SaveReplaced stores the backup that write creates in the data folder, and returns its ID. If write fails, nothing is stored. Calls must
// not overlap.
func (s *Scheduler) SaveReplaced(ctx context.Context, write func(io.Writer) (backup.Manifest, error)) (string, error) {
	var name string
	_, err := s.replaced.folder.room(ctx)
	if err == nil {
		name, err = s.replaced.folder.create(ctx, newSeries(), write)
	}
	if errors.Is(err, errNoRoom) {
		return "", errs.New(errs.Unavailable, "", "The disk of %s is too full.", s.Replaced)
	} else if err != nil {
		return "", errs.Wrap(errs.Unavailable, "schedule.SaveReplaced", err, "%s", describe(err))
	}
	return ReplacedFolder + "/" + name, nil
}

// ListReplaced returns the backups that SaveReplaced has stored on all active stations, in no particular order.
func (s *Scheduler) ListReplaced(ctx context.Context) (all []Backup, err error) {
	for _, station := range append([]id.Station{s.Station}, s.Cluster.ActivePeers()...) {
		limited, cancel := context.WithTimeout(ctx, 10*time.Second) // a paused station never responds
		backups, err := s.replaced.listAt(limited, station, struct{}{})
		cancel()
		if err != nil && station == s.Station {
			return nil, errs.New(errs.Unavailable, CodeFailed, "Cannot read the backups in %s: %s", s.replaced.folder.path, describe(err))
		} else if err != nil { // the others may be what the operator needs
			s.Log.Warn("cannot list a station's backups of replaced objects", "station", station, "error", err)
		}
		for _, b := range backups {
			b.ID, b.Station = ReplacedFolder+"/"+b.ID, station
			all = append(all, b)
		}
	}
	return all, nil
}

// OpenReplaced returns the content of a backup that ListReplaced lists, or errs.NotFound.
func (s *Scheduler) OpenReplaced(ctx context.Context, id string) (io.ReadCloser, error) {
	all, err := s.ListReplaced(ctx)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(all, func(b Backup) bool { return b.ID == id })
	if i < 0 {
		return nil, errNoSuchBackup(id)
	}
	return s.replaced.openAt(ctx, all[i].Station, strings.TrimPrefix(id, ReplacedFolder+"/"))
}

func errNoSuchBackup(id string) error {
	return errs.New(errs.NotFound, "no_such_backup", "There is no backup %q. Run \"station backup ls\" to list the backups.", id)
}

// timeOfFile matches the name of a backup, and that of a partial one.
var timeOfFile = regexp.MustCompile(nameStem)

// expire deletes the backups that are older than KeepReplaced, including those that a crash has interrupted.
func (r *replaced) expire(now time.Time) error {
	entries, err := os.ReadDir(r.folder.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	limit := now.Add(-KeepReplaced).UTC().Format(timeInName)
	for _, entry := range entries {
		if match := timeOfFile.FindStringSubmatch(entry.Name()); match != nil && match[1] <= limit {
			err = errors.Join(err, os.Remove(filepath.Join(r.folder.path, entry.Name())))
		}
	}
	return err
}
