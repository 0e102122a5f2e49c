//go:build slow || soak

package cluster_test

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// writeScript writes a file to a member's scripts folder.
func writeScript(m *stationtest.Member, t *testing.T, name, text string) {
	t.Helper()
	name = filepath.Join(m.Scripts(), name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, []byte(text), 0o600)); err != nil {
		t.Fatal(err)
	}
}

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
