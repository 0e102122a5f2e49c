package api

import (
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/dbbasic/station/sdk/errs"
)

// TestRate checks that the limiter admits a burst immediately, delays the next requests, and refuses those that would wait too long.
func TestRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const perSecond = 4
		l := newRateLimiter(perSecond)
		ada, eve := netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")
		began := time.Now()
		admitted := make(chan time.Duration, 1000)
		var all sync.WaitGroup
		for range cap(admitted) {
			all.Go(func() {
				err := l.admit(t.Context(), eve)
				took := time.Since(began)
				if err == nil {
					admitted <- took
				} else if e := errs.From(err); e.Kind != errs.Busy || e.RetryAfter != time.Second || took > 0 {
					t.Errorf("a request was refused after %v: %v", took, err)
				}
			})
		}
		synctest.Wait()
		if n := len(admitted); n != burst*perSecond {
			t.Errorf("%d requests were admitted at once, want %d", n, burst*perSecond)
		}
		if err := l.admit(t.Context(), ada); err != nil || time.Since(began) > 0 {
			t.Errorf("another client: %v after %v", err, time.Since(began))
		}
		all.Wait()
		if n := len(admitted); n != (burst+int(maxWait.Seconds()))*perSecond || time.Since(began) != maxWait {
			t.Errorf("%d requests were admitted in %v", n, time.Since(began))
		}
		for range 1000 {
			if err := newRateLimiter(0).admit(t.Context(), eve); err != nil {
				t.Fatalf("without a limit: %v", err)
			}
		}
	})
}

// TestRateLimitAllowsPageLoads checks that a page with hundreds of images loads without delay, and that reloading the page never
// fails. It tests both six connections and 100 HTTP/2 streams.
func TestRateLimitAllowsPageLoads(t *testing.T) {
	for _, connections := range []int{6, 100} {
		synctest.Test(t, func(t *testing.T) {
			l, began := newRateLimiter(50), time.Now() // the default rate
			for page := range 5 {
				var all sync.WaitGroup
				var left atomic.Int64
				left.Store(400)
				for range connections {
					all.Go(func() {
						for left.Add(-1) >= 0 {
							if err := l.admit(t.Context(), netip.MustParseAddr("192.0.2.1")); err != nil {
								t.Errorf("page %d: %v", page, err)
							}
						}
					})
				}
				all.Wait()
				if took := time.Since(began); page == 0 && took > 0 {
					t.Errorf("the first page took %v", took)
				}
			}
		})
	}
}

// TestPublicRateLimit checks that all requests count against the address that the proxy reports, which a client cannot forge.
func TestPublicRateLimit(t *testing.T) { synctest.Test(t, publicRateLimit) }

func publicRateLimit(t *testing.T) {
	s := open(t, "a.lua", "object.access = 'public'"+echo)
	public := s.at(Serving{ObjectsOnly: true, Rate: 1})
	paths := []string{"/objects/a", "/health", "/nothing", "/objects/b"}
	var refused atomic.Int64
	var all sync.WaitGroup
	for i := range 100 {
		all.Go(func() {
			got := public.do("GET", paths[i%len(paths)], "", "X-Forwarded-For: 198.51.100."+itoa(i)+", 192.0.2.1")
			if got.StatusCode != http.StatusTooManyRequests {
				return
			}
			refused.Add(1)
			got.wantError(t, 429, "rate_limit")
			if got.Header.Get("Retry-After") != "1" {
				t.Errorf("Retry-After is %q", got.Header.Get("Retry-After"))
			}
		})
	}
	synctest.Wait()
	began := time.Now()
	public.do("GET", "/objects/a", "", "X-Forwarded-For: 192.0.2.2").echoed(t)
	s.do("GET", "/objects/a", "", "X-Forwarded-For: 192.0.2.1").echoed(t) // the operator listener
	if took := time.Since(began); took > 0 {
		t.Errorf("others waited for %v", took)
	}
	all.Wait()
	if n, want := refused.Load(), int64(100-burst-maxWait.Seconds()); n != want {
		t.Errorf("%d requests were refused, want %d", n, want)
	}
}

// TestClientWithoutAddress checks that call.ip is nil for a client on a Unix socket, and that no other client without an address is
// trusted as a proxy.
func TestClientWithoutAddress(t *testing.T) {
	s := open(t, "a.lua", `object = { access = "public" }
		function GET(_, call) return { ip = call.ip, host = call.host, secure = call.secure } end`)
	r := httptest.NewRequest(http.MethodGet, "http://localhost/objects/a", nil)
	r.RemoteAddr = "@"
	s.Handler = s.listen(Serving{}, &net.UnixAddr{})
	s.send(r).want(t, http.StatusOK, `{"host":"localhost","secure":false}`)

	r.Header = http.Header{"X-Forwarded-For": {"192.0.2.1"}, "X-Forwarded-Proto": {"https"}}
	for at, want := range map[net.Addr]string{
		&net.UnixAddr{}: `{"host":"localhost","ip":"192.0.2.1","secure":true}`,
		&net.TCPAddr{}:  `{"host":"localhost","ip":"0.0.0.0","secure":false}`,
		nil:             `{"host":"localhost","ip":"0.0.0.0","secure":false}`,
	} {
		s.Handler = s.listen(Serving{ObjectsOnly: true}, at)
		s.send(r).want(t, http.StatusOK, want)
	}
}

// TestRateLimitIPv6 checks that all addresses in a /64 count as one client.
func TestRateLimitIPv6(t *testing.T) {
	l := newRateLimiter(1)
	for i, client := range []string{"2001:db8:1:2::1", "2001:db8:1:2:3:4:5:6", "2001:db8:1:3::1"} {
		if err := l.admit(t.Context(), netip.MustParseAddr(client)); err != nil || l.clients.Len() != 1+i/2 {
			t.Errorf("after %s: tracking %d clients, error %v", client, l.clients.Len(), err)
		}
	}
}
