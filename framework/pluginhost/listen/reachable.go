package listen

import (
	"context"
	"net"
	"strconv"
)

// Reachable gives an address that can be opened: own in place of 0.0.0.0 and [::], which stand for all addresses of this
// machine. Where the machine has no own address of that kind, only this machine can open it.
func Reachable(at net.Addr, own string) string {
	tcp, ok := at.(*net.TCPAddr)
	if !ok || !tcp.IP.IsUnspecified() {
		return at.String()
	}
	if own == "" || tcp.IP.To4() != nil && net.ParseIP(own).To4() == nil {
		own = "localhost"
	}
	return net.JoinHostPort(own, strconv.Itoa(tcp.Port))
}

// OwnAddress gives the address that this machine has in its network. It is empty if there is none, or if only an operator can
// know which of several it is.
func OwnAddress(ctx context.Context) string {
	for _, nobody := range []string{"192.0.2.1:9", "[2001:db8::1]:9"} {
		// Nothing is sent: the system only chooses a route to an address that nobody has.
		c, err := (&net.Dialer{}).DialContext(ctx, "udp", nobody)
		if err != nil {
			continue
		}
		own := c.LocalAddr()
		_ = c.Close() // nothing was sent
		if at := only([]net.Addr{own}); at != "" {
			return at
		}
	}
	all, err := net.InterfaceAddrs()
	if err != nil { // the systemd unit of DEPLOY.md forbids to list them
		return ""
	}
	return only(all)
}

// only gives the one address among some at which other machines may reach this one: of IPv4 if there is any.
func only(all []net.Addr) string {
	var four, six []string
	for _, a := range all {
		var ip net.IP
		switch a := a.(type) {
		case *net.IPNet:
			ip = a.IP
		case *net.UDPAddr:
			ip = a.IP
		}
		switch {
		case !ip.IsGlobalUnicast(): // others would need the name of their own interface too
		case ip.To4() != nil:
			four = append(four, ip.String())
		default:
			six = append(six, ip.String())
		}
	}
	if len(four) == 0 {
		four = six
	}
	if len(four) != 1 {
		return ""
	}
	return four[0]
}
