package release

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/dbbasic/station/cmd/station/internal/cli"
	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/framework/code/sources/scriptpath"
	"github.com/dbbasic/station/framework/code/workspace/scriptdir"
	"github.com/dbbasic/station/framework/luahost/compile"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// fetched is a file from the station, together with the action that Pull takes for it.
type fetched struct {
	apitypes.SourceFile // only Path and ObjectID are set if the file was removed from the station

	local  string // the path in the project, which differs from Path if the script has been moved there
	action string // empty if the local file already matches
}

// Pull copies the station's sources into the project and records their hashes. Before writing anything, it asks the user about each file
// that has local edits. If the user keeps such a file, the station's version is not recorded, so the file remains in conflict.
func (s *Runner) Pull(ctx context.Context) error {
	before, err := s.Project.readPulled()
	if err != nil {
		return err
	}
	s.printf("Pull from %s", s.Address)
	files, err := s.fetch()
	if err != nil {
		return err
	}
	project, err := os.OpenRoot(s.Project.Dir)
	if err != nil {
		return err
	}
	defer project.Close() //nolint:errcheck // all files are already closed
	scripts, err := s.Project.openScripts(project)
	if err != nil {
		return err
	}
	defer scripts.Close() //nolint:errcheck // as above
	if err := s.Project.locate(files); err != nil {
		return err
	}
	for i := range files {
		files[i].action, err = s.decide(scripts, &files[i], before[files[i].Path].Hash)
		if ctx.Err() != nil { // an interrupt declines the whole pull, not only one file
			return cli.ErrDeclined
		}
		if err != nil {
			return err
		}
	}
	after, err := s.store(scripts, files, before)
	if err != nil {
		return err
	}
	if maps.Equal(before, after) {
		s.printf("%s is up to date.", pulledFile)
		return nil
	}
	if err := replaceFile(project, pulledFile, after.format()); err != nil {
		return err
	}
	s.printf("Recorded the station's versions in %s. Commit this file together with the scripts.", pulledFile)
	return nil
}

// fetch returns the station's files, including removed ones. It rejects invalid hashes and any path that cannot belong to a source file.
func (s *Runner) fetch() (files []fetched, err error) {
	var tree apitypes.SourceTree
	if err := s.Station.Get("/api/sources", &tree); err != nil {
		return nil, err
	}
	paths := map[string]bool{}
	owned := func(f apitypes.SourceFile) bool { return slices.Contains(f.Owners, s.Project.Name) }
	if slices.ContainsFunc(tree.Files, owned) { // a folder that the station does not know gets everything
		tree.Files = slices.DeleteFunc(tree.Files, func(f apitypes.SourceFile) bool { return len(f.Owners) > 0 && !owned(f) })
	}
	for _, f := range tree.Files {
		f.Hash = storage.Hash([]byte(f.Content))
		files = append(files, fetched{SourceFile: f})
		paths[f.Path] = true
	}
	for _, name := range tree.Removed {
		object, _, _ := scriptpath.Name(name) // an invalid name matches no local script
		files = append(files, fetched{SourceFile: apitypes.SourceFile{Path: name, ObjectID: object}})
	}
	for _, f := range files {
		if !isSourcePath(f.Path, paths) {
			return nil, fmt.Errorf("the station sent the path %q, which is not a valid source file path; nothing was changed", f.Path)
		}
		if f.DeployedHash != "" && !storage.IsHash(f.DeployedHash) {
			return nil, fmt.Errorf("the station sent an invalid hash for %s; nothing was changed", f.Path)
		}
	}
	slices.SortFunc(files, func(a, b fetched) int { return strings.Compare(a.Path, b.Path) })
	return files, nil
}

// locate sets the local path of each file, which can differ from its path on the station. A station keeps the path at which it first
// received a script, even if the project now has the same object at another path, such as shop/cart.lua instead of shop_cart.lua. The paths
// of the script's embedded files are adjusted to match.
func (p Project) locate(files []fetched) error {
	listing, err := scriptdir.List(p.Scripts)
	if err != nil {
		return err
	}
	here, there := map[id.Object]string{}, map[id.Object]string{}
	for _, script := range listing.Scripts {
		here[script.Object] = script.Path
	}
	for _, f := range files {
		if scriptpath.IsPathOf(f.Path, f.ObjectID) {
			there[f.ObjectID] = f.Path
		}
	}
	for i := range files {
		f := &files[i]
		f.local = f.Path
		from, to := there[f.ObjectID], here[f.ObjectID]
		if rest, ok := strings.CutPrefix(f.Path, compile.FolderOf(from)); ok && from != "" && to != "" {
			f.local = compile.FolderOf(to) + rest
		}
	}
	return nil
}

// isSourcePath reports whether name is a script, a file in lib/, or a file in the folder of one of the given scripts.
func isSourcePath(name string, scripts map[string]bool) bool {
	if !fs.ValidPath(name) || strings.Contains("/"+name, "/.") || cli.Visible(name, "") != name {
		return false
	}
	for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
		if dir == "lib" || scripts[dir+".lua"] {
			return true
		}
	}
	return path.Ext(name) == ".lua"
}

// openScripts opens the scripts folder, creating it if necessary. If the folder's path is inside the project, symbolic links cannot escape
// the project.
func (p Project) openScripts(project *os.Root) (*os.Root, error) {
	inside, err := filepath.Rel(p.Dir, p.Scripts)
	if err != nil || !filepath.IsLocal(inside) { // the user named a folder elsewhere
		return os.OpenRoot(p.Scripts)
	}
	if err := project.MkdirAll(inside, 0o755); err != nil {
		return nil, fmt.Errorf("cannot write to %s: %w", p.Scripts, err)
	}
	return project.OpenRoot(inside)
}

// decide returns the action to take for a file. It asks the user first if that action would discard local edits. The local file counts as
// edited unless it matches the version that was last pulled or deployed.
func (s *Runner) decide(scripts *os.Root, f *fetched, pulledHash string) (action string, err error) {
	local := s.Project.local(f.local)
	text, err := scripts.ReadFile(f.local)
	switch missing := errors.Is(err, fs.ErrNotExist); {
	case missing && f.Hash == "":
		return "", nil
	case missing:
		return apitypes.DeployCreate, nil
	case err != nil:
		return "", fmt.Errorf("cannot read %s, so nothing was changed: %w", local, err)
	}
	hash := storage.Hash(text)
	action, question := apitypes.DeployUpdate, local+" has changed both here and on the station. Overwrite your edits?"
	switch f.Hash {
	case hash:
		return "", nil
	case "":
		action, question = actionDelete, local+" was removed from the station. Delete your copy?"
	case f.DeployedHash, pulledHash:
		question = local + " differs from the version that was last deployed or pulled. Overwrite your copy?"
	}
	if hash == pulledHash || hash == f.DeployedHash {
		return action, nil
	}
	err = s.Confirm(question)
	if errors.Is(err, cli.ErrDeclined) {
		return actionKeep, nil
	}
	if cli.ExitCode(err) == cli.Misused {
		err = fmt.Errorf("pulling would discard your version of %s\n%w", local, err)
	}
	return action, err
}

// store performs and prints each file's action and returns the hashes to record.
func (s *Runner) store(scripts *os.Root, files []fetched, before pulled) (after pulled, err error) {
	after = pulled{}
	var rows []row
	for _, f := range files {
		after[f.Path] = apitypes.PulledFile{Hash: f.Hash, DeployedHash: f.DeployedHash}
		switch f.action {
		case "":
			continue
		case actionKeep:
			version, listed := before[f.Path]
			after[f.Path] = version
			if !listed {
				delete(after, f.Path)
			}
		case actionDelete:
			err = scripts.Remove(f.local)
		default:
			err = replaceFile(scripts, f.local, []byte(f.Content))
		}
		if err != nil {
			s.printRows(rows)
			return nil, fmt.Errorf("cannot %s %s: %w", f.action, s.Project.local(f.local), err)
		}
		rows = append(rows, row{action: f.action, path: s.Project.local(f.local)})
	}
	s.printRows(rows)
	if len(rows) == 0 {
		s.printf("Your files already match the station's.")
	}
	return after, nil
}

// replaceFile writes a file atomically so that a station that is watching the folder never loads a partial file.
func replaceFile(root *os.Root, name string, text []byte) error {
	if err := root.MkdirAll(path.Dir(name), 0o755); err != nil {
		return err
	}
	temp := path.Join(path.Dir(name), ".station-"+rand.Text()+".tmp")
	err := root.WriteFile(temp, text, 0o644)
	if err == nil {
		err = root.Rename(temp, name)
	}
	if err != nil {
		_ = root.Remove(temp) // it may not exist
	}
	return err
}
