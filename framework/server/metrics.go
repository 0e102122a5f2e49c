package server

import (
	"context"
	"runtime"

	"github.com/dbbasic/station/framework/observe/health"
	"github.com/dbbasic/station/framework/observe/metrics"
)

// Metrics gives what the station counts and measures, of its plugins too, in the text format of Prometheus.
func (h *Host) Metrics(ctx context.Context) ([]byte, error) {
	var p metrics.Page
	p.Calls(h.monitor.Calls)
	p.Commits(h.monitor.Commits)
	p.Gauge("station_info", "Always 1; which station this is, and the version of its program.", 1, "station", string(h.station), "version", h.Version)
	p.Gauge("station_start_time_seconds", "When the station was started, in seconds since 1970.", float64(h.started.UnixMilli())/1000)
	load := h.Kernel.Load()
	for _, g := range []struct {
		name, help string
		value      int
	}{
		{"station_objects", "Objects in service.", h.Sources.Count()},
		{"station_calls_waiting", "Calls that wait for their object.", load.Waiting},
		{"station_calls_waiting_max", "Length of the longest call queue of any object.", load.Longest},
		{"station_scripts_running", "Scripts that run.", load.Running},
		{"station_cpus", "CPUs that the kernel may use (GOMAXPROCS); halved while all calls are short.", runtime.GOMAXPROCS(0)},
		{"station_vms", "Lua VMs that are warm or run.", load.VMs},
		{"station_commits_pending_bytes", "Bytes of commits that storage has not acknowledged yet.", load.Unstored},
		{"station_warm_bytes", "Bytes that warm objects take, states and VMs.", load.Warm},
		{"station_warm_limit_bytes", "Bytes that warm objects may take before those that rest are made cold.", h.Kernel.Limits.Warm},
		{"station_script_memory_bytes", "Bytes of the budget of all scripts' memory that are in use.", int(h.budget.Used())},
		{"station_script_memory_limit_bytes", "Bytes of the budget of all scripts' memory.", int(h.budget.Limit())},
	} {
		p.Gauge(g.name, g.help, float64(g.value))
	}
	h.Cluster.AddMetrics(&p)
	health.Measure(ctx, h.plugins.Reports(ctx), h.log, &p)
	return p.Text()
}
