//go:build slow || soak

package cluster_test

import (
	"net/http"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// post calls an object on the running stations in round-robin order, starting at index turn, until the result is not retryable.
func post(c *stationtest.Cluster, turn int, object string) (a stationtest.Result) {
	up := c.Running()
	for end := time.Now().Add(stationtest.Patience); time.Now().Before(end); turn++ {
		a = c.Request(http.MethodPost, up[turn%len(up)], "/objects/"+object, "")
		if !a.Retryable() {
			break
		}
	}
	return a
}
