package pluginhost_test

import (
	"context"
	"errors"
	"syscall"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/pluginhost"
	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestReports checks that a plugin that hangs or reports invalid metrics causes an error only in its own report, and that a hang
// delays the other reports by two seconds.
func TestReports(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	var a, b, c pluginhost.Storage
	supervise(t, h, "ok", a.Use(config))
	supervise(t, h, "hangs in Metrics", b.Use(config))
	supervise(t, h, "invalid metrics", c.Use(config)).Status()
	var reports []pluginhost.Report
	// On a busy machine, two seconds may not be enough even for a responsive plugin.
	testenv.Until(t, "the responsive plugins report in time", func() bool {
		began := time.Now()
		reports = h.Reports(t.Context())
		if took := time.Since(began); took < 2*time.Second || took > 20*time.Second {
			t.Errorf("Reports took %v, want about 2 s", took)
		}
		return len(reports) != 3 || reports[0].Err == nil && errs.Is(reports[2].Err, errs.Invalid)
	})
	if len(reports) != 3 {
		t.Fatalf("got %d reports, want 3", len(reports))
	}
	if r := reports[0]; r.Err != nil || len(r.Metrics) == 0 || r.Runtime.Goroutines == 0 || r.Status.PID == 0 {
		t.Errorf("healthy plugin: got %+v, want metrics", r)
	}
	if r := reports[1]; r.Err == nil || r.Metrics != nil {
		t.Errorf("hanging plugin: got %+v, want an error", r)
	}
	if r := reports[2]; !errs.Is(r.Err, errs.Invalid) || r.Metrics != nil {
		t.Errorf("invalid metrics: got %+v, want Invalid", r)
	}
}

// TestReportsWhileDown checks that requesting a report fails immediately while the plugin is down.
func TestReportsWhileDown(t *testing.T) {
	h := newHost(t)
	var s pluginhost.Storage
	use := s.Use(config)
	up, begun := use.Up, false
	use.Up = func(ctx context.Context, p *pluginhost.Plugin) error {
		if begun {
			return errors.New("it starts only once")
		}
		begun = true
		return up(ctx, p)
	}
	kill(t, supervise(t, h, "ok", use).Status().PID, syscall.SIGKILL)
	testenv.Until(t, "the plugin is down", func() bool { return status(t, h).PID == 0 })
	for tries := 1; ; tries++ {
		began := time.Now()
		r := h.Reports(t.Context())
		took := time.Since(began)
		if len(r) != 1 || !errs.Is(r[0].Err, errs.Unavailable) || r[0].Status.PID != 0 {
			t.Errorf("got %+v after %v, want Unavailable", r, took)
		}
		if took < time.Second {
			return
		}
		if tries == 3 { // three slow attempts in a row cannot be blamed on machine load
			t.Fatalf("Reports took %v, want less than 1 s", took)
		}
	}
}
