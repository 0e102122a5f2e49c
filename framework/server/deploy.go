package server

import (
	"context"
	"fmt"

	"github.com/dbbasic/station/framework/deploy"
	"github.com/dbbasic/station/framework/reserved"
	"github.com/dbbasic/station/framework/sources"
	"github.com/dbbasic/station/sdk/errs"
)

func (s *Server) createDeploy() {
	s.Deploy = deploy.New(deploy.Options{
		Sources:    s.Sources,
		Migrations: s.Migrations,
		Local:      reserved.NewTable(s.store, s.Kernel.Clock, s.config.Station, "deployments"),
		Registry:   s.Sources.Registry,
		Log:        s.log,
	})
}

// openSources puts the scripts into service and finishes any interrupted deployment. On a station that is creating a cluster, it also moves
// the deployment records into the registry, as is done for tokens.
func (s *Server) openSources(ctx context.Context) error {
	err := sources.Retry(ctx, func() error { return s.Deploy.Load(ctx) })
	if errs.Is(err, errs.Corrupt) { // the sites must keep running
		s.log.Error("the deployment records are damaged; restore the data folder from a backup", "error", err)
		return s.Sources.Open(ctx)
	}
	if err != nil {
		return fmt.Errorf("loading the deployment records: %w", err)
	}
	if err := s.Sources.Open(ctx); err != nil {
		return err
	}
	err = s.Deploy.Resume(ctx)
	switch {
	case s.config.founder && err == nil:
		return sources.Retry(ctx, func() error { return reserved.Move(ctx, s.Deploy.Local, s.Deploy.Registry.Deployments()) })
	case s.config.founder:
		return fmt.Errorf("finishing an interrupted deployment: %w", err)
	case err != nil:
		s.log.Error("cannot finish an interrupted deployment yet; retrying", "error", err)
	}
	return nil
}
