package release

import (
	"archive/tar"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/dbbasic/station/cmd/station/internal/cli"
	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// staticBatch is the number of static files per request. It keeps each commit well below the station's size limit.
const staticBatch = 1000

// staticFile is a file below files/ID/.
type staticFile struct {
	name string // slash-separated, relative to files/ID/
	path string // on this machine
	size int64
	hash string
}

// readStatic returns the static files in folder, by object. Each subfolder must be named after one of the given objects.
func readStatic(folder string, objects []id.Object) (map[id.Object][]staticFile, error) {
	info, err := os.Lstat(folder)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, err
	case info.Mode()&fs.ModeSymlink != 0:
		return nil, linkError(folder)
	}
	entries, err := os.ReadDir(folder)
	if err != nil {
		return nil, err
	}
	found := map[id.Object][]staticFile{}
	for _, entry := range entries {
		object, path := id.Object(entry.Name()), filepath.Join(folder, entry.Name())
		switch {
		case storage.IsHiddenFile(entry.Name()):
			continue
		case entry.Type()&fs.ModeSymlink != 0:
			return nil, linkError(path)
		case !entry.IsDir() || !slices.Contains(objects, object):
			return nil, fmt.Errorf("%s does not belong to any of the project's scripts; put static files in %s, where ID is an object's ID",
				path, filepath.Join(folder, "ID"))
		}
		found[object], err = readStaticFolder(path)
		if err != nil {
			return nil, err
		}
	}
	return found, nil
}

// linkError returns the error for a symbolic link among the static files. Links are rejected because following one could publish any file
// that the user or the CI job can read, and skipping it would deploy an incomplete site.
func linkError(path string) error {
	return fmt.Errorf("%s is a symbolic link, which deploy does not follow; copy the files there instead", path)
}

// readStaticFolder returns the files below folder, except hidden ones.
func readStaticFolder(folder string) (files []staticFile, err error) {
	err = filepath.WalkDir(folder, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name, err := filepath.Rel(folder, path)
		if err != nil {
			return err
		}
		name = filepath.ToSlash(name)
		switch hidden := storage.IsHiddenFile(name); {
		case hidden && entry.IsDir():
			return fs.SkipDir
		case hidden || entry.IsDir():
			return nil
		case entry.Type()&fs.ModeSymlink != 0:
			return linkError(path)
		case !entry.Type().IsRegular():
			return fmt.Errorf("%s is not a regular file; remove it", path)
		}
		if err := storage.CheckFileName(name); err != nil {
			return fmt.Errorf("%s: %w", folder, err)
		}
		f := staticFile{name: name, path: path}
		sum := sha256.New()
		f.size, err = copyFile(sum, path)
		f.hash = hex.EncodeToString(sum.Sum(nil))
		files = append(files, f)
		return err
	})
	return files, err
}

func copyFile(w io.Writer, path string) (int64, error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer f.Close() //nolint:errcheck // read-only
	return io.Copy(w, f)
}

// staticChange is the difference between an object's static files in the project and on the station.
type staticChange struct {
	object id.Object
	early  []staticFile // uploaded before the scripts switch
	late   []staticFile // uploaded afterwards
	remove []string     // deleted last

	// Only for a rollback.
	pending *apitypes.StaticChange // nil once the files are reverted
	revert  []string
	skip    []string
}

// compareStatic returns the changes that make the station's static files match the local ones. Files with new names are uploaded before the
// new scripts go live, so that a new page never refers to a missing file. If the object does not exist yet, they must be uploaded
// afterward.
func compareStatic(object id.Object, exists bool, local []staticFile, live model.Manifest) staticChange {
	hashes := maps.Clone(live)
	change := staticChange{object: object}
	for _, f := range local {
		hash, known := hashes[f.name]
		delete(hashes, f.name)
		switch {
		case exists && !known:
			change.early = append(change.early, f)
		case hash != f.hash:
			change.late = append(change.late, f)
		}
	}
	change.remove = slices.Sorted(maps.Keys(hashes))
	return change
}

func (c *staticChange) uploads() []staticFile { return slices.Concat(c.early, c.late) }

func sizeOf(files []staticFile) (size int64) {
	for _, f := range files {
		size += f.size
	}
	return size
}

func staticPath(object id.Object) string { return "/api/objects/" + string(object) + "/static" }

// planStatic adds the static files of the project's objects to p and request. If an object has no static folder in the project, its files
// stay on the station unless prune is true. Such a folder often holds build output, so it may simply be missing from a fresh checkout.
func (s *Runner) planStatic(project *contents, p *plan, request *apitypes.DeployRequest) error {
	p.manifests, request.Static = map[id.Object][]map[string]string{}, map[id.Object]apitypes.StaticChange{}
	for _, object := range project.objects {
		local, hasFolder := project.static[object]
		if !hasFolder && !p.Prune {
			continue
		}
		var live apitypes.FileList
		err := s.Station.Get(staticPath(object), &live)
		if err != nil && cli.ExitCode(err) != cli.NotFound {
			return fmt.Errorf("cannot list the static files of %s: %w", object, err)
		}
		before, after := model.Manifest{}, model.Manifest{}
		for _, f := range live.Files {
			before[f.Name] = f.Hash
		}
		for _, f := range local {
			after[f.name] = f.hash
		}
		p.manifests[object] = []map[string]string{before, after}
		request.Static[object] = apitypes.StaticChange{Before: before.Hash(), After: after.Hash()}
		change := compareStatic(object, err == nil, local, before)
		if len(change.early)+len(change.late)+len(change.remove) > 0 {
			p.static = append(p.static, change)
		}
	}
	return nil
}

// planLeftovers plans the deletion of static files that an object had when it was pruned, and that the release lacks. They cannot be
// listed until the object is back in service.
func (s *Runner) planLeftovers(p *plan) error {
	for _, object := range slices.Sorted(maps.Keys(p.manifests)) {
		if p.action(object) != apitypes.DeployCreate {
			continue
		}
		var live apitypes.FileList
		if err := s.Station.Get(staticPath(object), &live); err != nil {
			return fmt.Errorf("cannot list the static files of %s: %w", object, err)
		}
		change, released := staticChange{object: object}, p.manifests[object][1]
		for _, f := range live.Files {
			if released[f.Name] == "" {
				change.remove = append(change.remove, f.Name)
			}
		}
		p.static = append(p.static, change)
	}
	return nil
}

// uploadStatic uploads files to an object while showing a progress bar. Only force overwrites a file that is not static.
func (s *Runner) uploadStatic(object id.Object, files []staticFile, force bool) error {
	path := staticPath(object)
	if force {
		path += "?force=true"
	}
	progress := cli.NewProgress(s.Err, "uploading "+StaticFolder+"/"+string(object), sizeOf(files))
	defer progress.Clear()
	for batch := range slices.Chunk(files, staticBatch) {
		in, out := io.Pipe()
		done := make(chan struct{})
		go func() {
			defer close(done)
			_ = out.CloseWithError(writeTar(out, batch, progress)) // never fails
		}()
		err := s.Station.PostTar(path, in, new(apitypes.StaticChanged))
		_ = in.Close() // stops the goroutine, and never fails
		<-done
		if err != nil {
			return fmt.Errorf("cannot upload the static files of %s: %w", object, err)
		}
	}
	return nil
}

// writeTar writes files to w as a tar archive, and also copies their contents to progress.
func writeTar(w io.Writer, files []staticFile, progress io.Writer) error {
	archive := tar.NewWriter(w)
	for _, f := range files {
		if err := archive.WriteHeader(&tar.Header{Name: f.name, Size: f.size, Mode: 0o644}); err != nil {
			return err
		}
		sum := sha256.New()
		_, err := copyFile(io.MultiWriter(archive, sum, progress), f.path)
		if errors.Is(err, tar.ErrWriteTooLong) || err == nil && hex.EncodeToString(sum.Sum(nil)) != f.hash {
			return cli.Exit(cli.Failed, fmt.Errorf("%s changed during the deployment", f.path))
		}
		if err != nil {
			return err
		}
	}
	return archive.Close()
}

// finishStatic makes the static file changes that must wait until the new scripts are live.
func (s *Runner) finishStatic(c *staticChange, force bool) error {
	if err := s.rollBackStatic(c, false); err != nil {
		return err
	}
	if err := s.uploadStatic(c.object, c.late, force); err != nil {
		return err
	}
	for names := range slices.Chunk(c.remove, staticBatch) {
		err := s.Station.Post(staticPath(c.object)+"/delete", apitypes.DeleteStaticRequest{Names: names}, new(apitypes.StaticChanged))
		if err != nil {
			return fmt.Errorf("cannot delete the old static files of %s: %w", c.object, err)
		}
	}
	return nil
}
