//go:build slow || soak

package httpapi_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// TestOddRequests sends values to the example sites that the sites' own forms would never send. No request may cause a script error,
// and every page must still render afterward.
func TestOddRequests(t *testing.T) {
	t.Parallel()
	stationtest.RequireOtherAddress(t)
	s := stationtest.LaunchRecipes(t)
	stationtest.Shell(t, s.Cmd.Dir, s.URL, "station new guestbook --site")
	testenv.Until(t, "the new site responds", func() bool {
		r := stationtest.Send(t, stationtest.LoopbackClient(), "GET", stationtest.SiteURL("guestbook", s.URL), "", nil)
		return r.Status == http.StatusOK
	})
	cookies := map[string]string{}
	for _, object := range []string{"members", "advanced_blog", "booking", "inventory"} {
		cookies[object] = stationtest.AddMember(t, stationtest.LoopbackClient(), s, object, "ada")
	}
	for _, form := range []struct{ object, path, fields, page string }{
		{"go", "/", "code=docs&url=https://example.com", "/"},
		{"go", "/", "remove=docs", "/"},
		{"contact", "/", "email=ada@example.com&text=Hello", "/messages"},
		{"contact", "/messages", "remove=x", "/messages"},
		{"tasks", "/", "text=Sweep", "/"},
		{"queue", "/", "step=1", "/"},
		{"album", "/", "remove=x", "/"},
		{"members", "/", "text=Hello", "/"},
		{"members", "/login", "name=ada&password=wrong+horse&back=/", "/login"},
		{"members", "/login/accounts", "action=add&name=bob&after=", "/login/accounts"},
		{"members", "/login/accounts", "action=role&name=bob&role=trainer", "/login/accounts"},
		{"members", "/login/accounts", "action=link&name=bob", "/login/accounts"},
		{"members", "/login/accounts", "action=role&name=bob&role=cook", "/login/accounts"},
		{"members", "/login/accounts", "action=remove&name=bob", "/login/accounts"},
		{"feedback", "/", "page=/docs&helpful=Yes", "/"},
		{"booking", "/", "at=1&name=Ada&phone=1", "/?booked=1e999"},
		{"booking", "/bookings", "cancel=1", "/bookings"},
		{"inventory", "/edit", "id=&number=1&name=Sencha&category=Tea&price=1&stock=1", "/"},
		{"guestbook", "/", "text=Hello", "/"},
		{"guestbook", "/remove", "key=x", "/"},
		{"advanced_blog", "/write", "title=Sea&text=Salt", "/"},
		{"basics_counter_demo", "/", "value=5", "/"},
		{"basics_image_gallery", "/remove", "id=x", "/"},
	} {
		t.Run(form.object+form.path, func(t *testing.T) {
			site, c := stationtest.SiteURL(form.object, s.URL), stationtest.LoopbackClient()
			send := func(request map[string]any, from string) int {
				body, err := json.Marshal(request)
				if err != nil {
					t.Fatal(err)
				}
				header := map[string]string{"Content-Type": "application/json", "Cookie": cookies[form.object]}
				client, at := c, site
				if from != "" {
					client, at = clientAt(from), stationtest.SiteURL(form.object, s.PublicURL)
				}
				r := stationtest.Send(t, client, "POST", at+form.path, string(body), header)
				if r.Status >= http.StatusInternalServerError {
					t.Errorf("POST %.200s: got %.300s", body, r)
				}
				return r.Status
			}
			for field := range strings.SplitSeq(form.fields, "&") {
				field, _, _ = strings.Cut(field, "=")
				request := map[string]any{}
				usual, err := url.ParseQuery(form.fields)
				if err != nil {
					t.Fatal(err)
				}
				for name := range usual {
					request[name] = usual.Get(name)
				}
				delete(request, field)
				send(request, "")
				oddValues := []any{nil, "", "a\x00\u200b", "1e999", strings.Repeat("x", 600), 1e300, true, []int{}, map[string]int{"a": 1}}
				for _, odd := range oddValues {
					request[field] = odd
					send(request, "")
				}
				long := strings.Repeat(`"`, 1<<17) // each quote takes five bytes when escaped
				request[field] = long
				for long != "" && send(request, stationtest.OtherAddress) >= http.StatusBadRequest {
					long = long[:len(long)/2]
					request[field] = long
				}
				for i := range 50 {
					if long != "" && field == "text" {
						send(request, fmt.Sprintf("127.0.1.%d", i+1))
					}
				}
			}
			r := stationtest.Send(t, c, "GET", site+form.page, "", map[string]string{"Cookie": cookies[form.object]})
			if r.Status != http.StatusOK {
				t.Errorf("GET %s afterward: got %.300s, want 200", form.page, r)
			}
		})
	}
	s.Shutdown()
}

// clientAt is like stationtest.LoopbackClient, but connects from another loopback address.
func clientAt(ip string) *http.Client {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(ip)}}
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		_, port, _ := net.SplitHostPort(address)
		return dialer.DialContext(ctx, network, "127.0.0.1:"+port)
	}
	return &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: dial}}
}
