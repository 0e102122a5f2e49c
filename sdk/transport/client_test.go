package transport_test

import (
	"fmt"
	"net/http"
	"net/netip"
	"testing"

	"github.com/dbbasic/station/sdk/transport"
)

// TestClient checks that X-Forwarded-For and X-Forwarded-Proto are accepted only from trusted proxies.
func TestClient(t *testing.T) {
	proxies := []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8"), netip.MustParsePrefix("203.0.113.7/32")}
	for _, c := range []struct {
		remote string
		header []string
		want   string // the client's address, and whether it used HTTPS
	}{
		{"192.0.2.1:80", nil, "192.0.2.1 false"},
		{"192.0.2.1:80", []string{"198.51.100.1"}, "192.0.2.1 false"},
		{"192.168.0.1:80", []string{"198.51.100.1"}, "192.168.0.1 false"},
		{"127.0.0.1:80", nil, "127.0.0.1 true"},
		{"127.0.0.1:80", []string{"198.51.100.1"}, "198.51.100.1 true"},
		{"10.1.2.3:80", []string{"1.1.1.1, 198.51.100.1"}, "198.51.100.1 true"},
		{"127.0.0.1:80", []string{"1.1.1.1, 198.51.100.1", "10.1.2.3"}, "198.51.100.1 true"}, // two proxies
		{"127.0.0.1:80", []string{"10.1.2.3"}, "10.1.2.3 true"},
		{"[::1]:80", []string{"1.1.1.1", "198.51.100.1:4711"}, "198.51.100.1 true"},
		{"@", []string{"198.51.100.1"}, "198.51.100.1 true"}, // a Unix socket
		{"127.0.0.1:80", []string{"198.51.100.1, unknown"}, "127.0.0.1 true"},
		{"127.0.0.1:80", []string{"198.51.100.1, "}, "127.0.0.1 true"},
		{"10.1.2.3:80", []string{"[2001:db8:1:2::9]:80"}, "2001:db8:1:2::9 true"},
		{"10.1.2.3:80", []string{"[2001:db8:1:2::9]"}, "2001:db8:1:2::9 true"},
		{"[::ffff:192.0.2.1]:80", nil, "192.0.2.1 false"},
		{"[64:ff9b::192.0.2.1]:80", nil, "192.0.2.1 false"},
		{"127.0.0.1:80", []string{"1.1.1.1, 64:ff9b::192.0.2.1"}, "192.0.2.1 true"},
		{"127.0.0.1:80", []string{"1.1.1.1, 64:ff9b::127.0.0.1"}, "64:ff9b::7f00:1 true"},
		{"[64:ff9b::127.0.0.1]:80", []string{"1.1.1.1"}, "64:ff9b::7f00:1 false"},
		{"[64:ff9b::203.0.113.7]:80", []string{"1.1.1.1"}, "64:ff9b::cb00:7107 false"},
		{"[64:ff9b::192.168.0.1]:80", nil, "64:ff9b::c0a8:1 false"},
		{"[64:ff9b::169.254.0.1]:80", nil, "64:ff9b::a9fe:1 false"},
		{"[64:ff9b::100.64.0.1]:80", nil, "64:ff9b::6440:1 false"},
	} {
		header := http.Header{"X-Forwarded-For": c.header, "X-Forwarded-Proto": {"http", "HTTPS"}}
		r := &http.Request{RemoteAddr: c.remote, Header: header}
		if client, secure := transport.Client(r, proxies); fmt.Sprint(client, " ", secure) != c.want {
			t.Errorf("%s with %q: got %s %v, want %s", c.remote, c.header, client, secure, c.want)
		}
	}
}

// FuzzForwardedFor checks that a client cannot spoof its address or claim to use HTTPS, whether or not a trusted proxy appends to the
// client's headers.
func FuzzForwardedFor(f *testing.F) {
	f.Add("127.0.0.1", "https", true)
	f.Add("10.0.0.1, [::1]:80,", "https,https, https", false)
	f.Add(`"unknown`, "", false)
	proxies := []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}
	f.Fuzz(func(t *testing.T, address, proto string, ownLine bool) {
		appended := func(sent, added string) []string {
			if ownLine {
				return []string{sent, added}
			}
			return []string{sent + ", " + added}
		}
		for remote, header := range map[string]http.Header{
			"192.0.2.1:9": {"X-Forwarded-For": {address}, "X-Forwarded-Proto": {proto}},
			"127.0.0.1:9": {"X-Forwarded-For": appended(address, "192.0.2.1"), "X-Forwarded-Proto": appended(proto, "http")},
			"10.0.0.2:9":  {"X-Forwarded-For": appended(address, "192.0.2.1, 10.0.0.1"), "X-Forwarded-Proto": appended(proto, "http,http")},
		} {
			r := &http.Request{RemoteAddr: remote, Header: header}
			if client, secure := transport.Client(r, proxies); client.String() != "192.0.2.1" || secure {
				t.Errorf("from %s: got the client %v, secure: %t", remote, client, secure)
			}
		}
	})
}

// TestForwardedProto checks that X-Forwarded-Proto is read as a list, and that only values from trusted proxies count.
func TestForwardedProto(t *testing.T) {
	proxies := []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}
	const oneProxy, twoProxies = "198.51.100.1", "198.51.100.1, 10.0.0.2"
	for _, c := range []struct {
		forwardedFor string
		proto        []string
		want         bool
	}{
		{oneProxy, nil, false},
		{oneProxy, []string{"http"}, false},
		{oneProxy, []string{"https, https"}, true},
		{oneProxy, []string{"https,HTTPS"}, true},
		{oneProxy, []string{"http", "http,\thttps"}, true},
		{oneProxy, []string{"https, http"}, false},
		{twoProxies, []string{"https"}, true},
		{twoProxies, []string{"https, http"}, true},
		{twoProxies, []string{"https", "http"}, true},
		{twoProxies, []string{"https, http, http"}, false},
	} {
		header := http.Header{"X-Forwarded-For": {c.forwardedFor}, "X-Forwarded-Proto": c.proto}
		r := &http.Request{RemoteAddr: "127.0.0.1:9", Header: header}
		if _, secure := transport.Client(r, proxies); secure != c.want {
			t.Errorf("%q for %q: secure is %v, want %v", c.proto, c.forwardedFor, secure, c.want)
		}
	}
}

func TestClientKey(t *testing.T) {
	for addr, want := range map[string]string{
		"192.0.2.1":          "192.0.2.1",
		"::ffff:192.0.2.1":   "192.0.2.1",
		"64:ff9b::192.0.2.1": "192.0.2.1",
		"2001:db8:0:1::2":    "2001:db8:0:1::",
	} {
		if got := transport.ClientKey(netip.MustParseAddr(addr)); got.String() != want {
			t.Errorf("ClientKey(%s) = %s, want %s", addr, got, want)
		}
	}
}
