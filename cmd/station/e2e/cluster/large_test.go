//go:build slow || soak

package cluster_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestClusterLargeObject checks that a replica catches up with an object that must be sent in several parts and can then run the object.
func TestClusterLargeObject(t *testing.T) {
	rows := testenv.Size(50_000, 1_000_000)
	c := stationtest.NewCluster(t, 2)
	first := &stationtest.Station{Process: c.Members[0].Process, T: t}
	first.Restore("", stationtest.LargeBackup(rows))
	lastRow := func(m *stationtest.Member) bool {
		r := c.Request(http.MethodGet, m, fmt.Sprint("/objects/large?n=", rows-1), "")
		return r.Status == http.StatusOK && strings.Contains(r.Body, `"paid":false`)
	}
	testenv.Until(t, "the object runs", func() bool { return lastRow(c.Members[0]) })
	took := testenv.Until(t, "the replica is complete", func() bool {
		return c.Digest(c.Members[1], "large") == c.Digest(c.Members[0], "large")
	})
	t.Logf("the replica of %d rows was complete after %v", rows, took)
	c.Move(t, "large", c.Members[1])
	testenv.Until(t, "the object runs on its new home", func() bool { return lastRow(c.Members[1]) })
}
