package transport

import (
	"net/netip"
	"slices"
)

// ClientKey returns the key that identifies the client at addr for per-client limits. For IPv6 this is the
// /64 prefix, because one client usually controls the whole prefix. An IPv4-mapped address counts as IPv4.
func ClientKey(addr netip.Addr) netip.Addr {
	addr = addr.Unmap()
	if !addr.Is6() {
		return addr
	}
	prefix, _ := addr.Prefix(64) // cannot fail for an IPv6 address
	return prefix.Addr()
}

// IsTrustedProxy reports whether the peer at addr is allowed to forward requests for other clients. A peer is trusted if it
// is on this machine or its address matches a prefix in proxies. The zero address represents a Unix socket peer.
func IsTrustedProxy(addr netip.Addr, proxies []netip.Prefix) bool {
	addr = addr.Unmap().WithZone("")
	return !addr.IsValid() || addr.IsLoopback() || slices.ContainsFunc(proxies, func(p netip.Prefix) bool { return p.Contains(addr) })
}
