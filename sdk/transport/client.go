package transport

import (
	"net/http"
	"net/netip"
	"slices"
	"strings"
)

var (
	nat64           = netip.MustParsePrefix("64:ff9b::/96")  // translated IPv4 addresses (RFC 6052)
	sharedAddresses = netip.MustParsePrefix("100.64.0.0/10") // private to a carrier or a VPN (RFC 6598)
)

// unwrapNAT64 returns the IPv4 address in a NAT64 address. It returns addr unchanged if addr is not one, or if the result would pass for
// a local client or a trusted proxy.
func unwrapNAT64(addr netip.Addr, proxies []netip.Prefix) netip.Addr {
	if !nat64.Contains(addr) {
		return addr
	}
	v4 := netip.AddrFrom4([4]byte(addr.AsSlice()[12:]))
	if !v4.IsGlobalUnicast() || v4.IsPrivate() || sharedAddresses.Contains(v4) || IsTrustedProxy(v4, proxies) {
		return addr
	}
	return v4
}

// ClientKey returns the key that identifies the client at addr for per-client limits. For IPv6 this is the
// /64 prefix, because one client usually controls the whole prefix. An IPv4-mapped or NAT64 address counts as IPv4.
func ClientKey(addr netip.Addr) netip.Addr {
	addr = unwrapNAT64(addr.Unmap(), nil) // connection limits pass a peer's address, which has not been through Client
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

// Client returns the address of the client that sent r, and whether the client used HTTPS. It accepts X-Forwarded-For and
// X-Forwarded-Proto from trusted proxies; see IsTrustedProxy. The client is the last address that is not a trusted proxy, because earlier
// addresses may be forged. The address is zero for a direct client of a Unix socket. A public IPv4 client behind NAT64 is reported
// with its IPv4 address.
func Client(r *http.Request, proxies []netip.Prefix) (client netip.Addr, secure bool) {
	client, secure = parseAddress(r.RemoteAddr), r.TLS != nil
	if !IsTrustedProxy(client, proxies) {
		return unwrapNAT64(client, proxies), secure
	}
	hops := 1
	for _, seen := range slices.Backward(headerList(r.Header["X-Forwarded-For"])) {
		a := parseAddress(strings.TrimSpace(seen))
		if !a.IsValid() {
			break
		}
		client = a
		if !IsTrustedProxy(a, proxies) {
			break
		}
		hops++
	}
	// Each trusted proxy may have appended one value. Earlier values come from the client.
	protos := headerList(r.Header["X-Forwarded-Proto"])
	trusted := protos[max(0, len(protos)-hops):]
	return unwrapNAT64(client, proxies), secure || slices.ContainsFunc(trusted, isHTTPS)
}

// headerList returns the untrimmed elements of a comma-separated header that may be repeated.
func headerList(values []string) []string {
	if len(values) == 0 {
		return nil
	}
	return strings.Split(strings.Join(values, ","), ",")
}

func isHTTPS(proto string) bool { return strings.EqualFold(strings.TrimSpace(proto), "https") }

// parseAddress parses an IP address with an optional port. It returns the zero Addr if s is malformed.
func parseAddress(s string) netip.Addr {
	at, err := netip.ParseAddrPort(s)
	a := at.Addr()
	if err != nil {
		a, _ = netip.ParseAddr(strings.Trim(s, "[]"))
	}
	return a.Unmap().WithZone("")
}
