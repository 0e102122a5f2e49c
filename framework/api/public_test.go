package api

import (
	"fmt"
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

// TestRate: a client may ask for so much each second, and for some seconds' worth at once. What is
// beyond that waits for its turn, and a flood is refused.
func TestRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const perSecond = 4
		l := newRateLimiter(perSecond)
		ada, eve := parseAddress("192.0.2.1:7"), parseAddress("192.0.2.2:7")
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
					t.Errorf("a request is refused after %v: %v", took, err)
				}
			})
		}
		synctest.Wait()
		if n := len(admitted); n != burst*perSecond {
			t.Errorf("%d requests are admitted at once", n)
		}
		if err := l.admit(t.Context(), ada); err != nil || time.Since(began) > 0 {
			t.Errorf("another client: %v after %v", err, time.Since(began))
		}
		all.Wait()
		if n := len(admitted); n != (burst+int(maxWait.Seconds()))*perSecond || time.Since(began) != maxWait {
			t.Errorf("%d requests are admitted in %v", n, time.Since(began))
		}
		for range 1000 {
			if err := newRateLimiter(0).admit(t.Context(), eve); err != nil {
				t.Fatalf("without a limit: %v", err)
			}
		}
	})
}

// TestRateOfPage: a page with hundreds of pictures has all of them at once, and also if somebody
// loads it again and again, whether the browser has 6 connections or the 100 streams of HTTP/2.
func TestRateOfPage(t *testing.T) {
	for _, connections := range []int{6, 100} {
		synctest.Test(t, func(t *testing.T) {
			l, began := newRateLimiter(50), time.Now() // the default of the setting
			for page := range 5 {
				var all sync.WaitGroup
				var left atomic.Int64
				left.Store(400)
				for range connections {
					all.Go(func() {
						for left.Add(-1) >= 0 {
							if err := l.admit(t.Context(), parseAddress("192.0.2.1:7")); err != nil {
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

// TestPublicRateLimit: what is counted are requests of any kind, by the address behind the proxy,
// which a client cannot choose.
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
	public.do("GET", "/objects/a", "", "X-Forwarded-For: 192.0.2.2").seen(t)
	s.do("GET", "/objects/a", "", "X-Forwarded-For: 192.0.2.1").seen(t) // operators' listener
	if took := time.Since(began); took > 0 {
		t.Errorf("others waited for %v", took)
	}
	all.Wait()
	if n, want := refused.Load(), int64(100-burst-maxWait.Seconds()); n != want {
		t.Errorf("%d requests were refused, want %d", n, want)
	}
}

// TestClient: whoever is no proxy may write into its headers what it likes.
func TestClient(t *testing.T) {
	l := &listener{Serving: Serving{Proxies: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}}}
	for _, c := range []struct {
		remote string
		header []string
		want   string // the client, and whether it came by HTTPS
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
		{"@", []string{"198.51.100.1"}, "198.51.100.1 true"}, // a unix socket
		{"127.0.0.1:80", []string{"198.51.100.1, unknown"}, "127.0.0.1 true"},
		{"127.0.0.1:80", []string{"198.51.100.1, "}, "127.0.0.1 true"},
		{"10.1.2.3:80", []string{"[2001:db8:1:2::9]:80"}, "2001:db8:1:2::9 true"},
		{"10.1.2.3:80", []string{"[2001:db8:1:2::9]"}, "2001:db8:1:2::9 true"},
		{"[::ffff:192.0.2.1]:80", nil, "192.0.2.1 false"},
	} {
		x := exchange{listener: l, r: &http.Request{RemoteAddr: c.remote, Header: http.Header{"X-Forwarded-For": c.header, "X-Forwarded-Proto": {"http", "HTTPS"}}}}
		if client, secure := x.findClient(); fmt.Sprint(client, " ", secure) != c.want {
			t.Errorf("%s with %q is %s %v, want %s", c.remote, c.header, client, secure, c.want)
		}
	}
}

// TestClientWithoutAddress: who asks through a unix socket has none.
func TestClientWithoutAddress(t *testing.T) {
	s := open(t, "a.lua", "function GET(_, call) return { ip = call.ip, host = call.host, secure = call.secure } end")
	r := httptest.NewRequest(http.MethodGet, "http://localhost/objects/a", nil)
	r.RemoteAddr = "@"
	s.send(r).want(t, http.StatusOK, `{"host":"localhost","secure":false}`)
}

// TestRateOfIPv6: a client has all addresses of the second half.
func TestRateOfIPv6(t *testing.T) {
	l := newRateLimiter(1)
	for i, client := range []string{"2001:db8:1:2::1", "2001:db8:1:2:3:4:5:6", "2001:db8:1:3::1"} {
		if err := l.admit(t.Context(), netip.MustParseAddr(client)); err != nil || l.clients.Len() != 1+i/2 {
			t.Errorf("after %s %d clients are known, %v", client, l.clients.Len(), err)
		}
	}
}
