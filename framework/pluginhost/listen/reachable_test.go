package listen_test

import (
	"net"
	"testing"

	"github.com/dbbasic/station/framework/pluginhost/listen"
)

// TestReachable checks that a wildcard address is replaced by the machine's own address, or by localhost if the machine has no
// address in that family.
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
			t.Errorf("Reachable(%v, %q) = %s, want %s", c.at, c.own, got, c.want)
		}
	}
}
