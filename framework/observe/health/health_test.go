package health

import (
	"testing"
	"time"

	"github.com/dbbasic/station/framework/pluginhost"
	"github.com/dbbasic/station/sdk/plugin"
)

// The health says which part is missing, why, and how often that was so.
func TestHealthSaysWhatIsMissing(t *testing.T) {
	store := pluginhost.Status{Spec: pluginhost.Spec{Kind: plugin.Storage, Name: "tsv"}, PID: 1}
	web := pluginhost.Status{Spec: pluginhost.Spec{Kind: plugin.Transport, Name: "http"}, PID: 2}
	with := func(p pluginhost.Status, pid int, problem string, restarts int) pluginhost.Status {
		p.PID, p.Problem, p.Restarts = pid, problem, restarts
		return p
	}
	well := plugin.Health{OK: true}
	for name, c := range map[string]struct {
		list     []pluginhost.Status
		registry plugin.Health
		want     [3]string
	}{
		"all is well": {[]pluginhost.Status{store, web}, well, [3]string{}},
		"a dead storage": {[]pluginhost.Status{with(store, 0, "its process 1 ended: signal: killed", 2), web}, well, [3]string{
			`The storage plugin "tsv" is down (it was started again 2 times): its process 1 ended: signal: killed.`,
			"It takes no changes while its plugin is down.", ""}},
		"a full disk": {[]pluginhost.Status{with(store, 1, "The disk is full.", 0), web}, well, [3]string{
			`The storage plugin "tsv" is unhealthy: The disk is full.`, "It takes no changes while its plugin is unhealthy.", ""}},
		"two dead transports": {[]pluginhost.Status{store, with(web, 0, "It is new!", 1), with(web, 0, "x", 0)}, well, [3]string{
			`The transport plugin "http" is down (it was started again once): It is new! The transport plugin "http" is down: x.`, "", ""}},
		"no quorum": {[]pluginhost.Status{store, web}, plugin.Health{Problem: "There is no quorum"}, [3]string{"", "", "There is no quorum."}},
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

// The load of the machine is of the time since the measurement before, and is
// not measured again at once.
func TestMachineLoad(t *testing.T) {
	m := NewMachine(func() []pluginhost.Status { return nil })
	if m.taken.IsZero() || m.now.Memory <= 0 || m.now.Memory > 100 {
		t.Fatalf("%+v", m)
	}
	for began := time.Now(); time.Since(began) < 100*time.Millisecond; {
		_ = began // this keeps a processor busy
	}
	m.taken = time.Now().Add(-time.Minute)
	before := time.Now()
	now := m.Load(t.Context())
	if now.Processors <= 0 || now.Processors > 100 || now.Own < 0 || now.Memory <= 0 || m.taken.Before(before) {
		t.Errorf("%+v, taken %v", now, m.taken)
	}
	taken := m.taken
	again := m.Load(t.Context())
	if (again != now || m.taken != taken) && time.Since(taken) < time.Second {
		t.Error("it was measured again within a second")
	}
}
