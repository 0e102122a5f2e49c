package server

import (
	"context"
	"sync"

	"github.com/dbbasic/station/framework/reserved"
	"github.com/dbbasic/station/framework/workspace"
)

// startSources synchronizes the scripts folder, or only seeds empty storage from it if the station does not watch it. It then starts the
// background work of the sources and the workspace.
func (s *Server) startSources(ctx context.Context) (stop func(), err error) {
	o := workspace.Options{
		Folder:  s.config.Scripts,
		Sources: s.Sources,
		Table:   reserved.NewTable(s.store, s.Kernel.Clock, s.config.Station, "workspace"),
		Log:     s.log,
		OnEdit:  s.auditFile,
	}
	if !s.config.Watch {
		if err := workspace.Seed(ctx, o); err != nil {
			return nil, err
		}
		go workspace.WarnIfIgnored(o.Folder, s.Sources.All(), s.log) // startup need not wait for the files to be read
		return s.Sources.Start(ctx), nil
	}
	w, err := workspace.Open(ctx, o)
	if err != nil {
		return nil, err
	}
	stopSources := s.Sources.Start(ctx)
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() { w.Watch(ctx) })
	return func() {
		cancel()
		watching.Wait()
		stopSources()
		w.Close()
	}, nil
}
