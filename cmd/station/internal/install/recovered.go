package install

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"

	"github.com/dbbasic/station/cmd/station/internal/cli"
	"github.com/dbbasic/station/framework/backup/recovery"
	"github.com/dbbasic/station/framework/server/config"
	disk "github.com/dbbasic/station/sdk/storage/folder"
)

const (
	dataName    = "data"
	serviceData = folder + "/" + dataName

	// movingFolder exists in the current folder during a move. A data folder that has been copied is renamed into it before it is deleted.
	movingFolder = ".station-moving"
	// placeholder is the service's settings file during a move. It is invalid, so that a partly moved station cannot start.
	placeholder = `the move of a recovered station is unfinished; run "sudo station install" again in the folder of the recovery`
)

// recovered is a station that "station recover" has written, and that the service does not own yet.
type recovered struct {
	dir       string // "." or the service's folder; empty if there is no such station
	hasData   bool   // the data folder has yet to be moved
	variables []byte // the content of station.env
}

// findRecovered looks for a recovered station in the current folder and in the service's folder.
func (in *installation) findRecovered(ctx context.Context) {
	installed, _ := os.ReadFile(SettingsFile) // chooseSettings reports an error
	unfinished := string(installed) == placeholder
	resumed := unfinished && exists(movingFolder)
	data, tookOver := "", false
	if !sameFile(".", folder) {
		data, tookOver = in.checkRecovery(ctx, ".")
	}
	switch {
	case tookOver || resumed || exists(movingFolder) && exists(config.FileName):
		in.recovered = recovered{dir: ".", hasData: tookOver}
		in.readOwn(".")
		in.readOwn(movingFolder)
		in.readOwn(dataName)
		in.newSettings = in.readOwn(config.FileName)
		if data != dataName || isMountPoint(data) || sources(folder, in.variables).Over["data"].Value != "" {
			in.problemf("only a plain ./data folder can be moved; put the data there, and remove the data setting and STATION_DATA")
		}
		if !resumed && (tookOver && exists(serviceData) || installed != nil && !bytes.Equal(installed, in.newSettings)) {
			in.problemf("%s already has other data or settings; stop the service, and move its data folder and station.hcl away", folder)
		}
	case unfinished:
		in.problemf(placeholder)
		return
	default:
		data, tookOver = in.checkRecovery(ctx, folder)
		info, err := os.Lstat(serviceData)
		unclaimed := err == nil && info.IsDir() && isOwn(info) || exists(filepath.Join(folder, recovery.EnvFile))
		if !tookOver || !unclaimed {
			return
		}
		in.recovered.dir = folder
	}
	in.recovered.variables = in.readOwn(filepath.Join(in.recovered.dir, recovery.EnvFile))
	if in.IsRunning(data) {
		in.problemf("the recovered station is running; stop it first")
	}
}

// checkRecovery returns the data folder of the station in dir, and whether that station was recovered and has taken over. It records a
// problem if a recovery has not come that far.
func (in *installation) checkRecovery(ctx context.Context, dir string) (data string, tookOver bool) {
	variables, _ := os.ReadFile(filepath.Join(dir, recovery.EnvFile)) // only to locate the data; readOwn checks the file
	if dir == folder {
		variables = append(variables, in.variables...)
	}
	src := sources(dir, variables)
	data = cmp.Or(src.Over["data"].Value, dataName)
	if c, err := config.Load(ctx, src); err == nil {
		data = c.Data
	}
	if !filepath.IsAbs(data) {
		data = filepath.Join(dir, data)
	}
	if dir == "." {
		dir = "the current folder"
	}
	marker, err := recovery.Inspect(data)
	switch {
	case errors.Is(err, fs.ErrPermission): // a dry run without root
	case err != nil:
		in.problems = append(in.problems, err)
	case marker.Stage == recovery.Unfinished:
		in.problemf(`the recovery in %s is unfinished; run "station recover DESTINATION --take-over" there`, dir)
	case marker.Stage == recovery.Rehearsal:
		in.problemf(`the station in %s is a rehearsal; to replace the old server, run "station recover --take-over" there`, dir)
	}
	return data, marker.Stage == recovery.TookOver
}

// readOwn returns the content of a file, or nil for a folder or a missing file. It records a problem if another user, such as the
// service's, could have planted the file or folder.
func (in *installation) readOwn(path string) []byte {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var content []byte
	if err == nil {
		defer f.Close() //nolint:errcheck // read-only
		if info, statErr := f.Stat(); statErr != nil || !isOwn(info) {
			err = fs.ErrPermission
		} else if !info.IsDir() {
			content, err = io.ReadAll(f)
		}
	}
	if err != nil {
		in.problemf("cannot use %q (%w); it must belong to you or root and must not be a link, so check it and replace it", path, err)
	}
	return content
}

// isOwn reports whether a file or folder belongs to root or to the operator who runs the command, and is not a hard link.
func isOwn(info fs.FileInfo) bool {
	stat := info.Sys().(*syscall.Stat_t)
	uid := int(stat.Uid)
	return (info.IsDir() || stat.Nlink == 1) && (uid == 0 || uid == os.Getuid() || strconv.Itoa(uid) == os.Getenv("SUDO_UID"))
}

func isMountPoint(path string) bool {
	var own, parent syscall.Stat_t
	return syscall.Stat(path, &own) == nil && syscall.Stat(filepath.Dir(path), &parent) == nil && own.Dev != parent.Dev
}

func sameFile(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}

// reclaimFolder makes root the owner of the service's folder, so that the service's user cannot interfere, and claimFolder later
// changes the owner of everything in it.
func reclaimFolder(context.Context) error {
	return errors.Join(disk.Make(folder), os.Chown(folder, 0, 0), os.Chmod(folder, 0o700))
}

func (in *installation) moveData(ctx context.Context) error {
	if err := disk.Make(movingFolder); err != nil {
		return err
	}
	if err := replaceFile(SettingsFile, []byte(placeholder), 0o600, nil); err != nil {
		return err
	}
	if err := os.RemoveAll(serviceData); err != nil { // an interrupted copy
		return err
	}
	if err := disk.Rename(dataName, serviceData); !errors.Is(err, syscall.EXDEV) {
		return err
	}
	if err := in.copyData(ctx); err != nil {
		return err
	}
	return disk.Rename(dataName, filepath.Join(movingFolder, dataName))
}

// copyData copies the data folder durably. Unlike os.CopyFS, cp preserves permissions, times and hard links.
func (in *installation) copyData(ctx context.Context) error {
	var files int64
	if err := filepath.WalkDir(dataName, func(_ string, _ fs.DirEntry, err error) error { files++; return err }); err != nil {
		return err
	}
	progress := cli.NewProgress(in.Stderr, "Copying the data", files)
	defer progress.Clear()
	cp := exec.CommandContext(ctx, "cp", "--archive", "--verbose", dataName, folder)
	cp.Stdout, cp.Stderr = lineProgress{progress}, in.Stderr
	if err := cp.Run(); err != nil {
		return fmt.Errorf("cannot copy the data to %s: %w", folder, err)
	}
	_, err := output(exec.CommandContext(ctx, "sync", "--file-system", serviceData))
	return err
}

// lineProgress advances a progress bar by one for each line.
type lineProgress struct{ bar *cli.Progress }

func (p lineProgress) Write(b []byte) (int, error) {
	_, err := p.bar.Write(b[:bytes.Count(b, []byte("\n"))])
	return len(b), err
}

func (in *installation) moveVariables(context.Context) error {
	if err := replaceFile(environmentFile, in.environment(), 0o600, nil); err != nil {
		return err
	}
	return os.Remove(filepath.Join(in.recovered.dir, recovery.EnvFile))
}

// finishMove replaces the placeholder with the settings, and deletes the originals.
func (in *installation) finishMove(ctx context.Context) error {
	if err := os.RemoveAll(filepath.Join(movingFolder, dataName)); err != nil {
		return err
	}
	if err := in.createFolder(ctx); err != nil {
		return err
	}
	return errors.Join(os.RemoveAll(config.FileName), os.Remove(movingFolder))
}

// environment returns the future content of the environment file. The operator's lines come last, so they take precedence.
func (in *installation) environment() []byte {
	if bytes.HasPrefix(in.variables, in.recovered.variables) { // nothing to add, or an interrupted run has added it
		return in.variables
	}
	return fmt.Appendf(nil, "%s\n%s", in.recovered.variables, in.variables)
}
