package server

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"

	"github.com/dbbasic/station/framework/backup/schedule"
	"github.com/dbbasic/station/framework/reserved"
	"github.com/dbbasic/station/framework/sources"
	"github.com/dbbasic/station/sdk/errs"
)

// createBackupSchedule sets s.BackupSchedule. A standalone station keeps the schedule's state in storage, and a cluster keeps it in
// the registry.
func (s *Server) createBackupSchedule() {
	s.scheduleTable = reserved.NewTable(s.store, s.Kernel.Clock, s.config.Station, "backups")
	o := schedule.Options{
		Settings: s.config.Backup,
		ReadOnly: s.outgoing.Off,
		Station:  s.config.Station,
		Log:      s.log,
		Cluster:  s.Cluster,
		Table:    s.scheduleTable,
		Create:   s.createScheduledBackup,
		IsEmpty: func(ctx context.Context) bool {
			all, err := s.Sources.Archives.Inventory(ctx)
			return err == nil && len(all) == 0 // after an error, the backup fails too and reports it
		},
	}
	if s.member != nil {
		o.Table = s.member.Node.Registry.Backups()
	}
	s.BackupSchedule = schedule.New(o)
}

// openBackupSchedule loads the schedule's state. A station that is creating a cluster copies its state to the registry so that the cluster
// continues that station's series of backups.
func (s *Server) openBackupSchedule(ctx context.Context) error {
	if s.member != nil && !s.config.founder {
		return nil
	}
	err := sources.Retry(ctx, func() error { return s.scheduleTable.Load(ctx) })
	if records := s.scheduleTable.Records(); s.member != nil && len(records) > 0 {
		err = sources.Retry(ctx, func() error {
			return s.member.Node.Registry.Backups().Update(ctx, func(map[string]json.RawMessage) (map[string]json.RawMessage, error) {
				return records, nil
			})
		})
	}
	if errs.Is(err, errs.Corrupt) { // the sites must keep running, and the schedule reports that it fails
		s.log.Error("the stored state of the backup schedule is damaged", "error", err)
		return nil
	}
	if err != nil {
		return fmt.Errorf("loading the state of the backup schedule: %w", err)
	}
	return nil
}

// startBackupSchedule makes scheduled backups until ctx ends. The stop function cancels a running backup and waits for it.
func (s *Server) startBackupSchedule(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { s.BackupSchedule.Run(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}
