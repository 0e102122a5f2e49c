package pluginhost_test

import (
	"context"
	"errors"
	"syscall"
	"testing"
	"time"

	"github.com/dbbasic/station/framework/pluginhost"
	"github.com/dbbasic/station/sdk/errs"
)

// A plugin that hangs, or reports nonsense, costs its own report and two seconds.
func TestReports(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	var a, b, c pluginhost.Storage
	supervise(t, h, "well", a.Use(config))
	supervise(t, h, "silent about its metrics", b.Use(config))
	supervise(t, h, "unsound metrics", c.Use(config)).Status()
	var reports []pluginhost.Report
	until(t, "the plugins that answer do so in time", func() bool { // on a busy machine two seconds may not be enough for them
		began := time.Now()
		reports = h.Reports(t.Context())
		if took := time.Since(began); took < 2*time.Second || took > 20*time.Second {
			t.Errorf("the reports took %v: one plugin hangs, for which 2 s are waited", took)
		}
		return len(reports) != 3 || reports[0].Err == nil && errs.Is(reports[2].Err, errs.Invalid)
	})
	if len(reports) != 3 {
		t.Fatalf("%d reports", len(reports))
	}
	if r := reports[0]; r.Err != nil || len(r.Metrics) == 0 || r.Runtime.Goroutines == 0 || r.Status.PID == 0 {
		t.Errorf("a plugin that is well reports %+v", r)
	}
	if r := reports[1]; r.Err == nil || r.Metrics != nil {
		t.Errorf("a plugin that hangs reports %+v", r)
	}
	if r := reports[2]; !errs.Is(r.Err, errs.Invalid) || r.Metrics != nil {
		t.Errorf("a plugin whose metrics are not sound reports %+v", r)
	}
}

// A plugin that is down reports nothing at once.
func TestReportsOfThePluginThatIsDown(t *testing.T) {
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
	kill(t, supervise(t, h, "well", use).Status().PID, syscall.SIGKILL)
	until(t, "it is down", func() bool { return status(t, h).PID == 0 })
	for tries := 1; ; tries++ {
		began := time.Now()
		r := h.Reports(t.Context())
		took := time.Since(began)
		if len(r) != 1 || !errs.Is(r[0].Err, errs.Unavailable) || r[0].Status.PID != 0 {
			t.Errorf("%+v after %v", r, took)
		}
		if took < time.Second {
			return
		}
		if tries == 3 { // what is late three times in a row does it by itself
			t.Fatalf("nothing was reported after %v", took)
		}
	}
}
