package deploy

import (
	"testing"

	"github.com/dbbasic/station/framework/api/docsite/docstest"
	"github.com/dbbasic/station/framework/model"
)

// TestGeneratedDocs checks the documented limits on deployments.
func TestGeneratedDocs(t *testing.T) {
	docstest.Limits(t, "deployments", []docstest.Limit{
		{"Files in a release", docstest.Count(MaxFiles), "`too_large` (413)"},
		{"Total size of those files", docstest.Size(MaxSize) + "; `max_body` also applies", "`too_large` (413)"},
		{"A deployment's message", docstest.Size(MaxMessage), "`bad_release` (400)"},
		{"Releases that are checked concurrently", docstest.Count(maxChecks), "Further requests wait"},
		{"Failed checks that a plan lists", docstest.Count(maxProblems), "The rest are omitted"},
		{"Deployment records", docstest.Count(MaxKept) + ", and " + docstest.Size(maxKeptSize) + " in total",
			"The oldest are deleted, except those of the releases below"},
		{"Releases per project whose replaced static files are kept", docstest.Count(model.KeptReleases), "`nothing_to_roll_back` (409)"},
		{"Sources that `station pull` fetches", docstest.Size(maxTree), "`too_large` (413)"},
	})
}
