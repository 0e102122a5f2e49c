//go:build external

package httpapi_test

import (
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// TestPublicListenerThroughNginx repeats TestPublicListener through an nginx that has nothing but a proxy_pass.
func TestPublicListenerThroughNginx(t *testing.T) {
	checkVisitors(t, func(s *stationtest.Station) {
		client := stationtest.ThroughNginx(t, "server { listen 80; location / { proxy_pass "+s.PublicURL+"; } }")
		visit(t, client, "http://example.com")
	})
}
