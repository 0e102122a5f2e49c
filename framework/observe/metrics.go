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
	p.Gauge("station_info", "Always 1; which station this is, and the version of its program.", 1,
		"station", string(v.Station), "version", v.Version)
	p.Gauge("station_start_time_seconds", "When the station was started, in seconds since 1970.", float64(v.started.UnixMilli())/1000)
	load := v.Kernel.Load()
	for _, g := range []struct {
		name, help string
		value      int
	}{
		{"station_objects", "Objects in service.", v.Sources.Count()},
		{"station_calls_waiting", "Calls that wait for their object.", load.Waiting},
		{"station_calls_waiting_max", "Length of the longest call queue of any object.", load.Longest},
		{"station_scripts_running", "Scripts that run.", load.Running},
		{"station_cpus", "CPUs that the kernel may use (GOMAXPROCS); halved while all calls are short.", runtime.GOMAXPROCS(0)},
		{"station_vms", "Lua VMs that are warm or run.", load.VMs},
		{"station_commits_pending_bytes", "Bytes of commits that storage has not acknowledged yet.", load.PendingBytes},
		{"station_warm_bytes", "Bytes that warm objects take, states and VMs.", load.Warm},
		{"station_warm_limit_bytes", "Bytes that warm objects may take before those that rest are made cold.", v.Kernel.Limits.Warm},
		{"station_script_memory_bytes", "Bytes of the budget of all scripts' memory that are in use.", int(v.Budget.Used())},
		{"station_script_memory_limit_bytes", "Bytes of the budget of all scripts' memory.", int(v.Budget.Limit())},
	} {
		p.Gauge(g.name, g.help, float64(g.value))
	}
	v.Cluster.AddMetrics(&p)
	health.Measure(ctx, v.Plugins.Reports(ctx), v.Log, &p)
	return p.Text()
}
