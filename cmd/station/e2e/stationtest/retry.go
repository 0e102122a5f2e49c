package stationtest

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/testenv"
)

// Retryable reports whether a request changed nothing and may be sent again, because the station was busy or away.
func (a Result) Retryable() bool {
	switch a.Status {
	case 0:
		return strings.Contains(a.Body, "connection refused")
	case http.StatusServiceUnavailable:
		return true
	case http.StatusGatewayTimeout:
		return strings.Contains(a.Body, `"timeout"`)
	}
	return strings.Contains(a.Body, `"queue_timeout"`)
}

// Retry sends a request until its result is not retryable, and returns that result for the caller to check once.
// Polling for the expected result instead would hide a wrong response. Retry fails the test after Patience.
func (c *Cluster) Retry(t *testing.T, method string, m *Member, path, body string) Result {
	t.Helper()
	var result Result
	testenv.Eventually(t, m.ID+" accepts "+method+" "+path, func() error {
		result = c.Request(method, m, path, body)
		if result.Retryable() {
			return fmt.Errorf("got %d %s", result.Status, result.Body)
		}
		return nil
	})
	return result
}
