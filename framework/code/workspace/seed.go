package workspace

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"

	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/code/sources/scriptpath"
	"github.com/dbbasic/station/framework/code/workspace/scriptdir"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// seedingKey marks an unfinished Seed in the table. It is not a valid object ID, so it cannot collide with a base.
const seedingKey = "(first start)"

// Seed fills empty storage from the folder, for a station that has no workspace. If it is interrupted, the next call finishes the work.
// Seed does nothing if the folder does not exist, and never writes to the folder. It ignores o.OnEdit.
func Seed(ctx context.Context, o Options) error {
	o.OnEdit = func(id.Object, string, uint64) {}
	w, err := newWorkspace(ctx, o)
	if err != nil {
		return err
	}
	w.message = sources.SeedMessage
	interrupted := o.Table.Record(seedingKey) != nil
	if !interrupted && !w.editor.IsFirstStart() {
		return nil
	}
	if _, err := os.Stat(o.Folder); errors.Is(err, fs.ErrNotExist) && !interrupted {
		return nil
	}
	paths, err := w.openFolder()
	if err != nil {
		return err
	}
	defer w.Close()
	if err := sources.Retry(ctx, func() error { return w.seed(ctx, paths) }); err != nil {
		return fmt.Errorf("storing the scripts in %s: %w", o.Folder, err)
	}
	return nil
}

// seed stores the files of the objects that storage has never had.
func (w *Workspace) seed(ctx context.Context, paths []string) error {
	resumed := w.Table.Record(seedingKey) != nil
	if err := w.bases.put(ctx, map[string]json.RawMessage{seedingKey: json.RawMessage("true")}); err != nil {
		return err
	}
	var missing []string
	for _, path := range paths {
		if object, _, invalid := scriptpath.Name(path); resumed && invalid == nil {
			info, err := w.Sources.Kernel.Info(ctx, object)
			if err != nil {
				return err
			}
			if info.Head > 0 && w.Sources.Errors.Of(object).Kind != sources.Pending {
				continue
			}
		}
		missing = append(missing, path)
	}
	w.syncGroup(ctx, missing)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if failed := w.pending(); len(failed) > 0 {
		return errs.New(errs.Unavailable, "", "%s: %s", failed[0].File, failed[0].Message)
	}
	return w.bases.put(ctx, map[string]json.RawMessage{seedingKey: nil})
}

// WarnIfIgnored logs a warning if the folder holds code that is not in service, so that an operator who copied files to a server learns why
// nothing changed. stored is the result of sources.Index.All.
func WarnIfIgnored(ctx context.Context, folder string, stored []sources.Served, log *slog.Logger) {
	live := map[content]bool{}
	for _, s := range stored {
		live[content{s.Path, s.Hash}] = true
	}
	_, err := scriptdir.ListUntil(folder, func(file scriptdir.Script) bool {
		differs := !live[content{file.Path, storage.Hash(file.Text)}]
		if differs {
			log.Warn("the scripts folder differs from the stored code and is ignored",
				"folder", folder, "first_difference", file.Path, "what_to_do", `to change the code, run "station deploy"`)
		}
		return differs || ctx.Err() != nil
	})
	if err != nil { // a server needs no folder
		log.Debug("cannot compare the scripts folder with the stored code", "error", err)
	}
}
