package transporthttp

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/sdk/transport"
)

// The tests that need an ACME server are in cmd/station/e2e/https.

// newTestSource returns a source for a station with the given host names.
func newTestSource(t *testing.T, dataDir string, names ...string) *acmeSource {
	t.Helper()
	station := transport.WithHostNames(nil, func(context.Context) ([]string, error) { return names, nil })
	s := &httpsSettings{dataDir: dataDir, directory: "https://ca.invalid/directory"}
	return newACMESource(t.Context(), slog.New(slog.DiscardHandler), s, &net.TCPAddr{}, &hostNames{station: station})
}

// TestBackoff checks the backoff between failed certificate orders.
func TestBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newTestSource(t, t.TempDir(), "a.example")
		for _, minutes := range []time.Duration{1, 2, 4, 8, 16, 30, 30} {
			a.recordFailure("a.example", errors.New("no"), time.Time{})
			time.Sleep(minutes*time.Minute - time.Second)
			early := a.permit(t.Context(), "a.example")
			time.Sleep(time.Second)
			if due := a.permit(t.Context(), "a.example"); early == nil || due != nil {
				t.Errorf("delay of %d minutes: got %v just before its end, and %v at its end", minutes, early, due)
			}
		}
	})
}

// TestFailedRenewal checks that a failed renewal is reported, but does not take the current certificate out of service.
func TestFailedRenewal(t *testing.T) {
	a := newTestSource(t, t.TempDir(), "a.example")
	event := map[string]any{"identifier": "a.example", "remaining": time.Hour, "error": errors.New("no route")}
	if err := errors.Join(a.onEvent(t.Context(), "cert_failed", event), a.permit(t.Context(), "a.example")); err != nil {
		t.Fatal(err)
	}
	a.recordHandshake("a.example", nil)
	got := a.check(t.Context(), []string{"a.example"})
	if len(got) != 1 || !got[0].Critical || !strings.Contains(got[0].Problem, "cannot be renewed: no route") {
		t.Errorf("got the problems %+v", got)
	}
}

// TestRenewalBackoff checks that visitors cannot make the station retry a failed renewal before the backoff has elapsed.
func TestRenewalBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newTestSource(t, t.TempDir(), "a.example")
		a.recordFailure("a.example", errors.New("no"), time.Now().Add(time.Hour))
		event := map[string]any{"identifier": "a.example"}
		early := a.onEvent(t.Context(), "cert_obtaining", event)
		time.Sleep(minBackoff)
		if due := a.onEvent(t.Context(), "cert_obtaining", event); early == nil || due != nil {
			t.Errorf("got %v during the delay, and %v at its end", early, due)
		}
	})
}

// TestUnwritableDataFolder checks that the health report includes an error that occurs before a certificate is ordered.
func TestUnwritableDataFolder(t *testing.T) {
	a := newTestSource(t, os.DevNull, "a.example")
	client, server := net.Pipe()
	defer client.Close() //nolint:errcheck // cannot fail
	if _, err := a.certificate(&tls.ClientHelloInfo{ServerName: "a.example", Conn: server}); err == nil {
		t.Fatal("got a certificate")
	}
	if got := a.check(t.Context(), []string{"a.example"}); len(got) != 1 || !strings.Contains(got[0].Problem, os.DevNull) {
		t.Errorf("got the problems %+v", got)
	}
}

// TestPublicAddress checks which certificate a client gets if it sends no server name.
func TestPublicAddress(t *testing.T) {
	a := newTestSource(t, t.TempDir())
	a.setNames([]string{"a.example", "2001:db8::1", "203.0.113.1", "203.0.113.2"})
	for local, want := range map[string]string{"10.0.0.5": "203.0.113.1", "203.0.113.2": "203.0.113.2", "fd00::5": "2001:db8::1"} {
		if got := a.publicAddress(&net.TCPAddr{IP: net.ParseIP(local)}).IP.String(); got != want {
			t.Errorf("connection to %s: got %s, want %s", local, got, want)
		}
	}
}
