//go:build external

package httpapi_test

import (
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// TestPublicListenerThroughNginx repeats TestPublicListener through nginx, configured with only a proxy_pass directive.
func TestPublicListenerThroughNginx(t *testing.T) {
	checkVisitors(t, func(s *stationtest.Station) {
		client := stationtest.ThroughNginx(t, "server { listen 80; location / { proxy_pass "+s.PublicURL+"; } }")
		visit(t, s, client, "http://example.com")
	})
}
