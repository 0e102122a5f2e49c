package apitypes

import "github.com/dbbasic/station/sdk/id"

// BackupList lists the backups that the station keeps, newest first.
type BackupList struct {
	OK
	Backups []Backup `json:"backups"`
	Latest  *Backup  `json:"latest,omitzero"` // the newest good backup in the list that has the requested object, if any

	Unreadable []string `json:"unreadable,omitzero"` // a sentence for each station or snapshot that is missing from the list

	Recoverable []TimeRange `json:"recoverable,omitzero"` // the periods that the destination's logs cover, oldest first
}

// TimeRange is a period of which "station recover" can recover any moment.
type TimeRange struct {
	From  Time `json:"from"`
	Until Time `json:"until"`
}

// ContinuousBackup describes the log of changes that a standalone station uploads to S3.
type ContinuousBackup struct {
	IntervalSeconds float64     `json:"interval_seconds"`
	Protected       bool        `json:"protected"`   // false while the log needs a new backup, for example after a crash
	LagSeconds      float64     `json:"lag_seconds"` // the age of the oldest change that cannot be recovered yet; 0 if there is none
	Recoverable     []TimeRange `json:"recoverable"` // oldest first
}

// Backup is a backup that the station keeps.
type Backup struct {
	BackupID  string `json:"backup_id"` // a file name, or the ID of a restic snapshot
	Timestamp Time   `json:"timestamp"` // when the backup started
	Size      int64  `json:"size"`      // before compression and deduplication
	State     string `json:"state"`     // good, degraded, incomplete or damaged
	Foreign   bool   `json:"foreign"`   // made by another station or before this station lost its data
	Replaced  bool   `json:"replaced"`  // holds what a restore replaced; is kept in the data folder for seven days, and is never the latest

	Inconsistent bool       `json:"inconsistent"`        // a restore can lose or repeat messages between objects
	Migration    bool       `json:"migration,omitzero"`  // the replaced objects were saved before a migration
	StationID    id.Station `json:"station_id,omitzero"` // in a list, a station that can read the backup
}

// BackupStatus describes the scheduled backups. Only Scheduled is present if no station has backup settings.
type BackupStatus struct {
	OK
	Scheduled    bool       `json:"scheduled"`           // false without backup settings, with no_jobs, and in rehearsal
	StationID    id.Station `json:"station_id,omitzero"` // the station that makes the backups
	Destination  string     `json:"destination,omitzero"`
	EverySeconds int64      `json:"every_seconds,omitzero"`
	KeepSeconds  int64      `json:"keep_seconds,omitzero"`
	Running      string     `json:"running,omitzero"` // backup, verify or restore

	LastGood    *Backup `json:"last_good,omitzero"`
	VerifiedAt  Time    `json:"verified_at,omitzero"`  // absent unless the last verification succeeded
	BackupError string  `json:"backup_error,omitzero"` // why the last backup failed
	VerifyError string  `json:"verify_error,omitzero"` // why the last verification failed

	Continuous *ContinuousBackup `json:"continuous,omitzero"` // absent unless the station writes a log
}
