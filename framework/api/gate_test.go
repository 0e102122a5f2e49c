package api

import (
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/cluster/lease"
)

func newTestGate(t *testing.T, s Serving) *Gate {
	log := slog.New(slog.DiscardHandler)
	return NewGate(log, "b", "station.example.com", s, lease.NewCandidate("b", time.Second, t.TempDir(), log))
}

func TestClosedGate(t *testing.T) {
	const reason = "This station is starting."
	for _, c := range []struct {
		public      bool
		method, url string
		status      int
		contains    string
	}{
		{false, "GET", "http://localhost/health", 200, reason},
		{false, "GET", "http://localhost/health/ready", 503, reason},
		{false, "GET", "http://localhost/health/summary", 200, reason},
		{false, "POST", "http://localhost/objects/counter", 503, reason},
		{false, "POST", "http://localhost/health", 503, reason},
		{false, "GET", "http://shop.localhost/health", 503, `"code":"no_lease"`},
		{false, "GET", "http://rebound.example.com/health/summary", 503, `"code":"no_lease"`},
		{true, "GET", "http://10.0.0.5/health", 200, `"ready":false`},
		{true, "GET", "http://10.0.0.5/health/ready", 503, `"code":"not_ready"`},
		{true, "GET", "http://station.example.com/health/ready", 503, `"code":"not_ready"`},
		{true, "GET", "http://station.example.com/health/status", 503, `"code":"no_lease"`},
		{false, "GET", "http://localhost/health/status", 503, reason},
		{true, "GET", "http://10.0.0.5/health/summary", 503, `"code":"no_lease"`},
		{true, "GET", "http://shop.example.com/health", 503, `"code":"no_lease"`},
	} {
		gate := newTestGate(t, Serving{ObjectsOnly: c.public})
		gate.Open(http.NotFoundHandler(), func() bool { return false })
		w := httptest.NewRecorder()
		gate.ServeHTTP(w, httptest.NewRequest(c.method, c.url, nil))
		body := w.Body.String()
		if w.Code != c.status || !strings.Contains(body, c.contains) || c.contains != reason && strings.Contains(body, reason) {
			t.Errorf("%+v: got %d %s", c, w.Code, body)
		}
		if strings.Contains(body, `"no_lease"`) && w.Header().Get("Retry-After") != "1" {
			t.Errorf("%+v: Retry-After is missing", c)
		}
	}
}

func TestGateWithholdsResponsesAfterTheLease(t *testing.T) {
	var valid bool
	serve := func(h http.HandlerFunc) (w *httptest.ResponseRecorder, aborted any) {
		defer func() { aborted = recover() }()
		gate := newTestGate(t, Serving{})
		valid, w = true, httptest.NewRecorder()
		gate.Open(h, func() bool { return valid })
		gate.ServeHTTP(w, httptest.NewRequest("GET", "http://localhost/objects/counter", nil))
		return w, nil
	}

	w, _ := serve(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Set-Cookie", "stale")
		valid = false
		_, _ = io.WriteString(w, "stale")
	})
	if w.Code != http.StatusGatewayTimeout || strings.Contains(w.Body.String()+w.Header().Get("Set-Cookie"), "stale") {
		t.Errorf("late response: got %d %v %s, want only a 504", w.Code, w.Header(), w.Body)
	}

	w, _ = serve(func(w http.ResponseWriter, _ *http.Request) {
		valid = false
		http.Error(w, "nothing was changed", http.StatusServiceUnavailable)
	})
	if w.Code != http.StatusServiceUnavailable || w.Body.String() != "nothing was changed\n" {
		t.Errorf("late 503: got %d %s, want it unchanged", w.Code, w.Body)
	}

	w, aborted := serve(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "fresh")
		_ = http.NewResponseController(w).Flush()
		valid = false
		_, _ = io.WriteString(w, "stale")
	})
	if !w.Flushed || w.Body.String() != "fresh" || aborted == nil {
		t.Errorf("stream: got %q, flushed %v, panic %v; want the first part and an abort", w.Body, w.Flushed, aborted)
	}
}
