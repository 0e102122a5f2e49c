//go:build external && linux

package cluster

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestNoNetwork checks that a station on a machine without a network (simulated by a network namespace) requires --advertise instead of
// advertising localhost.
func TestNoNetwork(t *testing.T) {
	const child = "TEST_NO_NETWORK"
	if os.Getenv(child) == "" {
		t.Parallel()
		testenv.Program(t, "unshare")
		testenv.Program(t, "ip")
		if out, err := exec.Command("unshare", "-rn", "sh", "-c", "ip link set lo up").CombinedOutput(); err != nil {
			t.Skipf("network namespaces are not available: %v %s", err, out)
		}
		const script = `ip link set lo up && exec "$0" -test.run '^TestNoNetwork$' -test.v`
		cmd := exec.CommandContext(t.Context(), "unshare", "-rn", "sh", "-c", script, os.Args[0])
		cmd.Env = append(os.Environ(), child+"=1")
		if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "--- PASS: TestNoNetwork") {
			t.Errorf("%v\n%s", err, out)
		}
		return
	}
	everywhere := Settings{Listen: "0.0.0.0:0", Token: testToken}
	folder := filepath.Join(t.TempDir(), "cluster")
	_, founded := Bootstrap(t.Context(), folder, "station1", everywhere)
	everywhere.Join = "127.0.0.1:1"
	ended, end := context.WithCancel(t.Context())
	end() // otherwise Join would retry forever
	_, joined := Join(ended, folder, "station1", "v1", everywhere, logger(t))
	for _, err := range []error{founded, joined} {
		if !errs.Is(err, errs.Invalid) || !strings.Contains(err.Error(), "--advertise") {
			t.Errorf("got %v, want an error that mentions --advertise", err)
		}
	}
	if _, err := os.Stat(folder); err == nil {
		t.Error("the cluster folder was created")
	}

	m := &member{t: t, folder: folder, settings: Settings{Listen: "0.0.0.0:0", Advertise: "192.168.1.20:8002"}, consensus: newFakeRaft()}
	i, err := Bootstrap(t.Context(), m.folder, "station1", m.settings)
	if err != nil {
		t.Fatal(err)
	}
	m.start()
	testenv.Until(m.t, "the station is in the registry", func() bool { return len(m.Registry.Stations()) == 1 })
	m.stop()
	m.settings.Advertise, i.Advertise, i.Next = "", "", ""
	if err := i.save(m.folder); err != nil {
		t.Fatal(err)
	}
	m.start() // simulates a machine whose network is not up yet
	if at := m.Members().Members[0].Address; at != "192.168.1.20:8002" {
		t.Errorf("address after starting without a network = %q, want the previous one", at)
	}
}
