package api

import (
	"cmp"
	"context"

	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
	"github.com/dbbasic/station/sdk/storage"
)

// staticFiles serves GET /api/objects/{id}/static.
func (x fileHandler) staticFiles(ctx context.Context, object id.Object, _ args) (*apitypes.FileList, error) {
	files, err := x.editor.StaticFiles(ctx, object)
	if err != nil {
		return nil, err
	}
	list := &apitypes.FileList{ObjectID: object, Files: make([]apitypes.File, len(files)), Count: len(files)}
	for i := range files {
		list.Files[i] = toFile(&files[i])
	}
	return list, nil
}

// putStatic serves POST /api/objects/{id}/static. The body is a tar archive whose files are streamed to storage.
func (x fileHandler) putStatic(ctx context.Context, object id.Object, p args) (*apitypes.StaticChanged, error) {
	if err := x.req.tarBody(); err != nil {
		return nil, err
	}
	if err := x.req.refuseConditions("If-Match", "If-None-Match"); err != nil {
		return nil, err
	}
	t, err := x.openFolderTar()
	if err != nil {
		return nil, err
	}
	f := model.FolderChange{Object: object, RequestID: x.req.id}
	incarnation, err := x.editor.CheckFolder(ctx, f)
	if err != nil {
		return nil, err
	}
	files, err := x.stageFolder(ctx, f, t.next)
	if err == nil && len(files) == 0 {
		err = errs.New(errs.Invalid, "bad_archive", "The archive contains no files, or only hidden ones. Nothing was changed.")
	}
	if err != nil {
		x.editor.DiscardFiles(object, files)
		return nil, cmp.Or(t.body.err, err) // prefer the read error, which explains why the archive is malformed
	}
	f.IfAbsent = !p.is("force")
	if err := x.editor.PutStatic(ctx, f, incarnation, files); err != nil {
		return nil, err
	}
	return &apitypes.StaticChanged{ObjectConfirmation: confirmObject(object, "Stored the static files"), Count: len(files)}, nil
}

// deleteStatic serves POST /api/objects/{id}/static/delete.
func (x fileHandler) deleteStatic(ctx context.Context, object id.Object, _ args) (*apitypes.StaticChanged, error) {
	var request apitypes.DeleteStaticRequest
	if err := x.req.readJSON("deletion", &request); err != nil {
		return nil, err
	}
	for _, name := range request.Names {
		if err := storage.CheckFileName(name); err != nil {
			return nil, err
		}
	}
	deleted, err := x.editor.DeleteStatic(ctx, object, x.req.id, request.Names)
	if err != nil {
		return nil, err
	}
	return &apitypes.StaticChanged{ObjectConfirmation: confirmObject(object, "Deleted the static files"), Count: deleted}, nil
}

// putManifests serves POST /api/objects/{id}/static/manifests.
func (x deploymentHandler) putManifests(ctx context.Context, object id.Object, _ args) (*apitypes.StaticChanged, error) {
	var request apitypes.ManifestsRequest
	if err := x.req.readJSON("manifests", &request); err != nil {
		return nil, err
	}
	needed, err := x.Deploy.Manifests(ctx, object)
	if err != nil {
		return nil, err
	}
	offered := convertAll(request.Manifests, func(m *map[string]string) model.Manifest { return *m })
	deleted, err := x.editor.KeepManifests(ctx, object, offered, needed)
	if err != nil {
		return nil, err
	}
	return &apitypes.StaticChanged{ObjectConfirmation: confirmObject(object, "Stored the manifests"), Count: deleted}, nil
}

// rollBackStatic serves POST /api/objects/{id}/static/rollback.
func (x fileHandler) rollBackStatic(ctx context.Context, object id.Object, _ args) (*apitypes.StaticRolledBack, error) {
	var request apitypes.RollbackStaticRequest
	if err := x.req.readJSON("rollback", &request); err != nil {
		return nil, err
	}
	r, err := x.editor.PlanRestore(ctx, object, request.Before, request.After)
	if request.DryRun {
		x.req.entry.Detail = "dry run"
	} else if err == nil {
		err = x.editor.Restore(ctx, model.FolderChange{Object: object, RequestID: x.req.id}, r)
	}
	if err != nil {
		return nil, err
	}
	return &apitypes.StaticRolledBack{Reverted: orEmpty(r.Restore), Skipped: orEmpty(r.Skip), Obsolete: orEmpty(r.Obsolete)}, nil
}
