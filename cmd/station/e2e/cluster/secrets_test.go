//go:build slow || soak

package cluster_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestSecretsDiffer checks that every station names the secrets that are not the same on all stations.
func TestSecretsDiffer(t *testing.T) {
	t.Parallel()
	c := stationtest.NewCluster(t, 1, "STATION_SECRETS=SAME_KEY,PASS_KEY,API_KEY", "SAME_KEY=value1", "PASS_KEY=value2", "API_KEY=value3")
	c.Env = append(c.Env, "PASS_KEY=value4", "API_KEY=")
	c.Add(t)
	const want = `"The secret API_KEY is set on station1, but not on station2. The secret PASS_KEY differs between station1 and station2."`
	for _, m := range c.Members {
		testenv.Until(t, m.ID+" reports the secrets", func() bool {
			return strings.Contains(c.Request(http.MethodGet, m, "/health/summary", "").Body, want)
		})
	}
}
