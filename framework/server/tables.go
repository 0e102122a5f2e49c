package server

import (
	"context"
	"fmt"
	"time"

	"github.com/dbbasic/station/framework/access/token"
	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/internal/reserved"
	"github.com/dbbasic/station/framework/observe/health"
	"github.com/dbbasic/station/sdk/errs"
)

// table returns a table for the station's own records in its storage. Call it only once for each name.
func (s *Server) table(name string) *reserved.Table {
	return reserved.NewTable(s.store, s.Kernel.Clock, s.config.Station, name)
}

// loadTable prepares records that a standalone station keeps in local, and a cluster in shared, a table in its registry. A new cluster
// inherits the records of its founder. It ignores those of later members, whose tokens would otherwise gain access to all objects.
func (s *Server) loadTable(ctx context.Context, what string, local *reserved.Table, shared reserved.Updater) error {
	switch {
	case s.config.node == nil:
		return s.loadRecords(ctx, what, local.Load)
	case s.config.founder:
		return s.loadRecords(ctx, what, func(ctx context.Context) error { return reserved.Move(ctx, local, shared) })
	}
	return nil
}

// loadRecords calls load, and retries transient errors. Damaged records are only a health problem, because the sites must keep running.
func (s *Server) loadRecords(ctx context.Context, what string, load func(context.Context) error) error {
	err := sources.Retry(ctx, func() error { return load(ctx) })
	if errs.Is(err, errs.Corrupt) {
		s.log.Error("the stored "+what+" are damaged; restore the data folder from a backup", "error", err)
		s.damaged = append(s.damaged, health.Reason{
			Kind: health.ReasonLoss, Grade: health.Critical, Since: time.Now(),
			Problem: fmt.Sprintf("The stored %s were damaged when the station started.", what),
			Advice:  "Restore the data folder from a backup, or repair the records. Then restart the station.",
		})
		return nil
	}
	if err != nil {
		return fmt.Errorf("loading the %s: %w", what, err)
	}
	return nil
}

// checkRecords reports the damage that loadRecords has found. Storage that refuses to read damaged data does not report it as a loss.
func (s *Server) checkRecords(context.Context) []health.Reason { return s.damaged }

// unchecked returns a warning if a health check has failed, because a check that could not finish may have missed a problem. It
// returns nothing if err is nil, or while the storage plugin is down, which is reported separately.
func (s *Server) unchecked(what string, err error) []health.Reason {
	if err == nil || errs.Is(err, errs.NotFound) || !s.store.Up() { // the subject of the check may just have been deleted
		return nil
	}
	problem := fmt.Sprintf("The station could not check %s: %s", what, health.Ended(errs.From(err).Text()))
	return []health.Reason{{Kind: health.ReasonPlugin, Grade: health.Warning, Problem: problem}}
}

func (s *Server) createTokens() part {
	local := s.table("tokens")
	var table token.Table = local
	if s.config.node != nil {
		table = s.config.node.Registry.Tokens()
	}
	s.Tokens = token.NewManager(table)
	return part{load: func(ctx context.Context) error { return s.loadTable(ctx, "tokens", local, table) }}
}
