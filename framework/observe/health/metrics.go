package health

import (
	"context"
	"log/slog"
	"os"
	"strconv"

	"github.com/shirou/gopsutil/v4/process"

	"github.com/dbbasic/station/framework/observe/metrics"
	"github.com/dbbasic/station/framework/pluginhost"
	"github.com/dbbasic/station/sdk/plugin"
)

// Measure adds the plugin metrics and the station's process metrics to page. A plugin that did not respond within
// two seconds is shown as down.
func Measure(ctx context.Context, reports []pluginhost.Report, log *slog.Logger, page *metrics.Page) {
	showProcess(ctx, page, "kernel", os.Getpid(), plugin.ReadRuntime())
	named := map[string]int{}
	for i := range reports {
		r := &reports[i]
		s, kind := &r.Status, string(r.Status.Spec.Kind)
		name, process := s.Spec.Name, kind+"/"+s.Spec.Name
		named[process]++
		if named[process] > 1 { // transports with the same name need separate series
			count := "#" + strconv.Itoa(named[process])
			name, process = name+count, process+count
		}
		up := 0.0
		if s.Healthy() && r.Err == nil {
			up = 1
		}
		if r.Err != nil {
			log.Debug("cannot collect a plugin's metrics", "kind", kind, "plugin", name, "error", r.Err)
		}
		page.Gauge("station_plugin_up", "Whether a plugin is healthy and responding.", up, "kind", kind, "plugin", name)
		page.Counter("station_plugin_restarts_total", "Total number of plugin restarts, including failed attempts.",
			float64(s.Restarts), "kind", kind, "plugin", name)
		for j := range r.Metrics {
			page.Metric("station_"+kind+"_"+r.Metrics[j].Name, &r.Metrics[j], "plugin", name)
		}
		if s.PID != 0 {
			showProcess(ctx, page, process, s.PID, r.Runtime)
		}
	}
}

// showProcess adds the metrics of one process. It omits values that are unavailable, for example for a process that has just
// exited, so that the other metrics are still served.
func showProcess(ctx context.Context, page *metrics.Page, name string, pid int, r plugin.Runtime) {
	p := process.Process{Pid: int32(pid)}
	if t, err := p.TimesWithContext(ctx); err == nil {
		page.Counter("station_process_cpu_seconds_total", "CPU time used by a station process.", t.User+t.System, "process", name)
	}
	if m, err := p.MemoryInfoWithContext(ctx); err == nil {
		page.Gauge("station_process_resident_memory_bytes", "Resident memory of a process in bytes.", float64(m.RSS), "process", name)
	}
	if n, err := p.NumFDsWithContext(ctx); err == nil {
		page.Gauge("station_process_open_fds", "Number of open file descriptors in a process.", float64(n), "process", name)
	}
	if r == (plugin.Runtime{}) {
		return // the plugin did not respond, or is not written in Go
	}
	page.Gauge("station_process_goroutines", "Number of goroutines in a process.", float64(r.Goroutines), "process", name)
	page.Gauge("station_process_heap_bytes", "Heap memory in use by a process, in bytes.", float64(r.Heap), "process", name)
	page.Gauge("station_process_go_memory_bytes", "Memory that the Go runtime has obtained from the system, in bytes.",
		float64(r.Memory), "process", name)
	page.Counter("station_process_gc_cycles_total", "Total number of garbage collection cycles in a process.",
		float64(r.Collections), "process", name)
}
