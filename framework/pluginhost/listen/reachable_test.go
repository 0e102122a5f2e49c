package listen_test

import (
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/dbbasic/station/framework/pluginhost/listen"
)

// TestOwnAddress asks on machines with other networks, which are network namespaces.
func TestOwnAddress(t *testing.T) {
	const child = "TEST_OWN_ADDRESS"
	if os.Getenv(child) != "" {
		t.Logf("own=%q", listen.OwnAddress(t.Context()))
		return
	}
	t.Parallel()
	const link = "ip link set lo up && ip link add v1 type veth peer name v2 && ip link set v1 up && ip link set v2 up && "
	if out, err := exec.Command("unshare", "-rn", "sh", "-c", link+"true").CombinedOutput(); err != nil {
		t.Skipf("this machine has no network namespaces for tests: %v %s", err, out)
	}
	for _, c := range []struct{ name, network, want string }{
		{"default route", "ip addr add 192.168.77.1/24 dev v1 && ip addr add 192.168.78.1/24 dev v2 && ip route add default via 192.168.78.2", "192.168.78.1"},
		{"no default route", "ip addr add 192.168.77.1/24 dev v1", "192.168.77.1"},
		{"IPv6 alone", "ip addr add 2001:db8:5::1/64 dev v1 nodad && ip -6 route add default via 2001:db8:5::2", "2001:db8:5::1"},
		{"IPv6 alone, no default route", "ip addr add fd00::1/64 dev v1 nodad", "fd00::1"},
		{"one of two", "ip addr add 192.168.77.1/24 dev v1 && ip addr add 172.17.0.1/16 dev v2", ""},
		{"no network", "true", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			cmd := exec.CommandContext(t.Context(), "unshare", "-rn", "sh", "-c", link+c.network+` && exec "$0" -test.run '^TestOwnAddress$' -test.v`, os.Args[0])
			cmd.Env = append(os.Environ(), child+"=1")
			out, err := cmd.CombinedOutput()
			if _, got, _ := strings.Cut(string(out), "own="); err != nil || !strings.HasPrefix(got, `"`+c.want+`"`) {
				t.Errorf("want %q: %v\n%s", c.want, err, out)
			}
		})
	}
}

// TestReachable: where a machine has no address of that kind, the one that is named works on the machine itself.
func TestReachable(t *testing.T) {
	all, every := &net.TCPAddr{IP: net.IPv4zero, Port: 8080}, &net.TCPAddr{IP: net.IPv6unspecified, Port: 8080}
	for _, c := range []struct {
		at        net.Addr
		own, want string
	}{
		{all, "192.168.1.20", "192.168.1.20:8080"}, {every, "192.168.1.20", "192.168.1.20:8080"},
		{all, "2001:db8::5", "localhost:8080"}, {every, "2001:db8::5", "[2001:db8::5]:8080"},
		{all, "", "localhost:8080"}, {&net.TCPAddr{IP: net.IPv4(10, 0, 0, 1), Port: 1}, "192.168.1.20", "10.0.0.1:1"},
	} {
		if got := listen.Reachable(c.at, c.own); got != c.want {
			t.Errorf("%v with %q is %s, want %s", c.at, c.own, got, c.want)
		}
	}
}
