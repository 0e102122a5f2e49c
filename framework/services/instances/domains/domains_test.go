package domains

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/id"
)

// world is a Verifier with fake sites, tenants and DNS. At first, team:ada has the verified domain acme.com.
type world struct {
	*Verifier
	t       *testing.T
	values  sync.Map // claims by tenant, and records by domain
	queries atomic.Int64
	down    atomic.Bool
}

func inWorld(t *testing.T, test func(t *testing.T, w *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t}
		w.Verifier = New(Options{
			Sites: w, Claims: w, LookupTXT: w.lookupTXT, Domain: "station.example",
			File: filepath.Join(t.TempDir(), "domains.json"), Log: slog.New(slog.DiscardHandler),
		})
		w.connect("ada", "acme.com")
		w.want("acme.com", "team:ada")
		test(t, w)
		time.Sleep(2 * lookupTime) // background lookups end
	})
}

func (w *world) get(key string) string {
	value, _ := w.values.Load(key)
	text, _ := value.(string)
	return text
}

func (w *world) connect(name, host string) {
	w.values.Store("team:"+name, host)
	w.values.Store(host, name+".teams.example")
}

func (*world) AllowsDomains() bool { return true }

func (w *world) ClaimOf(_ context.Context, tenant id.Object) (string, error) {
	return w.get(string(tenant)), nil
}

func (*world) NamesOf(context.Context, id.Object) ([]string, error) {
	return []string{"*.teams.example"}, nil
}

func (*world) Site(_ context.Context, host string) (id.Object, error) {
	if name, ok := strings.CutSuffix(host, ".teams.example"); ok {
		return id.Object("team:" + name), nil
	}
	if host == "shop.example" {
		return "shop", nil
	}
	return "", nil
}

func (w *world) lookupTXT(ctx context.Context, name string) ([]string, error) {
	w.queries.Add(1)
	if w.down.Load() {
		<-ctx.Done()
		return nil, &net.DNSError{IsTimeout: true}
	}
	if record := w.get(name[len(RecordPrefix) : len(name)-1]); record != "" {
		return strings.Fields(record), nil
	}
	return nil, &net.DNSError{IsNotFound: true}
}

// want checks that a request finds a tenant without waiting.
func (w *world) want(host string, want id.Object) {
	w.t.Helper()
	began := time.Now()
	got, err := w.TenantAt(w.t.Context(), host, netip.MustParseAddr("192.0.2.1"))
	if got != want || err != nil || time.Since(began) > 0 {
		w.t.Fatalf("%s: got %q, %v after %v; want %q at once", host, got, err, time.Since(began), want)
	}
	synctest.Wait()
}

func (w *world) wantURL(tenant id.Object, want string) {
	w.t.Helper()
	if s, err := w.Status(w.t.Context(), tenant); s.URL != want || err != nil {
		w.t.Fatalf("%s: got %+v, %v; want %s", tenant, s, err, want)
	}
}

// flood sends requests from the given number of clients, and as many handshakes. It returns the number of DNS queries.
func (w *world) flood(clients int) int64 {
	before := w.queries.Load()
	for i := range 2 * maxTracked {
		for kind, client := range []netip.Addr{netip.AddrFrom4([4]byte{10, 0, 0, byte(i % clients)}), {}} {
			if _, err := w.TenantAt(w.t.Context(), fmt.Sprintf("%d.%d.example", i, kind), client); err != nil && !errs.Is(err, errs.Busy) {
				w.t.Fatal(err)
			}
		}
	}
	return w.queries.Load() - before
}

func TestFloodAndOutageAfterRestart(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		time.Sleep(24 * time.Hour)
		w.Verifier = New(w.Options)
		if n := w.flood(250); n > 2*10*totalRate {
			t.Errorf("the flood caused %d queries", n)
		}
		w.connect("bob", "globex.com")
		w.wantURL("team:bob", "https://globex.com")
		w.down.Store(true)
		for range 3 {
			w.want("acme.com", "team:ada")
			w.want("globex.com", "team:bob")
			time.Sleep(time.Hour)
		}
		w.connect("cy", "new.com")
		w.wantURL("team:cy", "https://cy.teams.example")
		if _, err := w.TenantAt(t.Context(), "new.com", netip.Addr{}); !errs.Is(err, errs.Unavailable) {
			t.Errorf("got %v for a new domain during an outage", err)
		}
	})
}

func TestOneClientCannotBlockNewDomains(t *testing.T) {
	inWorld(t, func(_ *testing.T, w *world) {
		w.flood(1)
		w.connect("bob", "globex.com")
		w.want("globex.com", "team:bob")
	})
}

func TestNamesThatTenantsCannotTake(t *testing.T) {
	inWorld(t, func(_ *testing.T, w *world) {
		for _, host := range []string{
			"station.example", "station.example.", "shop.example", "ada.teams.example", "shop.localhost", "10.0.0.1", "a.com/b", "*.a.com",
		} {
			w.connect("eve", host)
			w.want(host, "")
			w.wantURL("team:eve", "https://eve.teams.example")
		}
		w.values.Store("team:eve", "acme.com")
		w.wantURL("team:eve", "https://eve.teams.example")
		w.want("acme.com", "team:ada")
	})
}

func TestClaimEndsWithinASecond(t *testing.T) {
	inWorld(t, func(_ *testing.T, w *world) {
		w.want("acme.com", "team:ada")
		w.values.Delete("team:ada")
		time.Sleep(time.Second)
		w.want("acme.com", "")
	})
}

func TestOneDomainPerTenant(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.connect("ada", "other.com")
		w.want("other.com", "team:ada")
		if all := w.verified.snapshot(); len(all) != 1 {
			t.Errorf("got %v", all)
		}
	})
}

func TestIdleDomain(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		go w.Run(t.Context(), func(context.Context) []string { return nil })
		wantLost := func(want id.Object) {
			t.Helper()
			time.Sleep(time.Minute + time.Second)
			if got := New(w.Options).Lost()["acme.com"]; got != want {
				t.Fatalf("got %q, want %q", got, want)
			}
		}
		w.values.Delete("acme.com")
		wantLost("team:ada")
		w.want("acme.com", "")
		w.connect("bob", "acme.com")
		wantLost("")
		w.want("acme.com", "team:bob")
		w.values.Delete("acme.com")
		wantLost("team:bob")
		w.values.Delete("team:bob")
		wantLost("")
		if text, err := os.ReadFile(w.File); string(text) != "{}" {
			t.Errorf("the file holds %s, %v", text, err)
		}
	})
}

func TestDamagedFile(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		for _, text := range []string{"", "null", `{"acme.com":{"tenant":"team:eve"}}`} {
			if err := os.WriteFile(w.File, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			w.Verifier = New(w.Options)
			w.want("acme.com", "team:ada")
		}
	})
}

func TestDomainOfAPeer(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.connect("bob", "globex.com")
		w.values.Store("globex.com", `"bob.teams.example"`) // some providers store the quotes
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go w.Run(ctx, func(context.Context) []string { return []string{"globex.com"} })
		time.Sleep(90 * time.Second)
		w.flood(250)
		w.want("globex.com", "team:bob")
	})
}
