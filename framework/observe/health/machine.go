package health

import (
	"context"
	"math"
	"os"
	"sync"
	"time"

	"github.com/shirou/gopsutil/v4/cpu"
	"github.com/shirou/gopsutil/v4/disk"
	"github.com/shirou/gopsutil/v4/mem"
	"github.com/shirou/gopsutil/v4/process"

	"github.com/dbbasic/station/framework/internal/timeutil"
	"github.com/dbbasic/station/framework/pluginhost"
	"github.com/dbbasic/station/sdk/errs"
)

// Load is a machine's resource usage, in percent.
type Load struct {
	CPU    float64 // total CPU usage
	Own    float64 // CPU usage of this station's processes
	Memory float64 // memory usage
}

// Machine measures the machine's load.
type Machine struct {
	plugins func() []pluginhost.Status

	mu    sync.Mutex
	taken time.Time
	used  map[int]float64 // CPU seconds used by each station process as of the last measurement, by PID
	now   Load            // the last measurement
	busy  time.Time       // when the station became busy; zero if it is not
}

// NewMachine returns a Machine and takes the first measurement.
func NewMachine(plugins func() []pluginhost.Status) *Machine {
	m := &Machine{plugins: plugins}
	m.measure(context.Background(), time.Now())
	return m
}

// Load returns the current load. CPU usage is averaged since the previous measurement. Load measures at most once per
// second.
func (m *Machine) Load(ctx context.Context) Load {
	m.mu.Lock()
	defer m.mu.Unlock()
	if now := time.Now(); now.Sub(m.taken) >= time.Second {
		m.measure(ctx, now)
	}
	return m.now
}

// Thresholds for Busy, in percent of the machine's CPU time.
const (
	full   = 95 // the machine is saturated; even then it shows some idle time
	active = 10 // the station is not idle
)

// Busy returns the time since which the CPUs have been saturated while the station has had work to do, or zero if that is not the case.
// Load from other programs does not make an idle station busy.
func (m *Machine) Busy(ctx context.Context) time.Time {
	m.Load(ctx)
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.busy
}

// Watch samples the load periodically until ctx is done, so that Busy can report when saturation began.
func (m *Machine) Watch(ctx context.Context) {
	for ctx.Err() == nil {
		m.Load(ctx)
		timeutil.Sleep(ctx, 10*time.Second)
	}
}

// note updates m.busy from the load in the period that started at since.
func (m *Machine) note(load Load, since time.Time) {
	switch {
	case load.CPU < full || load.Own < active:
		m.busy = time.Time{}
	case m.busy.IsZero():
		m.busy = since
	}
}

// measure takes a measurement. Any value that the operating system does not report stays unchanged.
func (m *Machine) measure(ctx context.Context, now time.Time) {
	if v, err := mem.VirtualMemoryWithContext(ctx); err == nil {
		m.now.Memory = percent(v.UsedPercent)
	}
	if all, err := cpu.PercentWithContext(ctx, 0, false); err == nil && len(all) == 1 { // usage since the previous call
		m.now.CPU = percent(all[0])
	}
	own := m.own(ctx)
	if count, err := cpu.CountsWithContext(ctx, true); err == nil && !m.taken.IsZero() {
		m.now.Own = percent(100 * own / now.Sub(m.taken).Seconds() / float64(count))
	}
	m.note(m.now, m.taken)
	m.taken = now
}

// own returns the CPU seconds that the station's processes have used since the last measurement. CPU time that a process used
// before its first measurement is ignored.
func (m *Machine) own(ctx context.Context) (seconds float64) {
	pids := []int{os.Getpid()}
	for _, s := range m.plugins() {
		pids = append(pids, s.PID)
	}
	used := make(map[int]float64, len(pids))
	for _, pid := range pids {
		p := process.Process{Pid: int32(pid)}
		t, err := p.TimesWithContext(ctx)
		if pid == 0 || err != nil {
			continue
		}
		used[pid] = t.User + t.System
		if was, known := m.used[pid]; known {
			seconds += used[pid] - was
		}
	}
	m.used = used
	return seconds
}

// MeasureDisk returns the space on the disk that holds folder. Free excludes the space reserved for root.
func MeasureDisk(ctx context.Context, folder string) (Disk, error) {
	u, err := disk.UsageWithContext(ctx, folder)
	if err != nil {
		return Disk{}, errs.Wrap(errs.Unavailable, "health.Disk", err, "Cannot determine the free disk space in %s.", folder)
	}
	return Disk{Free: u.Free, Total: u.Total, FreeInodes: u.InodesFree, TotalInodes: u.InodesTotal}, nil
}

// percent clamps p to the range 0 to 100 and rounds it to one decimal place.
func percent(p float64) float64 { return math.Round(10*min(100, max(0, p))) / 10 }
