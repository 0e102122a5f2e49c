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

	"github.com/dbbasic/station/framework/pluginhost"
	"github.com/dbbasic/station/sdk/errs"
)

// Load is how busy a machine is, in percent.
type Load struct {
	Processors float64 // in use
	Own        float64 // of them, by this station's processes
	Memory     float64 // in use
}

// Machine measures how busy the machine is.
type Machine struct {
	plugins func() []pluginhost.Status

	mu    sync.Mutex
	taken time.Time
	used  map[int]float64 // seconds of processors that each of the station's processes had used by then
	now   Load            // of processors, in the time before that
	busy  time.Time       // since when the processors have no time left; zero if they have some
}

// NewMachine begins to measure.
func NewMachine(plugins func() []pluginhost.Status) *Machine {
	m := &Machine{plugins: plugins}
	m.measure(context.Background(), time.Now())
	return m
}

// Load gives what is in use, of the processors since the measurement before. It is measured once a second at most.
func (m *Machine) Load(ctx context.Context) Load {
	m.mu.Lock()
	defer m.mu.Unlock()
	if now := time.Now(); now.Sub(m.taken) >= time.Second {
		m.measure(ctx, now)
	}
	return m.now
}

// full is how many percent of the processors are in use if nothing is left of them: some always go to nobody.
const full = 95

// Busy says since when the processors of the machine have no time left; zero if they have some.
func (m *Machine) Busy(ctx context.Context) time.Time {
	m.Load(ctx)
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.busy
}

// Watch has Busy notice when the processors become busy, until ctx ends.
func (m *Machine) Watch(ctx context.Context) {
	for ctx.Err() == nil {
		m.Load(ctx)
		select {
		case <-ctx.Done():
		case <-time.After(10 * time.Second):
		}
	}
}

// note notes how busy the processors were since a time.
func (m *Machine) note(percent float64, since time.Time) {
	switch m.now.Processors = percent; {
	case percent < full:
		m.busy = time.Time{}
	case m.busy.IsZero():
		m.busy = since
	}
}

// measure keeps what was, where the system does not tell.
func (m *Machine) measure(ctx context.Context, now time.Time) {
	if v, err := mem.VirtualMemoryWithContext(ctx); err == nil {
		m.now.Memory = percent(v.UsedPercent)
	}
	if all, err := cpu.PercentWithContext(ctx, 0, false); err == nil && len(all) == 1 { // since the call before
		m.note(percent(all[0]), m.taken)
	}
	own := m.own(ctx)
	if count, err := cpu.CountsWithContext(ctx, true); err == nil && !m.taken.IsZero() {
		m.now.Own = percent(100 * own / now.Sub(m.taken).Seconds() / float64(count))
	}
	m.taken = now
}

// own gives the seconds of processors that the station's processes have used since they were
// measured last. What a process used before it was seen first does not count.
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

// MeasureDisk says how much room there is on the disk of a folder, for those who are not root.
func MeasureDisk(ctx context.Context, folder string) (Disk, error) {
	u, err := disk.UsageWithContext(ctx, folder)
	if err != nil {
		return Disk{}, errs.Wrap(errs.Unavailable, "health.Disk", err, "The system does not say how much room there is in %s.", folder)
	}
	return Disk{Free: u.Free, Total: u.Total}, nil
}

// percent keeps a tenth, within 0 and 100.
func percent(p float64) float64 { return math.Round(10*min(100, max(0, p))) / 10 }
