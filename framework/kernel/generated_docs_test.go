package kernel

import (
	"testing"

	"github.com/dbbasic/station/framework/api/docsite/docstest"
	"github.com/dbbasic/station/framework/model"
	"github.com/dbbasic/station/framework/model/memtable"
	"github.com/dbbasic/station/framework/model/migration"
)

// TestGeneratedDocs checks that the documented call limits and object data limits match the code.
func TestGeneratedDocs(t *testing.T) {
	l := DefaultLimits()
	docstest.Limits(t, "calls", []docstest.Limit{
		{
			"Duration of a call",
			docstest.Duration(l.Time) + " (`limits.call_time`)",
			"`time_limit` (504), or `queue_timeout` (429) if the call was still waiting or started after more than half of that time",
		},
		{"Time that a call waits for cold objects to load", docstest.Duration(model.MaxLoadWait), "`object_loading` (503)"},
		{"Time that a call waits for a migration", docstest.Duration(migration.MaxWait), "`migrating` (503)"},
		{"Cursor of a migration, as JSON", docstest.Size(migration.MaxCursor), "`cursor_limit` (500)"},
		{"Waiting calls per object, including changes that are not yet on disk", docstest.Count(l.Waiting), "`busy` (429)"},
		{"Objects in a call chain", docstest.Count(l.Depth), "`objects.call` returns `call_depth` (508)"},
		{
			"Data written by one call, plus " + docstest.Size(ChangeOverhead) + " per change or log entry",
			docstest.Size(l.Staged), "`staged_limit` (500)",
		},
		{"File content written by one call", docstest.Size(l.Files) + " (`limits.total_file_size`)", "`files_limit` (500)"},
		{"Time that a dry run spends on an object's migrations", docstest.Duration(migration.DryRunTime), "`dry_run_limit` (500)"},
		{"Data written by one dry run", docstest.Size(maxDryRunBytes), "`dry_run_limit` (500)"},
	})
	docstest.Limits(t, "objects", []docstest.Limit{
		{
			"State: keys and values, plus " + docstest.Size(memtable.KeyBytes(0, 0)) + " per key",
			docstest.Size(l.State) + " (`limits.state`)", "`state_limit` (500)",
		},
		{
			"Size of one file",
			docstest.Size(l.File) + " (`limits.file_size`)", "`file_limit` (500), or `file_too_large` (413) for an upload",
		},
		{"Total size of all files", docstest.Size(l.Files) + " (`limits.total_file_size`)", "`files_limit` (500)"},
		{"Number of files", docstest.Count(l.FileCount) + " (`limits.file_count`)", "`file_count_limit` (500)"},
	})
}
