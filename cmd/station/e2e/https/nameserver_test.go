//go:build slow || external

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
)

// nameServer serves the TXT records of tenants' domains.
type nameServer struct {
	setting string   // the line of station.hcl that selects this server
	records sync.Map // by domain, without "_station."
}

func startNameServer(t *testing.T) *nameServer {
	t.Helper()
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	n := &nameServer{setting: fmt.Sprintf("dns = %q\n", conn.LocalAddr())}
	go func() { _ = dns.ActivateAndServe(nil, conn, n) }() // ends when conn is closed
	return n
}

func (n *nameServer) ServeDNS(w dns.ResponseWriter, query *dns.Msg) {
	name, reply := query.Question[0].Name, new(dns.Msg).SetRcode(query, dns.RcodeNameError)
	domain, hasPrefix := strings.CutPrefix(strings.TrimSuffix(name, "."), "_station.")
	if value, ok := n.records.Load(domain); ok && hasPrefix {
		header := dns.RR_Header{Name: name, Rrtype: dns.TypeTXT, Class: dns.ClassINET}
		reply.Rcode, reply.Answer = dns.RcodeSuccess, []dns.RR{&dns.TXT{Hdr: header, Txt: []string{value.(string)}}}
	}
	_ = w.WriteMsg(reply) // the station reports a failure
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
	stationtest.Eventually(t, host+" shows "+text, func() error {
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
		stationtest.Until(t, path, func() bool { return !c.Request(method, first, path, "").Retryable() })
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
