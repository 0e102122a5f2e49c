//go:build slow || external || soak

package faults_test

import (
	"bufio"
	"context"
	"encoding/json"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// pageKinds lists a shop's pages, which are named after what they read.
var pageKinds = []string{"key", "prefix", "file"}

// shopPage is the content of a shop's page, or of a chat's.
type shopPage struct {
	Count               int    // the revision of a shop's page
	Shop, Guest, Latest string // Latest is the ID of a question
}

// shopVisitor is a client of one shop's site.
type shopVisitor struct {
	run         *shopRun
	shop, guest string
}

func (v shopVisitor) newRequest(method, path string, body any) *http.Request {
	r := v.run.newRequest(method, path, body)
	r.Host = strings.TrimPrefix(v.shop, "shop:") + ".shop.localhost:" + r.URL.Port()
	r.Header.Set("Guest", v.guest)
	return r
}

func (v shopVisitor) send(method, path string, body any) (stationtest.Result, outcome) {
	return v.run.do(v.newRequest(method, path, body))
}

// read requests a page, and reports whether it was served.
func (v shopVisitor) read(path string) (shopPage, bool) {
	r, result := v.send("GET", path, nil)
	if result != applied {
		return shopPage{}, false
	}
	return v.decode(r.Body), true
}

// decode parses a page, which must have been made for this visitor.
func (v shopVisitor) decode(text string) (page shopPage) {
	if err := json.Unmarshal([]byte(text), &page); err != nil || page.Shop != v.shop || page.Guest != v.guest {
		v.run.t.Errorf("the guest %q of %s received the page %s", v.guest, v.shop, text)
	}
	return page
}

// watch opens a live query. The function await reads results until one is wanted, and returns false if the stream has ended or could not
// be opened. A stream that stays open without such a result fails the test. The caller must call stop.
func (v shopVisitor) watch(path string) (await func(wanted func(shopPage) bool) bool, stop func()) {
	t := v.run.t
	ctx, cancel := context.WithCancel(t.Context())
	request := v.newRequest("GET", path, nil).WithContext(ctx)
	request.Header.Set("Accept", "text/event-stream")
	opening := time.AfterFunc(v.run.Client.Timeout, cancel)
	response, err := v.run.Client.Transport.RoundTrip(request) //nolint:bodyclose // the stream outlives this function
	opening.Stop()
	if err != nil {
		return func(func(shopPage) bool) bool { return false }, cancel
	}
	lines := bufio.NewScanner(response.Body)
	await = func(wanted func(shopPage) bool) bool {
		limit := time.AfterFunc(stationtest.Patience, cancel)
		defer limit.Stop()
		for lines.Scan() {
			data, isResult := strings.CutPrefix(lines.Text(), "data: ")
			if isResult && strings.HasSuffix(data, "}") && wanted(v.decode(data)) { // neither a ping nor cut off by a crash
				return true
			}
		}
		if !limit.Stop() {
			t.Errorf("the live query on %s of %s has neither caught up nor ended", path, v.shop)
		}
		return false
	}
	return await, func() {
		cancel()
		_ = response.Body.Close() // nothing to do if closing fails
	}
}

// editor returns the step of the only client that edits pages.
func (s *shopRun) editor() func() {
	possible := map[string][]int{}
	return func() {
		v, kind := shopVisitor{run: s, shop: s.anyShop()}, pageKinds[s.random.IntN(len(pageKinds))]
		page := v.shop + " " + kind
		if possible[page] == nil {
			possible[page] = s.possibleRevisions(v.shop, kind)
		}
		possible[page] = s.edit(v, kind, possible[page])
	}
}

// possibleRevisions returns a page's last acknowledged revision, and the later ones whose outcome is unknown.
func (s *shopRun) possibleRevisions(shop, kind string) []int {
	s.mu.Lock()
	defer s.mu.Unlock()
	possible := []int{0}
	for _, w := range s.edits {
		switch {
		case w.shop != shop || w.kind != kind:
		case w.outcome == applied:
			possible = []int{w.count}
		case w.outcome == unknown:
			possible = append(possible, w.count)
		}
	}
	return possible
}

// edit changes a page while it is cached and watched. It takes and returns the revisions that the page may show, in ascending order: the
// last that was acknowledged or seen, and the later ones whose outcome is unknown.
func (s *shopRun) edit(v shopVisitor, kind string, possible []int) []int {
	path := "/pages/" + kind
	read := func() bool {
		page, served := v.read(path)
		if served {
			possible = s.checkRevision(page, path, possible)
		}
		return served
	}
	await, stop := v.watch(path)
	defer stop()
	watching := await(func(page shopPage) bool {
		possible = s.checkRevision(page, "a new live query on "+path, possible)
		return true
	})
	revision := int(s.lastID.Add(1))
	watchable := append(slices.Clone(possible), revision) // a watcher may lag behind
	cached := read()
	cached = cached && read() // only a repeated request is cached
	began := time.Now()
	_, result := v.send("PUT", path, map[string]any{"revision": revision})
	s.recordEdit(shopWrite{kind: kind, shop: v.shop, outcome: result, count: revision, began: began})
	if result == applied {
		possible = nil
	}
	if result != refused {
		possible = append(possible, revision)
	}
	if !read() || result != applied {
		return possible
	}
	caughtUp := await(func(page shopPage) bool {
		watchable = s.checkRevision(page, "a live query on "+path, watchable)
		return page.Count == revision
	})
	if watching && cached && caughtUp { // a release or a restart, which empties the cache, would have ended the stream
		s.note(kind + " page updated")
	}
	return possible
}

// checkRevision checks that a page shows one of the possible revisions, and returns those that remain possible.
func (s *shopRun) checkRevision(page shopPage, what string, possible []int) []int {
	i := slices.Index(possible, page.Count)
	if i < 0 && !s.lossy {
		s.t.Errorf("%s of %s shows revision %d, want one of %v", what, page.Shop, page.Count, possible)
	}
	return possible[max(i, 0):]
}

var someCacheHits = regexp.MustCompile(`(?m)^station_cache_hits_total(\{.*\})? [1-9]`)

func (s *shopRun) hasCacheHits(m *stationtest.Member) bool {
	return someCacheHits.MatchString(s.Request("GET", m, "/metrics", "").Body)
}
