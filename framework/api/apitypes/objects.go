package apitypes

import (
	"encoding/json"
	"reflect"

	"github.com/dbbasic/station/sdk/id"
)

// RestoreUnfinishedHeader comes with the first page of an ObjectList while a restore is unfinished, because objects may be missing.
const RestoreUnfinishedHeader = "X-Restore-Unfinished"

// ObjectList is a page of objects, sorted by ID.
type ObjectList struct {
	OK
	Objects    []Object `json:"objects"`
	Count      int      `json:"count"` // objects on this page
	NextCursor string   `json:"next_cursor,omitzero"`
	Disk       *Disk    `json:"disk,omitzero"` // only with sizes=true
}

// Object is an item in an ObjectList.
type Object struct {
	ObjectID id.Object `json:"object_id"`
	Script
	*ObjectDetails        // only with details=true
	Size           *int64 `json:"size,omitzero"` // with sizes=true: estimated disk usage on the responding station
}

// Script identifies the script that an object runs.
type Script struct {
	Path    string `json:"path"` // relative to the scripts folder
	File    string `json:"file"` // last element of Path
	Version uint64 `json:"version"`
}

// ObjectDetails holds the fields of an Object that are more expensive to collect.
type ObjectDetails struct {
	Description string     `json:"description,omitzero"` // declared by the script; omitted until the script is loaded
	ChangedAt   Time       `json:"changed_at,omitzero"`  // when the live version was saved
	Home        id.Station `json:"home"`
	Queued      *int       `json:"queued,omitzero"` // waiting calls; omitted if the home is unreachable
}

// ModuleList lists the modules and the embedded files in lib/, sorted by ID.
type ModuleList struct {
	OK
	Modules []Module `json:"modules"`
	Count   int      `json:"count"`
}

// Module is an item in a ModuleList.
type Module struct {
	ObjectID id.Object `json:"object_id"`
	Script
	UserCount int          `json:"user_count"` // objects that use the module, directly or through another module
	Users     []ModuleUser `json:"users"`      // the first 1,000 of those objects
}

// ModuleUser is an object that uses a module.
type ModuleUser struct {
	ObjectID      id.Object `json:"object_id"`
	ModuleVersion uint64    `json:"module_version"` // the version of the module that the object runs with
}

// Disk describes the file system of the data folder.
type Disk struct {
	Free  uint64 `json:"free"`
	Total uint64 `json:"total"`
}

// ObjectConfirmation confirms a change to an object.
type ObjectConfirmation struct {
	Confirmation
	ObjectID id.Object `json:"object_id"`
}

// MetadataResponse describes an object.
type MetadataResponse struct {
	OK
	Metadata Metadata `json:"metadata"`
}

// Metadata combines a script's declarations with the station's own information about the object.
type Metadata struct {
	Declared Extra `json:"-"` // the script's `object` table; its entries cannot override the fields below

	Methods            []string     `json:"methods"`         // HTTP methods accepted at "/"
	Routes             []string     `json:"routes,omitzero"` // patterns of the other paths
	ObjectID           id.Object    `json:"object_id"`
	SourcePath         string       `json:"source_path"`    // relative to the scripts folder
	SourceVersion      uint64       `json:"source_version"` // 0 if no version has ever loaded
	Hash               string       `json:"hash"`
	LogCount           uint64       `json:"log_count"` // at most 1,000
	LogCountTruncated  bool         `json:"log_count_truncated,omitzero"`
	VersionCount       uint64       `json:"version_count"`
	StateKeys          []string     `json:"state_keys"` // the first 1,000 keys
	StateKeysTruncated bool         `json:"state_keys_truncated,omitzero"`
	SourceError        *SourceError `json:"source_error,omitzero"`
}

// MarshalJSON implements json.Marshaler.
func (m Metadata) MarshalJSON() ([]byte, error) {
	type plain Metadata
	var reserved []string
	for field := range reflect.TypeFor[plain]().Fields() {
		if name, _ := FieldName(field); name != "-" {
			reserved = append(reserved, name)
		}
	}
	return marshalMerged(m.Declared.without(reserved), plain(m))
}

// UnmarshalJSON implements json.Unmarshaler.
func (m *Metadata) UnmarshalJSON(data []byte) (err error) {
	m.Declared, err = unmarshalSplit(data, m)
	return err
}

// SourceError explains why an object does not run the current contents of its script file.
type SourceError struct {
	Kind           string `json:"kind"`          // refused, conflict, pending, behind or broken
	Timestamp      Time   `json:"timestamp"`     // when the error first occurred
	Hash           string `json:"hash,omitzero"` // hash of the file's contents
	File           string `json:"file,omitzero"` // the script or one of its modules, relative to the scripts folder
	Line           int    `json:"line,omitzero"`
	Message        string `json:"message"`
	ServingVersion uint64 `json:"serving_version"` // the version that handles calls until the error is fixed; 0 if none
}

// ObjectStatus reports what an object is doing, and where.
type ObjectStatus struct {
	OK
	ObjectID  id.Object  `json:"object_id"`
	Running   bool       `json:"running"`         // a call is running or waiting
	Queued    int        `json:"queued"`          // waiting calls
	Warm      bool       `json:"warm"`            // the state is in memory
	Retries   int        `json:"retries"`         // calls retried because of a concurrent write, since startup
	Condition string     `json:"condition"`       // normal, frozen, state_lost or restore_unfinished
	Remedy    string     `json:"remedy,omitzero"` // what to do about the condition; omitted if that is normal
	Home      id.Station `json:"home"`
	HomeSince Time       `json:"home_since,omitzero"`
	Replicas  []Replica  `json:"replicas"` // one entry for each of the other stations

	// Usage is keyed by the name of the limit's setting: state, file_count or total_file_size. Unknown values are omitted.
	Usage map[string]Usage `json:"usage"`

	Instances *InstancesStatus `json:"instances,omitzero"` // only for a script with instances
	Tenant    *TenantStatus    `json:"tenant,omitzero"`    // only for a tenant
}

// TenantStatus describes a tenant's site.
type TenantStatus struct {
	URL           string   `json:"url,omitzero"`            // as objects.url returns it
	Domain        string   `json:"domain,omitzero"`         // the domain that the tenant claims
	DomainProblem string   `json:"domain_problem,omitzero"` // omitted if the domain is verified
	RecordName    string   `json:"record_name,omitzero"`    // the TXT record that the domain needs
	RecordValue   string   `json:"record_value,omitzero"`
	Mounted       []string `json:"mounted"` // the ID prefixes of the tenant's mounted instances
}

// Usage reports how much of a limit an object uses, in bytes or files.
type Usage struct {
	Used  int64 `json:"used"` // can exceed the limit, for example after the limit was lowered
	Limit int64 `json:"limit"`
}

// Replica reports how far an object's replica on another station lags behind.
type Replica struct {
	StationID      id.Station `json:"station_id"`
	MissingCommits *uint64    `json:"missing_commits,omitzero"` // omitted if the station has not reported its position
	IsIncomplete   bool       `json:"is_incomplete,omitzero"`   // the first copy has not finished
	IsDamaged      bool       `json:"is_damaged,omitzero"`      // the replica has lost data
	IsUnwritable   bool       `json:"is_unwritable,omitzero"`   // the station cannot write to the replica
}

// SourceRequest is a script to save, test or use as the draft of a dry run.
type SourceRequest struct {
	Code    *string           `json:"code"`
	Files   map[string]string `json:"files,omitzero"`   // contents of embedded files by name; unlisted files stay unchanged
	Modules map[string]string `json:"modules,omitzero"` // in a draft only: unsaved modules by path; code is then optional
	Path    string            `json:"path,omitzero"`    // script file for a new object; defaults to its ID plus ".lua"
	Message string            `json:"message,omitzero"` // at most 4,096 bytes
	Force   bool              `json:"force,omitzero"`   // go back past a migration, or risk the loss of instances
	Discard bool              `json:"discard,omitzero"` // migrate data even if it cannot be saved first
}

// Source is an object's live script.
type Source struct {
	OK
	ObjectID id.Object         `json:"object_id"`
	Source   string            `json:"source"`
	Files    map[string]string `json:"files,omitzero"` // contents of the files embedded from the script's folder, by name
	Version  uint64            `json:"version"`
	Hash     string            `json:"hash"`
	Warnings []ScriptWarning   `json:"warnings,omitzero"`
}

// SourceSaved confirms that a version is live.
type SourceSaved struct {
	Confirmation
	VersionID uint64          `json:"version_id"`
	ObjectID  id.Object       `json:"object_id"`
	Warnings  []ScriptWarning `json:"warnings,omitzero"`
	Notes     []DeployNote    `json:"notes,omitzero"`
}

// ScriptWarning describes a likely mistake that does not prevent a script from loading. A response lists at most 100 warnings, sorted by
// file and line.
type ScriptWarning struct {
	File    string `json:"file"` // the script, or one of its modules or embedded files; relative to the scripts folder
	Line    int    `json:"line"`
	Message string `json:"message"`
}

// VersionList is a page of an object's versions, newest first.
type VersionList struct {
	OK
	ObjectID   id.Object `json:"object_id"`
	Versions   []Version `json:"versions"`
	Count      int       `json:"count"` // versions on this page
	NextCursor string    `json:"next_cursor,omitzero"`
}

// Version describes a saved version of a script.
type Version struct {
	VersionID uint64 `json:"version_id"` // starts at 1
	Timestamp Time   `json:"timestamp"`
	Author    string `json:"author"`
	Message   string `json:"message"`
	Hash      string `json:"hash"`

	Modules map[id.Object]uint64 `json:"modules,omitzero"` // the versions of the modules that this version runs with
}

// VersionResponse holds one version with its source.
type VersionResponse struct {
	OK
	ObjectID id.Object     `json:"object_id"`
	Version  VersionSource `json:"version"`
}

// VersionSource is a Version with its source.
type VersionSource struct {
	Version
	Content string            `json:"content"`
	Files   map[string]string `json:"files,omitzero"` // as in Source
}

// RollbackRequest saves an earlier version as the newest one.
type RollbackRequest struct {
	VersionID json.Number `json:"version_id"` // a string of digits is also accepted
	Message   string      `json:"message,omitzero"`
	Force     bool        `json:"force,omitzero"`   // go back past a migration, or risk the loss of instances
	Discard   bool        `json:"discard,omitzero"` // migrate data even if it cannot be saved first
	DryRun    bool        `json:"dry_run,omitzero"` // make the checks, but change nothing
}

// RolledBack confirms a rollback, or describes it in a dry run.
type RolledBack struct {
	Confirmation
	VersionID    uint64    `json:"version_id"`     // the version that was rolled back to
	NewVersionID uint64    `json:"new_version_id"` // the version that is live now; 0 in a dry run
	OldVersionID uint64    `json:"old_version_id"` // the version that was live before; 0 if the object was out of service
	ObjectID     id.Object `json:"object_id"`
	Unchanged    bool      `json:"unchanged,omitzero"`     // the live version already had this code, so no version was created
	OlderModules []string  `json:"older_modules,omitzero"` // paths of the modules for which the object now uses an older version

	Notes []DeployNote `json:"notes,omitzero"`
}

// TestReport holds the results of a script's tests. The request succeeds even if tests fail.
type TestReport struct {
	OK
	ObjectID  id.Object       `json:"object_id"`
	TestCount int             `json:"test_count"`
	Passed    int             `json:"passed"`
	Failed    int             `json:"failed"`
	Skipped   int             `json:"skipped"`
	Results   []TestResult    `json:"results"` // in the order in which the tests ran
	Warnings  []ScriptWarning `json:"warnings,omitzero"`
}

// TestResult is the result of one test.
type TestResult struct {
	Name       string     `json:"name"`
	Status     string     `json:"status"` // passed, failed or skipped
	DurationMS float64    `json:"duration_ms"`
	Error      string     `json:"error,omitzero"`  // why the test failed
	Reason     string     `json:"reason,omitzero"` // why the test was skipped
	Code       string     `json:"code,omitzero"`   // the error code
	Line       int        `json:"line,omitzero"`
	Traceback  string     `json:"traceback,omitzero"`
	Log        []LogEntry `json:"log"`                  // oldest first
	LogOmitted int        `json:"log_omitted,omitzero"` // entries dropped from the start of a long log
}
