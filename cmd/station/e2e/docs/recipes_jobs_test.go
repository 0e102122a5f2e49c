//go:build slow || soak

package docs_test

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// saveRecipe saves a recipe's script after replacing the first occurrence of old.
func saveRecipe(t *testing.T, s *stationtest.Station, object, old, replacement string) {
	t.Helper()
	for _, b := range stationtest.CodeBlocks(t, "docs/recipes") {
		if !strings.HasPrefix(b.Text, "-- scripts/"+object+".lua\n") {
			continue
		}
		if !strings.Contains(b.Text, old) {
			t.Fatalf("%s does not contain %q", object, old)
		}
		file := filepath.Join(t.TempDir(), object+".lua")
		if err := stationtest.WriteNew(file, strings.Replace(b.Text, old, replacement, 1)); err != nil {
			t.Fatal(err)
		}
		stationtest.Shell(t, ".", s.URL, "station save "+object+" "+file)
		return
	}
	t.Fatalf("docs/recipes has no script %s", object)
}

// checkEmails checks that the contact form, the monitor and the booking page send their emails.
func checkEmails(t *testing.T, s *stationtest.Station, server *stationtest.MailServer) {
	website := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer website.Close()
	c := stationtest.LoopbackClient()
	stationtest.Send(t, c, "POST", stationtest.SiteURL("contact", s.PublicURL), "email=ada@example.com&text=A+question", nil)
	stationtest.Send(t, c, "POST", stationtest.SiteURL("monitor", s.URL), "url="+website.URL, nil)
	booking := stationtest.SiteURL("booking", s.PublicURL)
	at := stationtest.FreeTime(t, booking)
	stationtest.Send(t, c, "POST", booking, "name=Ada&phone=030&email=ada@example.com&at="+at, nil)
	for _, want := range []string{
		"To: <you@example.com>\r\nReply-To: <ada@example.com>",
		"Subject: " + website.URL + " is up\r\nFrom: \"Shop\" <shop@example.com>\r\nTo: <you@example.com>",
		"To: <ada@example.com>\r\nReply-To: <you@example.com>",
	} {
		testenv.Until(t, "an email contains "+want, func() bool {
			all, err := filepath.Glob(filepath.Join(server.Folder, "*.eml"))
			if err != nil {
				t.Fatal(err)
			}
			return slices.ContainsFunc(all, func(name string) bool {
				text, err := os.ReadFile(name)
				return err == nil && strings.Contains(string(text), want)
			})
		})
	}
	testenv.Until(t, "the reminder is scheduled", func() bool {
		return strings.Contains(stationtest.Shell(t, ".", s.URL, "station jobs ls booking"), "notify "+at)
	})
}

// checkOrders checks that an order is retried with the same headers until the warehouse accepts the order on the third attempt.
func checkOrders(t *testing.T, s *stationtest.Station) {
	var mu sync.Mutex
	var got []string
	warehouse := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		got = append(got, r.Header.Get("Authorization")+" "+r.Header.Get("Idempotency-Key"))
		if len(got) < 3 {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	defer warehouse.Close()
	saveRecipe(t, s, "orders", "https://warehouse.example.com", warehouse.URL)
	stationtest.Send(t, stationtest.LoopbackClient(), "POST", s.PublicURL+"/objects/orders", "item=tea", nil)
	testenv.Until(t, "the order is accepted", func() bool {
		r := stationtest.Send(t, stationtest.LoopbackClient(), "GET", s.URL+"/objects/orders", "", nil)
		return strings.Contains(r.Body, `"status":"accepted"`)
	})
	if len(got) != 3 || len(slices.Compact(slices.Clone(got))) != 1 {
		t.Fatalf("got attempts with the headers %q, want 3 identical attempts", got)
	}
	idempotencyKey, authorized := strings.CutPrefix(got[0], "Bearer "+stationtest.WebhookSecrets["WAREHOUSE_KEY"]+" ")
	if !authorized || idempotencyKey == "" {
		t.Errorf("got the headers %q, want the API key and an idempotency key", got[0])
	}
}

// checkNews checks that an entry appears only once after its feed has been fetched repeatedly.
func checkNews(t *testing.T, s *stationtest.Station) {
	feed, unchanged := stationtest.StartFeed(t)
	saveRecipe(t, s, "news", "every = 1800", "every = 1")
	stationtest.Send(t, stationtest.LoopbackClient(), "POST", stationtest.SiteURL("news", s.URL), "url="+feed, nil)
	testenv.Until(t, "the feed is fetched again", unchanged.Load)
	const entry = `<a href="https://example.com/1">Grüner Tee &#8211; jetzt</a></h2>
    <p>example.com, <time>5 Jan 2026, 10:00</time>`
	r := stationtest.Send(t, stationtest.LoopbackClient(), "GET", stationtest.SiteURL("news", s.PublicURL), "", nil)
	if strings.Count(r.Body, entry) != 1 || strings.Contains(r.Body, feed) {
		t.Errorf("public page: got %s, want the entry once and no feed URL", r)
	}
}
