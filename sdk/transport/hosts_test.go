package transport_test

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/transport"
)

// TestHostNames checks that a transport can list the host names, and that a client cannot.
func TestHostNames(t *testing.T) {
	want := []string{"station.example.com", "2001:db8::1"}
	var failure error
	station := transport.WithHostNames(http.NotFoundHandler(), func(context.Context) ([]string, error) { return want, failure })
	if got, err := transport.HostNames(t.Context(), station); err != nil || !slices.Equal(got, want) {
		t.Errorf("HostNames = %q, %v; want %q", got, err, want)
	}
	if res := transport.Do(station, httptest.NewRequest(http.MethodOptions, "*", nil), 100); res.Status != http.StatusNotFound {
		t.Errorf("a client's OPTIONS * got %d %q, want 404", res.Status, res.Body)
	}
	failure = errors.New("still loading")
	if got, err := transport.HostNames(t.Context(), station); err == nil || !strings.Contains(err.Error(), "still loading") {
		t.Errorf("HostNames = %q, %v; want the station's error", got, err)
	}
}
