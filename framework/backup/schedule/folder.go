package schedule

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/backup"
	"github.com/dbbasic/station/framework/observe/health"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage/folder"
)

// localFolder is a destination that stores each backup as a file.
type localFolder struct {
	path    string
	minFree uint64 // see Settings.MinFree
	measure func(ctx context.Context, folder string) (health.Disk, error)
}

const (
	timeInName = "20060102T150405Z"
	nameStem   = `station-(\d{8}T\d{6}Z)-([0-9a-f]{12})` // the time and the series

	writeSize = 256 << 10 // the free space is measured before each write
)

var (
	backupName  = regexp.MustCompile(`^` + nameStem + `(?:-(incomplete|degraded))?(-inconsistent)?(-migration)?\.tar$`)
	partialName = regexp.MustCompile(`^\.?` + nameStem + `\.partial(\.\d+\.tmp)?$`) // includes the temporary files of folder.WriteFile
)

func (f *localFolder) list(context.Context) (found Listing, err error) {
	entries, err := os.ReadDir(f.path)
	if errors.Is(err, fs.ErrNotExist) {
		return found, nil
	}
	if err != nil {
		return found, err
	}
	for _, entry := range entries {
		match := backupName.FindStringSubmatch(entry.Name())
		if match == nil || !entry.Type().IsRegular() {
			continue
		}
		started, err := time.Parse(timeInName, match[1])
		if err != nil {
			continue // not written by a station
		}
		info, err := entry.Info()
		if errors.Is(err, fs.ErrNotExist) { // just expired
			continue
		}
		if err != nil {
			return found, err
		}
		b := Backup{ID: entry.Name(), Time: started, Size: info.Size(), State: Good, Series: match[2], Inconsistent: match[4] != ""}
		if match[3] != "" {
			b.State = State(match[3])
		}
		b.Migration = match[5] != ""
		found.Backups = append(found.Backups, b)
	}
	return found, nil
}

func (f *localFolder) room(ctx context.Context) (int64, error) {
	if err := folder.Make(f.path); err != nil {
		return 0, err
	}
	if err := f.remove(ctx, nil); err != nil { // partial files might be what fills the disk
		return 0, err
	}
	return f.usable(ctx)
}

func (f *localFolder) save(ctx context.Context, series string, write source) error {
	time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second))) // the time in the name orders the backups
	_, err := f.create(ctx, series, write)
	return err
}

// create writes a backup, and returns its file name. Call room first.
func (f *localFolder) create(ctx context.Context, series string, write source) (string, error) {
	stem := filepath.Join(f.path, "station-"+time.Now().UTC().Format(timeInName)+"-"+series)
	var m backup.Manifest
	err := folder.WriteFile(stem+".partial", 0o600, func(file io.Writer) (err error) {
		w := bufio.NewWriterSize(writerFunc(func(p []byte) (int, error) {
			if room, err := f.usable(ctx); err != nil || room < int64(len(p)) {
				return 0, cmp.Or(err, errNoRoom)
			}
			return file.Write(p)
		}), writeSize)
		if m, err = write(w); err != nil {
			return err
		}
		return w.Flush()
	})
	if err != nil {
		return "", err
	}
	name := stem
	if state := stateOf(&m); state != Good {
		name += "-" + string(state)
	}
	if m.Inconsistent {
		name += "-inconsistent"
	}
	if m.Migrations != nil {
		name += "-migration"
	}
	return filepath.Base(name) + ".tar", folder.Rename(stem+".partial", name+".tar")
}

type writerFunc func(p []byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// usable returns the free disk space beyond the reserve, in bytes.
func (f *localFolder) usable(ctx context.Context) (int64, error) {
	disk, err := f.measure(ctx, f.path)
	return Room(disk, f.minFree), err
}

// Room returns the free space beyond the reserve that Settings.MinFree describes, in bytes. It can be negative.
func Room(disk health.Disk, minFree uint64) int64 {
	return int64(disk.Free) - int64(min(minFree, disk.Total/10))
}

func (f *localFolder) open(_ context.Context, id string) (io.ReadCloser, error) {
	return os.Open(filepath.Join(f.path, id))
}

func (f *localFolder) remove(_ context.Context, ids []string) error {
	entries, err := os.ReadDir(f.path)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if partialName.MatchString(entry.Name()) {
			err = errors.Join(err, os.Remove(filepath.Join(f.path, entry.Name())))
		}
	}
	for _, id := range ids {
		err = errors.Join(err, os.Remove(filepath.Join(f.path, id)))
	}
	return err
}

func (f *localFolder) verify(ctx context.Context, backups []Backup, all bool) (damaged []string, err error) {
	if !all {
		backups = backups[:1]
	}
	for _, b := range backups {
		err := readBack(ctx, f, b.ID)
		if errs.Is(err, errs.Invalid) {
			damaged = append(damaged, b.ID)
		} else if err != nil {
			return damaged, err
		}
	}
	if len(damaged) > 0 {
		return damaged, fmt.Errorf("found damage in %s", strings.Join(damaged, ", "))
	}
	return nil, nil
}

// readBack reads a backup and checks its content. It returns errs.Invalid if the backup is damaged.
func readBack(ctx context.Context, d destination, id string) error {
	r, err := d.open(ctx, id)
	if err != nil {
		return err
	}
	defer r.Close()                                      //nolint:errcheck // read-only
	defer context.AfterFunc(ctx, func() { r.Close() })() //nolint:errcheck // interrupts Verify
	_, err = backup.Verify(r)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}
