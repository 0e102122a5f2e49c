package outgoing

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/net/dns/dnsmessage"
)

// resolve makes a client resolve host names with lookup.
func resolve(c *Client, lookup func(name string) []string) {
	c.guard.dialer.Resolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		here, there := net.Pipe()
		go func() {
			defer func() { _ = there.Close() }()
			for {
				var size uint16
				if binary.Read(there, binary.BigEndian, &size) != nil {
					return
				}
				query := make([]byte, size)
				var m dnsmessage.Message
				if _, err := io.ReadFull(there, query); err != nil || m.Unpack(query) != nil {
					return
				}
				m.Response, m.Additionals = true, nil
				q := m.Questions[0]
				for _, a := range lookup(strings.TrimSuffix(q.Name.String(), ".")) {
					ip, header := netip.MustParseAddr(a), dnsmessage.ResourceHeader{Name: q.Name, Type: q.Type, Class: q.Class}
					if ip.Is4() && q.Type == dnsmessage.TypeA {
						m.Answers = append(m.Answers, dnsmessage.Resource{Header: header, Body: &dnsmessage.AResource{A: ip.As4()}})
					}
					if ip.Is6() && q.Type == dnsmessage.TypeAAAA {
						m.Answers = append(m.Answers, dnsmessage.Resource{Header: header, Body: &dnsmessage.AAAAResource{AAAA: ip.As16()}})
					}
				}
				packed, err := m.Pack()
				if err != nil {
					return
				}
				if _, err := there.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(packed))), packed...)); err != nil {
					return
				}
			}
		}()
		return here, nil
	}}
}

// privateHosts lists non-public addresses in every notation that a URL allows.
const privateHosts = `
127.0.0.1 127.1 127.0.0.2 127.255.255.254 localhost localhost. LOCALHOST 127.0.0.1. 0 0.0.0.0 0.1.2.3
2130706433 017700000001 0x7f000001 0x7f.1
0x7f.0.0.1 0177.0.0.1 0177.0x0.0.1 %31%32%37.0.0.1 127%2e0%2e0%2e1 １２７.0.0.1 ①②⑦.⓪.⓪.① 127。0。0。1
10.0.0.1 10.255.255.255 172.16.0.1 172.31.255.255 192.168.0.1 0xc0a80001 3232235521 100.64.0.1 100.100.100.200
169.254.169.254 0xa9fea9fe 2852039166 169.254.170.2
168.63.129.16 192.0.0.192 192.0.2.1 198.18.0.1 198.51.100.1 203.0.113.1 224.0.0.1 239.255.255.250 240.0.0.1 255.255.255.255
[::1] [::] [0:0:0:0:0:0:0:1] [::ffff:127.0.0.1] [::ffff:7f00:1] [::ffff:10.0.0.1] [::ffff:a9fe:a9fe]
[::127.0.0.1] [::ffff:0:127.0.0.1] [64:ff9b::7f00:1] [64:ff9b::10.0.0.1] [64:ff9b:1::a00:1]
[2002:7f00:1::] [2002:a00:1::1] [2001:0:7f00:1::] [2001::1] [fe80::1] [fe80::1%25lo] [fe80::1%25eth0] [febf::1]
[fec0::1] [fc00::1] [fd00:ec2::254] [ff02::1] [ff02::1%25lo] [100::1] [2001:db8::1] [3fff::1] [5f00::1]
`

// TestPrivateAddresses checks that a private address cannot be reached through any address notation, host name or redirect.
func TestPrivateAddresses(t *testing.T) {
	var arrived atomic.Int32
	var to atomic.Value
	at, c := newTestServer(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/redirect" {
			arrived.Add(1)
			return
		}
		w.Header().Set("Location", to.Load().(string))
		w.WriteHeader(http.StatusTemporaryRedirect)
	}, nil)
	port := at[strings.LastIndex(at, ":"):]
	other, err := New(Settings{})
	if err != nil {
		t.Fatal(err)
	}
	resolve(other, func(string) []string { return []string{"127.0.0.1"} }) // the C library resolves names such as 0x7f.1 this way
	resolve(c, func(string) []string { return []string{"127.0.0.1"} })
	hosts := strings.Fields(privateHosts)
	for _, host := range hosts {
		got := other.Do(t.Context(), &Request{Method: "GET", URL: Plain("http://" + host + port)})
		if again, _ := got.Again(); got.Status != 0 || again && !strings.Contains(got.Error, "no such host") {
			t.Errorf("%s: %+v", host, got)
		}
		to.Store("http://" + host + ":81")
		got = c.Do(t.Context(), &Request{Method: "GET", URL: Plain(at + "/redirect")})
		again, _ := got.Again()
		if got.Status != 0 && got.Status != http.StatusTemporaryRedirect || again && !strings.Contains(got.Error, "no such host") {
			t.Errorf("a redirect to %s: %+v", host, got)
		}
		ip, err := netip.ParseAddr(strings.Trim(host, "[]"))
		if err != nil {
			continue
		}
		resolve(other, func(string) []string { return []string{ip.String()} })
		got = other.Do(t.Context(), &Request{Method: "GET", URL: Plain("http://partner.example" + port)})
		if !strings.Contains(got.Error, "partner.example"+port+" resolves to ") ||
			!strings.Contains(got.Error, "to the outgoing setting in station.hcl") {
			t.Errorf("a name that resolves to %s: %+v", host, got)
		}
		resolve(other, func(string) []string { return []string{"127.0.0.1"} })
	}
	if len(hosts) < 75 || arrived.Load() != 0 {
		t.Errorf("%d requests for %d hosts arrived", arrived.Load(), len(hosts))
	}
}

// TestDNSRebinding checks that a name is checked again when it resolves to a different address.
func TestDNSRebinding(t *testing.T) {
	at, c := newTestServer(t, func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Connection", "close") }, nil)
	address := "127.0.0.1"
	resolve(c, func(string) []string { return []string{address} })
	r := &Request{Method: "GET", URL: Plain("http://partner.example" + at[strings.LastIndex(at, ":"):])}
	if got := c.Do(t.Context(), r); got.Status != http.StatusOK {
		t.Fatalf("%+v", got)
	}
	address = "10.0.0.1"
	if got := c.Do(t.Context(), r); !strings.Contains(got.Error, "resolves to 10.0.0.1:") {
		t.Errorf("after the change: %+v", got)
	}
}

// TestAllowed checks that private addresses are reachable only if the settings list them. All public addresses are reachable, except that
// this machine's own addresses are limited to ports 80 and 443.
func TestAllowed(t *testing.T) {
	g, err := newGuard([]string{"10.0.0.5:8123", "10.1.0.0/16", "[fd00::1]:80", "DB.example:5984", "8.8.4.4:9000"})
	if err != nil {
		t.Fatal(err)
	}
	g.own = func() ([]net.Addr, error) {
		return []net.Addr{
			&net.IPNet{IP: net.IPv4(8, 8, 4, 4), Mask: net.CIDRMask(24, 32)},
			&net.IPNet{IP: net.ParseIP("2600::1"), Mask: net.CIDRMask(64, 128)},
		}, nil
	}
	for at, want := range map[string]bool{
		"10.0.0.5:8123": true, "10.0.0.5:80": false, "10.1.2.3:1": true, "[fd00::1]:80": true, "[fd00::1]:81": false,
		"8.8.8.8:53": true, "[2600::2]:8080": true,
		"8.8.4.4:443": true, "8.8.4.4:80": true, "8.8.4.4:8001": false, "8.8.4.4:9000": true,
		"[2600::1]:8001": false, "[2600::1]:443": true,
	} {
		network := "tcp4"
		if at[0] == '[' {
			network = "tcp6"
		}
		if err := g.check(network, at, at, nil); (err == nil) != want {
			t.Errorf("%s: %v", at, err)
		}
	}
	for _, bad := range []string{"", "10.0.0.5", "example.com", "http://10.0.0.5:80", "10.0.0.5:99999", ":80", "db:0", "10.0.0.0/33"} {
		if _, err := New(Settings{Allow: []string{bad}}); err == nil || !strings.Contains(err.Error(), "outgoing option has") {
			t.Errorf("%q: got %v, want an error about the entry", bad, err)
		}
	}
	at, _ := newTestServer(t, func(http.ResponseWriter, *http.Request) {}, nil)
	port := at[strings.LastIndex(at, ":"):]
	c, err := New(Settings{Allow: []string{"db.example" + port}})
	if err != nil {
		t.Fatal(err)
	}
	resolve(c, func(string) []string { return []string{"127.0.0.1"} })
	for name, want := range map[string]int{"DB.example": 200, "x.example": 0} {
		if got := c.Do(t.Context(), &Request{Method: "GET", URL: Plain("http://" + name + port)}); got.Status != want {
			t.Errorf("%s: %+v", name, got)
		}
	}
}
