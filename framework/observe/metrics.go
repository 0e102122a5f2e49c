package observe

import (
	"context"
	"runtime"

	"github.com/dbbasic/station/framework/observe/health"
	"github.com/dbbasic/station/framework/observe/metrics"
)

// Metrics returns the metrics of the station and its plugins in the Prometheus text format.
func (v *Views) Metrics(ctx context.Context) ([]byte, error) {
	var p metrics.Page
	p.Calls(v.Monitor.Calls)
	p.Commits(v.Monitor.Commits)
	p.Gauge("station_info", "Station ID and build version. The value is always 1.", 1,
		"station", string(v.Station), "version", v.Version)
	p.Gauge("station_start_time_seconds", "Start time of the station in seconds since the Unix epoch.", float64(v.started.UnixMilli())/1000)
	load := v.Kernel.Load()
	for _, g := range []struct {
		name, help string
		value      int
	}{
		{"station_objects", "Number of objects in service.", v.Sources.Count()},
		{"station_calls_waiting", "Number of queued calls across all objects.", load.Waiting},
		{"station_calls_waiting_max", "Length of the longest call queue of any object.", load.Longest},
		{"station_scripts_running", "Number of scripts currently running.", load.Running},
		{"station_cpus", "Number of CPUs available to the kernel (GOMAXPROCS); halved while all calls are short.", runtime.GOMAXPROCS(0)},
		{"station_vms", "Number of cached or running Lua VMs.", load.VMs},
		{"station_commits_pending_bytes", "Size in bytes of the commits that storage has not acknowledged yet.", load.PendingBytes},
		{"station_warm_bytes", "Memory used by the state and VMs of warm objects, in bytes.", load.Warm},
		{"station_warm_limit_bytes", "Memory budget for warm objects in bytes, not counting the largest object.", v.Kernel.Limits.Warm},
		{"station_listeners", "Number of clients that are receiving live updates.", v.Listeners.Open()},
		{"station_listeners_limit", "Maximum number of clients that can receive live updates.", v.Listeners.Limit()},
		{"station_script_memory_bytes", "Bytes in use from the memory budget shared by all scripts.", int(v.Budget.Used())},
		{"station_script_memory_limit_bytes", "Size of the memory budget shared by all scripts, in bytes.", int(v.Budget.Limit())},
	} {
		p.Gauge(g.name, g.help, float64(g.value))
	}
	p.Counter("station_cache_hits_total", "Number of calls that received a cached response.", float64(v.Monitor.cacheHits.Load()))
	p.Counter("station_live_query_reruns_total", "Number of reruns of watched routes and guards.", float64(v.Monitor.reruns.Load()))
	v.addUsageMetrics(&p)
	v.Cluster.AddMetrics(&p)
	for _, add := range v.MoreMetrics {
		add(&p)
	}
	health.Measure(ctx, v.Plugins.Reports(ctx), v.Log, &p)
	return p.Text()
}
