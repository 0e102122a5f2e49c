//go:build browser

package browser_test

import (
	"context"
	_ "embed"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/cdproto/target"
	"github.com/chromedp/chromedp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

//go:embed testdata/sites/ways.js
var waysScript string

// witness keeps how a station answered a browser.
type witness struct {
	mu     sync.Mutex
	passed []passage
}

type passage struct {
	way, target string // see ways.js
	inside      bool   // the page sent it that the request before had opened in a frame
	opensTab    bool
	method      string
	status      int
	caller      string // as the victim says; empty if it did not run
	sets        bool   // a cookie
}

func (p passage) String() string {
	if p.inside {
		return fmt.Sprintf("%s from %s, opened by %s", p.method, p.target, p.way)
	}
	return fmt.Sprintf("%s to %s by %s", p.method, p.target, p.way)
}

// tunnel gives an address that leads to one of a station, as ssh -L does. There a request of ways.js that opens a page in
// a tab gets no content, so that the page before stays open.
func (a *witness) tunnel(t *testing.T, to string) string {
	t.Helper()
	station, err := url.Parse(to)
	if err != nil {
		t.Fatal(err)
	}
	proxy := &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(station)
			r.Out.Host = r.In.Host
		},
		ModifyResponse: func(answer *http.Response) error {
			r, query := answer.Request, answer.Request.URL.Query()
			p := passage{
				way:      query.Get("way"),
				target:   query.Get("target"),
				inside:   query.Has("inside"),
				opensTab: r.Method == http.MethodGet && r.Header.Get("Sec-Fetch-Dest") == "document",
				method:   r.Method,
				status:   answer.StatusCode,
				caller:   answer.Header.Get("X-Caller"),
				sets:     answer.Header["Set-Cookie"] != nil,
			}
			if p.way == "" {
				return nil
			}
			if r.Header.Get("Sec-Fetch-Dest") == "document" {
				answer.StatusCode, answer.Body = http.StatusNoContent, http.NoBody
				answer.Header.Del("Content-Length")
			}
			a.mu.Lock()
			defer a.mu.Unlock()
			a.passed = append(a.passed, p)
			return nil
		},
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		proxy.ServeHTTP(w, r.WithContext(context.WithoutCancel(r.Context()))) // a browser may be gone before the answer comes
	}))
	t.Cleanup(server.Close)
	return server.URL
}

// sendAll has a page send a request to each address in all ways of ways.js, and gives what has passed then. The page
// must be able to read a text, or nothing.
func (a *witness) sendAll(t *testing.T, ctx context.Context, page string, targets map[string]string, readable string) []passage {
	t.Helper()
	passed, leaving := a.sendQuietly(t, ctx, page, targets, readable)
	for target, address := range targets {
		for _, way := range leaving {
			do(t, ctx, chromedp.Evaluate[chromedp.Void](fmt.Sprintf("ways.leave(%q, %q, %q)", way, target, address), byUser))
			passed = a.await(t, way, target)
		}
	}
	closeTabs(t, ctx)
	return passed
}

// sendQuietly is sendAll without the ways that leave the page, which it names.
func (a *witness) sendQuietly(t *testing.T, ctx context.Context, page string, targets map[string]string, readable string) (passed []passage, leaving []string) {
	t.Helper()
	do(t, ctx, navigate(page))
	ways, err := chromedp.Run(ctx, chromedp.Evaluate[struct{ Stay, Leave []string }](waysScript))
	if err != nil {
		t.Fatal(err)
	}
	a.mu.Lock()
	a.passed = nil
	a.mu.Unlock()
	all, err := json.Marshal(targets)
	if err != nil {
		t.Fatal(err)
	}
	read, err := chromedp.Run(ctx, chromedp.Evaluate[[]string](fmt.Sprintf("ways.stay(%s)", all), chromedp.EvalAwaitPromise, byUser))
	if err != nil {
		t.Fatal(err)
	}
	if readable == "" && len(read) > 0 || !strings.Contains(strings.Join(read, ""), readable) {
		t.Errorf("the page could read %q", read)
	}
	for target := range targets {
		for _, way := range ways.Stay {
			passed = a.await(t, way, target)
		}
	}
	return passed, ways.Leave
}

// fetchAhead has a page tell the browser that it should fetch pages of victims ahead. It asks for them as if somebody had
// typed their addresses, see https://developer.mozilla.org/docs/Web/API/Speculation_Rules_API.
func (a *witness) fetchAhead(t *testing.T, ctx context.Context, page string, targets map[string]string) {
	t.Helper()
	way := "speculation of " + page
	var addresses []string
	for target, address := range targets {
		u, err := url.Parse(address)
		if err != nil {
			t.Fatal(err)
		}
		query := u.Query()
		query.Set("way", way)
		query.Set("target", target)
		u.RawQuery = query.Encode()
		addresses = append(addresses, u.String())
	}
	rules, err := json.Marshal(map[string]any{"prefetch": []any{map[string]any{"urls": addresses, "eagerness": "immediate", "referrer_policy": "no-referrer"}}})
	if err != nil {
		t.Fatal(err)
	}
	do(t, ctx, navigate(page), chromedp.Evaluate[chromedp.Void](fmt.Sprintf(
		"document.head.append(Object.assign(document.createElement('script'), { type: 'speculationrules', textContent: %q }))", rules)))
	for target := range targets {
		for _, p := range a.await(t, way, target) {
			if p.way == way && p.target == target && p.status != http.StatusForbidden {
				t.Errorf("%s: the caller is %q, status %d", p, p.caller, p.status)
			}
		}
	}
}

func byUser(p *runtime.EvaluateParams) { p.UserGesture = new(true) }

// await waits until a request has passed, and gives all that have.
func (a *witness) await(t *testing.T, way, target string) (passed []passage) {
	t.Helper()
	stationtest.Until(t, "a request to "+target+" by "+way, func() bool {
		a.mu.Lock()
		defer a.mu.Unlock()
		passed = slices.Clone(a.passed)
		return slices.ContainsFunc(passed, func(p passage) bool { return p.way == way && p.target == target })
	})
	return passed
}

// closeTabs closes all other tabs and waits until they are gone.
func closeTabs(t *testing.T, ctx context.Context) {
	t.Helper()
	stationtest.Until(t, "the other tabs are closed", func() bool {
		all, err := chromedp.Targets(ctx)
		if err != nil {
			t.Fatal(err)
		}
		open := 0
		for _, tab := range all {
			if tab.Type != "page" || tab.TargetID == chromedp.FromContext(ctx).Target.TargetID {
				continue
			}
			open++
			if _, err := chromedp.CallBrowser(ctx, target.CloseTarget, target.CloseTargetParams{TargetID: tab.TargetID}); err != nil {
				t.Logf("closing a tab, which may have closed by itself: %v", err)
			}
		}
		return open == 0
	})
}
