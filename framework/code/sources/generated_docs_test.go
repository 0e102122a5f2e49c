package sources_test

import (
	"testing"

	"github.com/dbbasic/station/framework/api/docsite/docstest"
	"github.com/dbbasic/station/framework/backup/archives"
	"github.com/dbbasic/station/framework/code/sources"
	"github.com/dbbasic/station/framework/code/sources/scripttest"
)

// TestGeneratedDocs checks the documented limits on tests, dry runs and exports.
func TestGeneratedDocs(t *testing.T) {
	docstest.Limits(t, "operations", []docstest.Limit{
		{
			"Time for all tests of a script, including waiting",
			docstest.Duration(sources.TestTime) + ", or `limits.call_time` if that is longer", "The remaining tests fail with `not_run`",
		},
		{"Scripts whose tests run concurrently", docstest.Count(sources.TestRuns), "Further requests wait"},
		{"Data that one test and its calls write, upload and log", docstest.Size(scripttest.MaxWritten), "The test fails"},
		{"Concurrent dry runs", "Half the number of CPUs", "Further requests wait"}, // maxDryRuns depends on the machine
		{"Concurrent exports", docstest.Count(archives.MaxExports), "`busy` (429)"},
	})
}
