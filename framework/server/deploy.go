package server

import (
	"context"
	"fmt"

	"github.com/dbbasic/station/framework/code/deploy"
)

func (s *Server) createDeploy() part {
	s.Deploy = deploy.New(deploy.Options{
		Sources:  s.Sources,
		Local:    s.table("deployments"),
		Registry: s.Sources.Registry,
		Log:      s.log,
		MaxUndo:  s.MaxUndo,
	})
	return part{load: s.openSources, start: s.Deploy.Start, health: s.Deploy.HealthReasons}
}

// openSources puts the scripts into service and finishes any interrupted deployment. On a station that is creating a cluster, it also moves
// the deployment records into the registry, as is done for tokens.
func (s *Server) openSources(ctx context.Context) error {
	if err := s.loadRecords(ctx, "deployment records", s.Deploy.Load); err != nil {
		return err
	}
	if err := s.Sources.Open(ctx); err != nil {
		return err
	}
	err := s.Deploy.Resume(ctx)
	switch {
	case s.config.founder && err == nil:
		return s.loadTable(ctx, "deployment records", s.Deploy.Local, s.Deploy.Registry.Deployments())
	case s.config.founder:
		return fmt.Errorf("finishing an interrupted deployment: %w", err)
	case err != nil:
		s.log.Error("cannot finish an interrupted deployment yet; retrying", "error", err) // health reports it
	}
	return nil
}
