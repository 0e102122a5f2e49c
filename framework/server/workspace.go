package server

import (
	"context"

	"github.com/dbbasic/station/framework/code/workspace"
	"github.com/dbbasic/station/framework/internal/timeutil"
)

// workspacePart synchronizes the scripts folder with the stored code. If the station does not watch the folder, the part only fills empty
// storage from it.
func (s *Server) workspacePart() part {
	o := workspace.Options{Folder: s.config.Scripts, Sources: s.Sources, Table: s.table("workspace"), Log: s.log, OnEdit: s.auditFile}
	if !s.config.Watch {
		return part{
			load: func(ctx context.Context) error { return workspace.Seed(ctx, o) },
			start: func(ctx context.Context) func() {
				stored := s.Sources.All()
				return timeutil.Background(ctx, func(ctx context.Context) { workspace.WarnIfIgnored(ctx, o.Folder, stored, s.log) })
			},
		}
	}
	var w *workspace.Workspace
	return part{
		load: func(ctx context.Context) (err error) {
			w, err = workspace.Open(ctx, o)
			if err == nil {
				s.stops = append(s.stops, w.Close) // runs after all parts have stopped
			}
			return err
		},
		start: func(ctx context.Context) func() { return timeutil.Background(ctx, w.Watch) },
	}
}
