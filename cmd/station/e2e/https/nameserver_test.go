//go:build slow || external || browser

package https_test

import (
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/miekg/dns"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// nameServer serves the TXT records of tenants' domains. It resolves all names to 127.0.0.1, except those that begin with "nodns".
type nameServer struct {
	setting string   // the line of station.hcl that selects this server
	tcpAddr string   // for Pebble, which queries over TCP
	records sync.Map // by domain, without "_station."
}

func startNameServer(t *testing.T) *nameServer {
	t.Helper()
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	n := &nameServer{setting: fmt.Sprintf("dns = %q\n", conn.LocalAddr()), tcpAddr: ln.Addr().String()}
	go func() { _ = dns.ActivateAndServe(ln, nil, n) }()   // ends when ln is closed
	go func() { _ = dns.ActivateAndServe(nil, conn, n) }() // ends when conn is closed
	return n
}

func (n *nameServer) ServeDNS(w dns.ResponseWriter, query *dns.Msg) {
	q, reply := query.Question[0], new(dns.Msg).SetReply(query)
	header := dns.RR_Header{Name: q.Name, Rrtype: q.Qtype, Class: dns.ClassINET}
	domain, hasPrefix := strings.CutPrefix(strings.TrimSuffix(q.Name, "."), "_station.")
	value, hasRecord := n.records.Load(domain)
	switch {
	case q.Qtype == dns.TypeTXT && hasPrefix && hasRecord:
		reply.Answer = []dns.RR{&dns.TXT{Hdr: header, Txt: []string{value.(string)}}}
	case q.Qtype == dns.TypeTXT:
		reply.Rcode = dns.RcodeNameError
	case q.Qtype == dns.TypeA && !strings.HasPrefix(q.Name, "nodns"):
		reply.Answer = []dns.RR{&dns.A{Hdr: header, A: net.IPv4(127, 0, 0, 1)}}
	}
	_ = w.WriteMsg(reply) // the client reports a failure
}

const teamScript = `object.instances = { max = 9, create = "setup", domain = "domain" }
object.host, object.access = "*.teams.example.com", "public"
function setup() end
function GET(_, call) return call.object .. " at " .. objects.url() end
function POST(request) state.set("domain", request.domain, request.ttl and { ttl = tonumber(request.ttl) }) end
`

// awaitPage waits until a proxy's request for a host returns the given text.
func awaitPage(t *testing.T, publicURL, host, text string) {
	t.Helper()
	testenv.Eventually(t, host+" shows "+text, func() error {
		c := stationtest.TLSClient(t, strings.TrimPrefix(publicURL, "http://"), nil)
		defer c.CloseIdleConnections()
		proxy := map[string]string{"X-Forwarded-For": "192.0.2.1", "X-Forwarded-Proto": "https"}
		if res := stationtest.Send(t, c, http.MethodGet, "http://"+host+"/", "", proxy); !strings.Contains(res.Body, text) {
			return fmt.Errorf("got %v", res)
		}
		return nil
	})
}

const publicListener = `transport "http" {
  listen = "127.0.0.1:0"
  serves = "objects"
  hosts  = ["lb.example.com"]
}
`

// checkDomainInCluster checks that every station serves a domain, and stops once its tenant is deleted.
func checkDomainInCluster(t *testing.T, settings string, flags func(*stationtest.Member) []string) {
	names := startNameServer(t)
	names.records.Store("acme.com", "ada.teams.example.com")
	c := &stationtest.Cluster{T: t, Client: stationtest.OneShotClient(), Flags: flags, NewDir: func() string {
		dir := t.TempDir()
		if err := stationtest.WriteNew(filepath.Join(dir, "station.hcl"), names.setting+publicListener+settings); err != nil {
			t.Fatal(err)
		}
		return dir
	}}
	first := c.Add(t)
	c.Add(t)
	c.AwaitSeen(t)
	c.SaveSource(t, first, "team", teamScript)
	request := func(method, path string) {
		c.Retry(t, method, first, path, "")
	}
	request(http.MethodPost, "/api/objects/team:ada/create")
	request(http.MethodPost, "/objects/team:ada?domain=acme.com")
	for _, m := range c.Members {
		awaitPage(t, m.PublicURL, "acme.com", "team:ada at https://acme.com")
	}
	request(http.MethodDelete, "/api/objects/team:ada")
	for _, m := range c.Members {
		awaitPage(t, m.PublicURL, "acme.com", "unknown_host")
	}
}
