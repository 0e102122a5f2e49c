package outgoing

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"code.dny.dev/ssrf"
)

// guard restricts the addresses that requests may reach, to prevent server-side request forgery. It checks each IP
// address at dial time, after DNS resolution, so neither an unusual address notation in the URL nor DNS rebinding can bypass
// the check.
type guard struct {
	names    []string // allowed host names with ports, such as "db.example:8123"
	ports    []netip.AddrPort
	networks []netip.Prefix
	public   *ssrf.Guardian
	own      func() ([]net.Addr, error) // returns this machine's addresses
	dialer   net.Dialer
}

// metadata is the address at which Azure serves secrets to its virtual machines. Other clouds use private addresses.
var metadata = netip.MustParsePrefix("168.63.129.16/32")

func newGuard(allow []string) (*guard, error) {
	g := &guard{
		public: ssrf.New(ssrf.WithAnyPort(), ssrf.WithDeniedV4Prefixes(metadata)),
		own:    net.InterfaceAddrs,
		dialer: net.Dialer{Timeout: 10 * time.Second},
	}
	for _, a := range allow {
		if network, err := netip.ParsePrefix(a); err == nil {
			g.networks = append(g.networks, network)
			continue
		}
		if at, err := netip.ParseAddrPort(a); err == nil {
			g.ports = append(g.ports, at)
			continue
		}
		name, port, err := net.SplitHostPort(a)
		if n, e := strconv.ParseUint(port, 10, 16); err != nil || e != nil || n == 0 || name == "" || strings.ContainsAny(name, "/:@ ") {
			return nil, fmt.Errorf(
				`outgoing option has the invalid entry %q; use an address with a port, such as "10.0.0.5:8123" or "db.example:8123", `+
					`or a network, such as "10.1.0.0/16"`, a)
		}
		g.names = append(g.names, strings.ToLower(a))
	}
	return g, nil
}

// dial connects to an address if the guard allows the connection. The address can contain a host name.
func (g *guard) dial(ctx context.Context, network, address string) (net.Conn, error) {
	d := g.dialer
	if !slices.Contains(g.names, strings.ToLower(address)) {
		d.Control = func(network, ip string, c syscall.RawConn) error { return g.check(network, ip, address, c) }
	}
	conn, err := d.DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return earlyResponseConn{conn}, nil
}

// check returns a refusal unless the IP address and port are allowed. wanted is the address before DNS resolution.
func (g *guard) check(network, ip, wanted string, c syscall.RawConn) error {
	at, err := netip.ParseAddrPort(ip)
	if err != nil {
		return refusal("cannot send requests to " + ip)
	}
	at = netip.AddrPortFrom(at.Addr().Unmap().WithZone(""), at.Port())
	if slices.Contains(g.ports, at) || slices.ContainsFunc(g.networks, func(n netip.Prefix) bool { return n.Contains(at.Addr()) }) {
		return nil
	}
	what := "not a public address"
	if g.public.Safe(network, at.String(), c) == nil {
		own, err := g.isOwn(at)
		if err != nil {
			return err
		}
		if !own {
			return nil
		}
		what = "an address of this machine, where only ports 80 and 443 are allowed"
	}
	if wanted != at.String() {
		wanted += " resolves to " + at.String() + ", which is"
	} else {
		wanted += " is"
	}
	return refusal(fmt.Sprintf("%s %s; to allow it, add %q to the outgoing setting in station.hcl", wanted, what, at))
}

// isOwn reports whether a public address belongs to this machine and has a port other than 80 or 443. Such a port may
// be firewalled, and a local request would bypass the firewall.
func (g *guard) isOwn(at netip.AddrPort) (bool, error) {
	if at.Port() == 80 || at.Port() == 443 {
		return false, nil
	}
	own, err := g.own()
	return slices.ContainsFunc(own, func(a net.Addr) bool {
		n, err := netip.ParsePrefix(a.String())
		return err == nil && n.Addr().Unmap() == at.Addr()
	}), err
}
