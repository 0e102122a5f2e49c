//go:build external

package httpapi_test

import (
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// TestPublicListenerThroughNginx repeats TestPublicListener through nginx, configured with only a proxy_pass directive.
func TestPublicListenerThroughNginx(t *testing.T) {
	t.Parallel()
	checkVisitors(t, func(s *stationtest.Station) {
		client := stationtest.ThroughNginx(t, "server { listen 80; location / { proxy_pass "+s.PublicURL+"; } }")
		visit(t, s, client, "http://example.com")
	})
}

// TestTokensThroughNginx repeats TestTokens with nginx in front of the public listener, both with and without the Host header.
func TestTokensThroughNginx(t *testing.T) {
	t.Parallel()
	m := newTokenMatrix(t)
	client := stationtest.ThroughNginx(t, `
server { listen 80 default_server; location / { proxy_pass `+m.PublicURL+`; } }
server {
  listen 80;
  server_name *.example.com;
  location / {
    proxy_pass `+m.PublicURL+`;
    proxy_set_header Host $host;
    proxy_set_header X-Forwarded-For $remote_addr;
  }
}`)
	m.check(client, ownName, m.atOwnName)
	m.check(client, siteName, m.atSite)
	m.check(client, "unknown.test", m.atPublicAddress)
	m.Shutdown()
}
