package api

import (
	"context"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/dbbasic/station/framework/api/apitypes"
	"github.com/dbbasic/station/framework/backup/schedule"
	"github.com/dbbasic/station/framework/model/instance"
	"github.com/dbbasic/station/sdk/id"
)

// listBackups serves GET /api/backups.
func (x backupHandler) listBackups(ctx context.Context, _ id.Object, p args) (*apitypes.BackupList, error) {
	object, selects := p["object"]
	only := instance.Selector(object)
	if err := only.Check(); selects && err != nil {
		return nil, err
	}
	all, err := x.BackupSchedule.List(ctx)
	if err != nil {
		return nil, err
	}
	if at := parseTime(p["at"]); !at.IsZero() {
		all.Backups = slices.DeleteFunc(all.Backups, func(b schedule.Backup) bool { return b.Time.After(at) && !schedule.IsReplaced(b.ID) })
	}
	list, backups := &apitypes.BackupList{Backups: convertAll(all.Backups, toBackup), Unreadable: all.Unreadable}, all.Scheduled()
	if all.Recoverable != nil {
		list.Recoverable = convertAll(all.Recoverable, toTimeRange)
	}
	if selects {
		found, err := x.BackupSchedule.Find(x.req.r.Context(), backups, only)
		if err != nil {
			return nil, err
		}
		backups = slices.DeleteFunc(backups, func(b schedule.Backup) bool { return b.ID != found[only] })
	}
	if latest := schedule.Latest(backups, time.Now()); latest != nil {
		list.Latest = new(toBackup(latest))
	}
	return list, nil
}

func toBackup(b *schedule.Backup) apitypes.Backup {
	return apitypes.Backup{
		BackupID:     b.ID,
		Timestamp:    apitypes.Time(b.Time),
		Size:         b.Size,
		State:        string(b.State),
		Foreign:      b.Foreign,
		Inconsistent: b.Inconsistent,
		Replaced:     schedule.IsReplaced(b.ID),
		Migration:    b.Migration,
		StationID:    b.Station,
	}
}

func toTimeRange(r *schedule.Range) apitypes.TimeRange {
	return apitypes.TimeRange{From: apitypes.Time(r.From), Until: apitypes.Time(r.Until)}
}

func toContinuous(s *schedule.Status) *apitypes.ContinuousBackup {
	if s.Continuous == nil {
		return nil
	}
	return &apitypes.ContinuousBackup{
		IntervalSeconds: s.Settings.SyncInterval.Seconds(),
		Protected:       s.Continuous.Protected,
		LagSeconds:      s.Continuous.Lag.Seconds(),
		Recoverable:     convertAll(s.Continuous.Recoverable, toTimeRange),
	}
}

// backupStatus serves GET /api/backups/status.
func (x backupHandler) backupStatus(ctx context.Context, _ id.Object, _ args) (*apitypes.BackupStatus, error) {
	s := x.BackupSchedule.Status(ctx)
	status := &apitypes.BackupStatus{
		Scheduled:    s.Station != "" && !s.ReadOnly,
		StationID:    s.Station,
		Destination:  s.Settings.To,
		EverySeconds: int64(s.Settings.Every / time.Second),
		KeepSeconds:  int64(s.Settings.Keep / time.Second),
		Running:      string(s.Running),
		VerifiedAt:   apitypes.Time(s.Verified),
		BackupError:  s.BackupError,
		VerifyError:  s.VerifyError,
		Continuous:   toContinuous(&s),
	}
	if s.Last != nil {
		status.LastGood = new(toBackup(s.Last))
	}
	return status, nil
}

// runBackup serves POST /api/backups.
func (x backupHandler) runBackup(ctx context.Context, _ id.Object, p args) (*apitypes.BackupStatus, error) {
	force := p.is("force")
	if force {
		x.req.entry.Detail = "forced"
	}
	return x.startBackupTask(ctx, func() error { return x.BackupSchedule.RequestBackup(force) })
}

// verifyBackups serves POST /api/backups/verify.
func (x backupHandler) verifyBackups(ctx context.Context, _ id.Object, _ args) (*apitypes.BackupStatus, error) {
	return x.startBackupTask(ctx, x.BackupSchedule.RequestVerification)
}

// startBackupTask starts a background task by calling start. It responds with the backup status from before the task started, which the
// client compares with later statuses to detect the task's result.
func (x backupHandler) startBackupTask(ctx context.Context, start func() error) (*apitypes.BackupStatus, error) {
	before, err := x.backupStatus(ctx, "", nil)
	if err != nil {
		return nil, err
	}
	if err := start(); err != nil {
		return nil, err
	}
	x.req.statusCode = http.StatusAccepted
	return before, nil
}

// restoreKept serves POST /api/restore. As with an uploaded backup, reading stops if the client disconnects.
func (x backupHandler) restoreKept(ctx context.Context, _ id.Object, p args) error {
	return x.BackupSchedule.Restore(x.req.r.Context(), p["backup_id"], func(r io.Reader) (all bool, err error) {
		return p["object"] == "" && !p.is("dry_run"), x.restoreFrom(ctx, r, p)
	})
}
