package server

import (
	"context"
	"fmt"

	"github.com/dbbasic/station/framework/audit"
	"github.com/dbbasic/station/framework/observe/health"
	"github.com/dbbasic/station/framework/reserved"
	"github.com/dbbasic/station/framework/sources"
	"github.com/dbbasic/station/framework/token"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// openAudit sets s.Audit. The caller must close the audit trail even if openAudit fails.
func (s *Server) openAudit(ctx context.Context) error {
	table := reserved.NewTable(s.store, s.Kernel.Clock, s.config.Station, "audit")
	trail := audit.New(table, s.config.Station, s.log)
	s.Audit = audit.Reader{Local: trail, Cluster: s.Cluster}
	err := sources.Retry(ctx, func() error { return trail.Load(ctx) })
	if errs.Is(err, errs.Corrupt) { // the sites must keep running
		s.log.Error("the stored audit trail is damaged; restore the data folder from a backup", "error", err)
		return nil
	}
	if err != nil {
		return fmt.Errorf("loading the audit trail: %w", err)
	}
	return nil
}

// auditFile implements workspace.Options.OnEdit. The station cannot tell who edited a file, so it names itself as the actor.
func (s *Server) auditFile(object id.Object, path string, version uint64) {
	e := audit.Entry{Actor: token.StationName, Via: "file", Action: "source.remove", Object: object, Target: path, Outcome: audit.OK}
	if version > 0 {
		e.Action, e.Detail = "source.save", fmt.Sprintf("version %d", version)
	}
	s.Audit.Local.RecordAsync(e)
}

// checkAudit reports a health problem for as long as the audit trail cannot be written to storage.
func (s *Server) checkAudit(context.Context) []health.Reason {
	err := s.Audit.Local.Err()
	if err == nil {
		return nil
	}
	return []health.Reason{{
		Kind:    health.ReasonAudit,
		Grade:   health.Warning,
		Problem: "The newest entries in the audit trail cannot be stored and will be lost if the station stops. " + errs.From(err).Text(),
	}}
}
