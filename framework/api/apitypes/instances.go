package apitypes

import "github.com/dbbasic/station/sdk/id"

// InstancesStatus describes a script's instances, and the background update that applies new migrations, schedules and options to them.
type InstancesStatus struct {
	Count     int64             `json:"count"`
	Max       int64             `json:"max"`
	PerTenant bool              `json:"per_tenant,omitzero"` // max applies to each tenant separately
	Updating  bool              `json:"updating"`
	Visited   int               `json:"visited"`  // instances that the current or last update has visited
	Failed    int               `json:"failed"`   // instances that cannot be updated
	Failures  []RefusedInstance `json:"failures"` // the first ten of them
}

// InstancesVisited is the result of applying an operation to one page of a script's instances.
type InstancesVisited struct {
	OK
	ObjectID    id.Object         `json:"object_id"` // the script
	Total       int64             `json:"total"`     // the number of instances before this page
	Changed     int               `json:"changed"`
	Unchanged   int               `json:"unchanged"`
	Refused     int               `json:"refused"`
	Refusals    []RefusedInstance `json:"refusals"`              // the first ten
	RequestID   string            `json:"request_id,omitzero"`   // for an undo, the request ID of its changes in every instance
	DeletedKeys int               `json:"deleted_keys,omitzero"` // for an undo, the number of keys that it deletes
	Skipped     int               `json:"skipped,omitzero"`      // for an undo, the number of conflicts that it skips
	Warnings    CountedWarnings   `json:"warnings,omitzero"`     // for an undo
	Reverse     string            `json:"reverse,omitzero"`      // for an undo, the command that reverses it
	NextCursor  string            `json:"next_cursor,omitzero"`
}

// CountedWarnings holds the warnings of many instances, by RevertWarning.Code.
type CountedWarnings map[string]CountedWarning

// CountedWarning is the number of warnings with one code, and an example.
type CountedWarning struct {
	Count    int       `json:"count"`
	ObjectID id.Object `json:"object_id"`
	Message  string    `json:"message"`
}

// Add counts w together with the earlier warnings that have the given code.
func (all CountedWarnings) Add(code string, w CountedWarning) {
	w.Count += all[code].Count
	all[code] = w
}

// RefusedInstance is an instance for which an operation failed.
type RefusedInstance struct {
	ObjectID id.Object `json:"object_id"`
	Error    string    `json:"error"`
}
