//go:build slow || soak

package httpapi_test

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// TestLoginCountsOversizedAttempts sends fields large enough to push the error page over the response limit. The attempts
// must still count.
func TestLoginCountsOversizedAttempts(t *testing.T) {
	t.Parallel()
	s, site, _ := stationtest.LaunchClub(t)
	for i, field := range []string{"back", "name"} {
		form := url.Values{"name": {"ada"}, "password": {"wrong horse"}}
		form.Set(field, strings.Repeat(`"`, 220_000)) // each quote takes five bytes when escaped
		header := map[string]string{"X-Forwarded-For": fmt.Sprint("192.0.2.", i)}
		attempts, status := 0, http.StatusUnauthorized
		for status == http.StatusUnauthorized && attempts <= 10 {
			status = stationtest.Send(t, stationtest.LoopbackClient(), "POST", site+"/login", form.Encode(), header).Status
			attempts++
		}
		if status != http.StatusTooManyRequests || attempts <= 10 {
			t.Errorf("with a long %s, attempt %d got %d", field, attempts, status)
		}
	}
	s.Shutdown()
}
