package health

import (
	"testing"
	"time"

	"github.com/dbbasic/station/framework/pluginhost"
	"github.com/dbbasic/station/sdk/plugin"
)

// TestReadinessChecks checks that the readiness results include the failed plugin's name, problem and restart count.
func TestReadinessChecks(t *testing.T) {
	store := pluginhost.Status{Spec: pluginhost.Spec{Kind: plugin.Storage, Name: "tsv"}, PID: 1}
	web := pluginhost.Status{Spec: pluginhost.Spec{Kind: plugin.Transport, Name: "http"}, PID: 2}
	with := func(p pluginhost.Status, pid int, problem string, restarts int) pluginhost.Status {
		p.PID, p.Problem, p.Restarts = pid, problem, restarts
		return p
	}
	healthy := plugin.Health{OK: true}
	for name, c := range map[string]struct {
		list     []pluginhost.Status
		registry plugin.Health
		want     [3]string
	}{
		"healthy": {[]pluginhost.Status{store, web}, healthy, [3]string{}},
		"dead storage": {[]pluginhost.Status{with(store, 0, "process 1 exited: signal: killed", 2), web}, healthy, [3]string{
			`The storage plugin "tsv" is down (restarted 2 times): process 1 exited: signal: killed.`,
			"Changes cannot be saved while the storage plugin is down.", ""}},
		"a full disk": {[]pluginhost.Status{with(store, 1, "The disk is full.", 0), web}, healthy, [3]string{
			`The storage plugin "tsv" is unhealthy: The disk is full.`,
			"Changes cannot be saved while the storage plugin is unhealthy.", ""}},
		"two dead transports": {[]pluginhost.Status{store, with(web, 0, "It is new!", 1), with(web, 0, "x", 0)}, healthy, [3]string{
			`The transport plugin "http" is down (restarted once): It is new! The transport plugin "http" is down: x.`, "", ""}},
		"no quorum": {[]pluginhost.Status{store, web}, plugin.Health{Problem: "There is no quorum"}, [3]string{
			"", "", "There is no quorum."}},
	} {
		h := Of(c.list, c.registry)
		if len(h.Checks) != 3 {
			t.Fatalf("%s: %d checks", name, len(h.Checks))
		}
		for i, part := range []string{CheckPlugins, CheckStorage, CheckRegistry} {
			if h.Checks[i] != (Check{Name: part, Problem: c.want[i], Minor: part == CheckRegistry}) {
				t.Errorf("%s: %+v, want %s: %q", name, h.Checks[i], part, c.want[i])
			}
		}
		if ready := h.Ready() == nil; ready != (c.want[0] == "" && c.want[1] == "") {
			t.Errorf("%s: ready %v", name, ready)
		}
	}
}

// TestMachineLoad checks that the load covers the time since the previous measurement, and is measured at most once per
// second.
func TestMachineLoad(t *testing.T) {
	m := NewMachine(func() []pluginhost.Status { return nil })
	if m.taken.IsZero() || m.now.Memory <= 0 || m.now.Memory > 100 {
		t.Fatalf("%+v", m)
	}
	for began := time.Now(); time.Since(began) < 100*time.Millisecond; {
		_ = began // keep a CPU busy
	}
	m.taken = time.Now().Add(-time.Minute)
	before := time.Now()
	now := m.Load(t.Context())
	if now.CPU <= 0 || now.CPU > 100 || now.Own < 0 || now.Memory <= 0 || m.taken.Before(before) {
		t.Errorf("%+v, taken %v", now, m.taken)
	}
	taken := m.taken
	again := m.Load(t.Context())
	if (again != now || m.taken != taken) && time.Since(taken) < time.Second {
		t.Error("the load was measured twice within a second")
	}
}
