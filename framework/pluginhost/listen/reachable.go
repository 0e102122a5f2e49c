package listen

import (
	"context"
	"net"
	"strconv"
)

// Reachable returns an address that clients can connect to. It replaces the wildcard addresses 0.0.0.0 and [::] with
// the own argument. It uses localhost instead if own is empty or is in an address family that the listener does not accept.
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

// OwnAddress returns this machine's network address. It returns "" if there is none, or if there are several and
// the operator has to choose.
func OwnAddress(ctx context.Context) string {
	for _, unassigned := range []string{"192.0.2.1:9", "[2001:db8::1]:9"} {
		// Dialing a UDP address sends no packets. It only makes the system choose a route to an unassigned address.
		c, err := (&net.Dialer{}).DialContext(ctx, "udp", unassigned)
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
	if err != nil { // a sandbox may forbid listing interfaces
		return ""
	}
	return only(all)
}

// only returns the single address in the list at which other machines can reach this one, preferring IPv4. It returns ""
// unless there is exactly one.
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
		case !ip.IsGlobalUnicast(): // for a link-local address, other machines would also need the name of their own interface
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
