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
)

// saveRecipe saves a script of RECIPES.md with one text in place of another.
func saveRecipe(t *testing.T, s *stationtest.Station, object, old, text string) {
	t.Helper()
	for _, b := range stationtest.CodeBlocks(t, "RECIPES.md") {
		if !strings.HasPrefix(b.Text, "-- scripts/"+object+".lua\n") {
			continue
		}
		if !strings.Contains(b.Text, old) {
			t.Fatalf("%s has no %q", object, old)
		}
		file := filepath.Join(t.TempDir(), object+".lua")
		if err := stationtest.WriteNew(file, strings.Replace(b.Text, old, text, 1)); err != nil {
			t.Fatal(err)
		}
		stationtest.Shell(t, ".", s.URL, "station save "+object+" "+file)
		return
	}
	t.Fatalf("RECIPES.md has no script %s", object)
}

// checkMails has objects mail their owner, and a customer.
func checkMails(t *testing.T, s *stationtest.Station, mails *stationtest.MailServer) {
	website := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer website.Close()
	stationtest.Send(t, stationtest.LoopbackClient(), "POST", stationtest.SiteURL("contact", s.PublicURL), "email=ada@example.com&text=A+question", nil)
	stationtest.Send(t, stationtest.LoopbackClient(), "POST", stationtest.SiteURL("monitor", s.URL), "url="+website.URL, nil)
	at := stationtest.FreeTime(t, stationtest.SiteURL("booking", s.PublicURL))
	stationtest.Send(t, stationtest.LoopbackClient(), "POST", stationtest.SiteURL("booking", s.PublicURL), "name=Ada&phone=030&email=ada@example.com&at="+at, nil)
	for _, want := range []string{
		"To: <you@example.com>\r\nReply-To: <ada@example.com>",
		"Subject: " + website.URL + " is up\r\nFrom: \"Shop\" <shop@example.com>\r\nTo: <you@example.com>",
		"To: <ada@example.com>\r\nReply-To: <you@example.com>",
	} {
		stationtest.Until(t, "a mail has "+want, func() bool {
			all, err := filepath.Glob(filepath.Join(mails.Folder, "*.eml"))
			if err != nil {
				t.Fatal(err)
			}
			return slices.ContainsFunc(all, func(name string) bool {
				text, err := os.ReadFile(name)
				return err == nil && strings.Contains(string(text), want)
			})
		})
	}
	stationtest.Until(t, "the reminder waits", func() bool {
		return strings.Contains(stationtest.Shell(t, ".", s.URL, "station jobs ls booking"), "tell "+at)
	})
}

// checkOrders has a warehouse refuse an order twice before it takes it.
func checkOrders(t *testing.T, s *stationtest.Station) {
	var mu sync.Mutex
	var got []string
	warehouse := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		if got = append(got, r.Header.Get("Authorization")+" "+r.Header.Get("Idempotency-Key")); len(got) < 3 {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	defer warehouse.Close()
	saveRecipe(t, s, "orders", "https://warehouse.example.com", warehouse.URL)
	stationtest.Send(t, stationtest.LoopbackClient(), "POST", s.PublicURL+"/objects/orders", "item=tea", nil)
	stationtest.Until(t, "the order is accepted", func() bool {
		return strings.Contains(stationtest.Send(t, stationtest.LoopbackClient(), "GET", s.URL+"/objects/orders", "", nil).Body, `"status":"accepted"`)
	})
	if len(got) != 3 || len(slices.Compact(got)) != 1 || !strings.HasPrefix(got[0], "Bearer "+stationtest.WebhookSecrets["WAREHOUSE_KEY"]+" ") || strings.HasSuffix(got[0], " ") {
		t.Errorf("the warehouse got %q", got)
	}
}

// checkNews reads a feed again and again, and shows its entry once.
func checkNews(t *testing.T, s *stationtest.Station) {
	feed, unchanged := stationtest.StartFeed(t)
	saveRecipe(t, s, "news", "every = 1800", "every = 1")
	stationtest.Send(t, stationtest.LoopbackClient(), "POST", stationtest.SiteURL("news", s.URL), "url="+feed, nil)
	stationtest.Until(t, "the feed is read again", unchanged.Load)
	const entry = `<a href="https://example.com/1">Grüner Tee &#8211; jetzt</a></h2>
    <p>example.com, <time>5 Jan 2026, 10:00</time>`
	if r := stationtest.Send(t, stationtest.LoopbackClient(), "GET", stationtest.SiteURL("news", s.PublicURL), "", nil); strings.Count(r.Body, entry) != 1 || strings.Contains(r.Body, feed) {
		t.Errorf("the news are %s", r)
	}
}
