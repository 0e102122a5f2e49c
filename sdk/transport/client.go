package transport

import (
	"net/netip"
	"slices"
)

// ClientKey returns the address under which per-client limits count addr. For IPv6 that is the
// /64 prefix, because one client usually controls all of it. An IPv4-mapped address counts as IPv4.
func ClientKey(addr netip.Addr) netip.Addr {
	addr = addr.Unmap()
	if !addr.Is6() {
		return addr
	}
	prefix, _ := addr.Prefix(64) // cannot fail for an IPv6 address
	return prefix.Addr()
}

// IsTrustedProxy reports whether the peer at addr may forward requests for other clients: it is on
// this machine or within proxies. The zero address stands for the peer of a unix socket.
func IsTrustedProxy(addr netip.Addr, proxies []netip.Prefix) bool {
	addr = addr.Unmap().WithZone("")
	return !addr.IsValid() || addr.IsLoopback() || slices.ContainsFunc(proxies, func(p netip.Prefix) bool { return p.Contains(addr) })
}
