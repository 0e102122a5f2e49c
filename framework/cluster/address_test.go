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

// TestNoNetwork runs on a machine that has no network, which is a network namespace: nobody joins a station at "localhost".
func TestNoNetwork(t *testing.T) {
	const child = "TEST_NO_NETWORK"
	if os.Getenv(child) == "" {
		t.Parallel()
		testenv.Program(t, "unshare")
		testenv.Program(t, "ip")
		if out, err := exec.Command("unshare", "-rn", "sh", "-c", "ip link set lo up").CombinedOutput(); err != nil {
			t.Skipf("this machine has no network namespaces for tests: %v %s", err, out)
		}
		cmd := exec.CommandContext(t.Context(), "unshare", "-rn", "sh", "-c", `ip link set lo up && exec "$0" -test.run '^TestNoNetwork$' -test.v`, os.Args[0])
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
	end() // nobody answers there, and it would ask again and again
	_, joined := Join(ended, folder, "station1", "v1", everywhere, logger(t))
	for _, err := range []error{founded, joined} {
		if !errs.Is(err, errs.Invalid) || !strings.Contains(err.Error(), "--advertise") {
			t.Errorf("%v; want an error that names --advertise", err)
		}
	}
	if _, err := os.Stat(folder); err == nil {
		t.Error("there is a folder of a cluster")
	}

	m := &member{t: t, folder: folder, settings: Settings{Listen: "0.0.0.0:0", Advertise: "192.168.1.20:8002"}, ballot: newBallot()}
	i, err := Bootstrap(t.Context(), m.folder, "station1", m.settings)
	if err != nil {
		t.Fatal(err)
	}
	m.start()
	m.until("it is in the registry", func() bool { return len(m.Registry.Stations()) == 1 })
	m.stop()
	m.settings.Advertise, i.Advertise, i.Next = "", "", ""
	if err := i.save(m.folder); err != nil {
		t.Fatal(err)
	}
	m.start() // as a machine whose network is not up yet
	if at := m.Members().Members[0].Address; at != "192.168.1.20:8002" {
		t.Errorf("after a start without a network its address is %q, want the last one", at)
	}
}
