package pluginhost

import (
	"context"
	"sync"
	"time"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/plugin"
)

// metricsTimeout is how long a plugin may take to report its metrics.
const metricsTimeout = 2 * time.Second

// Report holds a plugin's status and metrics.
type Report struct {
	Status  Status
	Metrics []plugin.Metric // validated by plugin.CheckMetrics
	Runtime plugin.Runtime
	Err     error // why there are no metrics: the plugin is down, did not respond, or sent invalid metrics
}

// Reports requests the metrics of all plugins concurrently and returns them in the same order as Plugins. If a plugin does not respond
// within two seconds, its report contains an error. The other reports are unaffected.
func (h *Host) Reports(ctx context.Context) []Report {
	h.mu.Lock()
	list := append([]*Supervisor(nil), h.supervisors...)
	h.mu.Unlock()
	reports := make([]Report, len(list))
	var all sync.WaitGroup
	for i, s := range list {
		all.Go(func() { reports[i] = s.report(ctx) })
	}
	all.Wait()
	return reports
}

func (s *Supervisor) report(ctx context.Context) Report {
	s.mu.Lock()
	r, p := Report{Status: s.status}, s.current
	s.mu.Unlock()
	if p == nil {
		r.Err = errs.New(errs.Unavailable, "", "The plugin is down.")
		return r
	}
	ctx, cancel := context.WithTimeout(ctx, metricsTimeout)
	defer cancel()
	r.Metrics, r.Runtime, r.Err = p.common.FetchMetrics(ctx)
	if r.Err != nil {
		r.Metrics = nil
	}
	return r
}
