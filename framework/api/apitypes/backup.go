package apitypes

import "github.com/dbbasic/station/sdk/id"

// RestoreEvent is an event in the response to a restore. The last event has either Result or Error.
type RestoreEvent struct {
	Saving      bool `json:"saving,omitzero"`      // the station is still saving the objects that it will replace
	Replicating bool `json:"replicating,omitzero"` // the objects are restored, and other stations are copying them
	Done        int  `json:"done"`                 // number of objects saved, restored or replicated so far
	Total       int  `json:"total"`                // number of objects to restore

	Preview *RestoreResult `json:"preview,omitzero"` // what a dry run would return; only in the first event
	Result  *RestoreResult `json:"result,omitzero"`
	Error   *Error         `json:"error,omitzero"`
}

// RestoreResult reports what a restore changed or, for a dry run, which objects would be restored.
type RestoreResult struct {
	BackupTime Time             `json:"backup_time"`
	Objects    []RestoredObject `json:"objects"`
	Modules    []RestoredModule `json:"modules"`           // modules whose file differed from the backup; empty for a dry run
	Missing    []BackupFailure  `json:"missing"`           // what the backup lacks of the selected objects
	Warnings   []string         `json:"warnings,omitzero"` // the result does not repeat those of the preview

	SavedAs string `json:"saved_as,omitzero"` // the ID of the backup that holds the objects as they were before the restore
	Reverse string `json:"reverse,omitzero"`  // the command that restores that backup
}

// RestoredObject is one object in a RestoreResult.
type RestoredObject struct {
	ObjectID      id.Object    `json:"object_id"`
	Replaced      bool         `json:"replaced"`                // an object with this ID existed
	Deleted       bool         `json:"deleted,omitzero"`        // the object does not exist afterward, as at the time of the backup
	Removed       bool         `json:"removed,omitzero"`        // the object has no script file, as in the backup
	WithheldHosts []string     `json:"withheld_hosts,omitzero"` // host names that the script declares but the object does not serve
	RenumberedBy  uint64       `json:"renumbered_by,omitzero"`  // amount added to the numbers of the versions that the station lacked
	PausedJobs    int          `json:"paused_jobs,omitzero"`    // waiting jobs and schedules
	Notes         []DeployNote `json:"notes,omitzero"`          // warnings about the script and the restored data
}

// RestoredModule is one module in a RestoreResult.
type RestoredModule struct {
	Path string `json:"path"`
	Kept bool   `json:"kept"` // the station's file was left as it is, because other objects use the module
}

// BackupFailure is an object or module that a station could not read for a backup.
type BackupFailure struct {
	Name    string `json:"name"`
	Message string `json:"message"`
	Lost    bool   `json:"lost,omitzero"` // only some of the data is missing
}
