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

	"github.com/dbbasic/station/sdk/testenv"
)

//go:embed testdata/sites/ways.js
var waysScript string

// requestRecorder records a browser's requests and the station's responses.
type requestRecorder struct {
	mu       sync.Mutex
	requests []recordedRequest
}

type recordedRequest struct {
	way, target string // see ways.js
	inside      bool   // sent by a page that an earlier request loaded in a frame
	opensTab    bool
	method      string
	status      int
	caller      string // as reported by the victim; empty if its script did not run
	setsCookie  bool   // the response sets a cookie
}

func (p recordedRequest) String() string {
	if p.inside {
		return fmt.Sprintf("%s from %s, opened by %s", p.method, p.target, p.way)
	}
	return fmt.Sprintf("%s to %s by %s", p.method, p.target, p.way)
}

// tunnel returns the URL of a recording proxy that forwards to a station address, like ssh -L. It responds to top-level navigations
// from ways.js with 204, so that the current page stays open.
func (a *requestRecorder) tunnel(t *testing.T, to string) string {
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
		ModifyResponse: func(resp *http.Response) error {
			r, query := resp.Request, resp.Request.URL.Query()
			p := recordedRequest{
				way:        query.Get("way"),
				target:     query.Get("target"),
				inside:     query.Has("inside"),
				opensTab:   r.Method == http.MethodGet && r.Header.Get("Sec-Fetch-Dest") == "document",
				method:     r.Method,
				status:     resp.StatusCode,
				caller:     resp.Header.Get("X-Caller"),
				setsCookie: resp.Header["Set-Cookie"] != nil,
			}
			if p.way == "" {
				return nil
			}
			if r.Header.Get("Sec-Fetch-Dest") == "document" {
				resp.StatusCode, resp.Body = http.StatusNoContent, http.NoBody
				resp.Header.Del("Content-Length")
			}
			a.mu.Lock()
			defer a.mu.Unlock()
			a.requests = append(a.requests, p)
			return nil
		},
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		proxy.ServeHTTP(w, r.WithContext(context.WithoutCancel(r.Context()))) // the browser may disconnect before the response
	}))
	t.Cleanup(server.Close)
	return server.URL
}

// sendAll makes a page send a request to each target using every mechanism in ways.js, and returns the recorded requests. The readable
// argument is the text that the page must be able to read from the responses. If readable is empty, the page must not be able to read any.
func (a *requestRecorder) sendAll(
	t *testing.T, ctx context.Context, page string, targets map[string]string, readable string,
) []recordedRequest {
	t.Helper()
	recorded, leaving := a.sendWithoutLeaving(t, ctx, page, targets, readable)
	for target, address := range targets {
		for _, way := range leaving {
			do(t, ctx, chromedp.Evaluate[chromedp.Void](fmt.Sprintf("ways.leave(%q, %q, %q)", way, target, address), byUser))
			recorded = a.await(t, way, target)
		}
	}
	closeTabs(t, ctx)
	return recorded
}

// sendWithoutLeaving is like sendAll, but skips the mechanisms that navigate away from the page, and returns their names.
func (a *requestRecorder) sendWithoutLeaving(
	t *testing.T, ctx context.Context, page string, targets map[string]string, readable string,
) (recorded []recordedRequest, leaving []string) {
	t.Helper()
	do(t, ctx, navigate(page))
	ways, err := chromedp.Run(ctx, chromedp.Evaluate[struct{ Stay, Leave []string }](waysScript))
	if err != nil {
		commandFailed(t, err)
	}
	a.mu.Lock()
	a.requests = nil
	a.mu.Unlock()
	all, err := json.Marshal(targets)
	if err != nil {
		t.Fatal(err)
	}
	read, err := chromedp.Run(ctx, chromedp.Evaluate[[]string](fmt.Sprintf("ways.stay(%s)", all), chromedp.EvalAwaitPromise, byUser))
	if err != nil {
		commandFailed(t, err)
	}
	if readable == "" && len(read) > 0 || !strings.Contains(strings.Join(read, ""), readable) {
		t.Errorf("the page could read %q", read)
	}
	for target := range targets {
		for _, way := range ways.Stay {
			recorded = a.await(t, way, target)
		}
	}
	return recorded, ways.Leave
}

// prefetch makes a page prefetch the targets with speculation rules. The browser sends these requests as if the user had typed
// the URLs. See https://developer.mozilla.org/docs/Web/API/Speculation_Rules_API.
func (a *requestRecorder) prefetch(t *testing.T, ctx context.Context, page string, targets map[string]string) {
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
	rule := map[string]any{"urls": addresses, "eagerness": "immediate", "referrer_policy": "no-referrer"}
	rules, err := json.Marshal(map[string]any{"prefetch": []any{rule}})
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

// await waits until the given request has been recorded, and returns all recorded requests.
func (a *requestRecorder) await(t *testing.T, way, target string) (recorded []recordedRequest) {
	t.Helper()
	testenv.Until(t, "a request to "+target+" by "+way, func() bool {
		a.mu.Lock()
		defer a.mu.Unlock()
		recorded = slices.Clone(a.requests)
		return slices.ContainsFunc(recorded, func(p recordedRequest) bool { return p.way == way && p.target == target })
	})
	return recorded
}

// closeTabs closes all other tabs and waits until they are gone.
func closeTabs(t *testing.T, ctx context.Context) {
	t.Helper()
	testenv.Until(t, "the other tabs are closed", func() bool {
		all, err := chromedp.Targets(ctx)
		if err != nil {
			commandFailed(t, err)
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
