//go:build external && linux

package listen_test

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/pluginhost/listen"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestOwnAddress checks OwnAddress with different network configurations, each in its own network namespace.
func TestOwnAddress(t *testing.T) {
	const child = "TEST_OWN_ADDRESS"
	if os.Getenv(child) != "" {
		t.Logf("own=%q", listen.OwnAddress(t.Context()))
		return
	}
	t.Parallel()
	testenv.Program(t, "unshare")
	testenv.Program(t, "ip")
	const link = "ip link set lo up && ip link add v1 type veth peer name v2 && ip link set v1 up && ip link set v2 up && "
	if out, err := exec.Command("unshare", "-rn", "sh", "-c", link+"true").CombinedOutput(); err != nil {
		t.Skipf("network namespaces are not available: %v %s", err, out)
	}
	for _, c := range []struct{ name, network, want string }{
		{
			"default route",
			"ip addr add 192.168.77.1/24 dev v1 && ip addr add 192.168.78.1/24 dev v2 && ip route add default via 192.168.78.2",
			"192.168.78.1",
		},
		{"no default route", "ip addr add 192.168.77.1/24 dev v1", "192.168.77.1"},
		{"IPv6 only", "ip addr add 2001:db8:5::1/64 dev v1 nodad && ip -6 route add default via 2001:db8:5::2", "2001:db8:5::1"},
		{"IPv6 only, no default route", "ip addr add fd00::1/64 dev v1 nodad", "fd00::1"},
		{"ambiguous", "ip addr add 192.168.77.1/24 dev v1 && ip addr add 172.17.0.1/16 dev v2", ""},
		{"no network", "true", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			script := link + c.network + ` && exec "$0" -test.run '^TestOwnAddress$' -test.v`
			cmd := exec.CommandContext(t.Context(), "unshare", "-rn", "sh", "-c", script, os.Args[0])
			cmd.Env = append(os.Environ(), child+"=1")
			out, err := cmd.CombinedOutput()
			if _, got, _ := strings.Cut(string(out), "own="); err != nil || !strings.HasPrefix(got, `"`+c.want+`"`) {
				t.Errorf("want %q: %v\n%s", c.want, err, out)
			}
		})
	}
}
