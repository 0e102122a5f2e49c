package docs_test

import (
	"bytes"
	"fmt"
	"maps"
	"mime/multipart"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// checkBooking has 20 visitors ask for one time at once. One of them gets it, and the owner alone sees that.
func checkBooking(t *testing.T, s *stationtest.Station) {
	site, c := stationtest.SiteURL("booking", s.PublicURL), stationtest.LoopbackClient()
	at := stationtest.FreeTime(t, site)
	got := map[int]int{}
	var all sync.WaitGroup
	var mu sync.Mutex
	for i := range 20 {
		all.Go(func() {
			status, _ := stationtest.DeliverWebhook(t, site, "application/x-www-form-urlencoded", fmt.Sprintf("at=%s&name=Ada+%d&phone=030", at, i), nil)
			mu.Lock()
			defer mu.Unlock()
			got[status]++
		})
	}
	all.Wait()
	if want := map[int]int{http.StatusOK: 1, http.StatusUnprocessableEntity: 19}; !maps.Equal(got, want) { // behind the redirect
		t.Errorf("visitors get %v, want %v", got, want)
	}

	for _, method := range []string{"GET", "POST"} {
		if r := stationtest.Send(t, c, method, site+"/bookings", "cancel="+at, nil); r.Status != http.StatusUnauthorized || strings.Contains(r.Body, "Ada") {
			t.Errorf("a visitor's %s of the bookings gives %s", method, r)
		}
	}
	owner := map[string]string{"Cookie": stationtest.AddMember(t, c, s, "booking", "ben")}
	if r := stationtest.Send(t, c, "GET", site+"/bookings", "", owner); strings.Count(r.Body, "Ada") != 1 {
		t.Errorf("the owner sees %s", r)
	}
	stationtest.Send(t, c, "POST", site+"/bookings", "cancel="+at, owner)
	if free := stationtest.FreeTime(t, site); free != at {
		t.Errorf("after it was cancelled, the time %s is not free, but %s", at, free)
	}
}

// checkInventory uploads 5,000 articles as Excel saves them, finds one, and downloads what it has uploaded.
func checkInventory(t *testing.T, s *stationtest.Station) {
	site, c := stationtest.SiteURL("inventory", s.PublicURL), stationtest.LoopbackClient()
	member := map[string]string{"Cookie": stationtest.AddMember(t, c, s, "inventory", "ada")}
	var table strings.Builder
	table.WriteString("Nummer;Größe;Preis\n")
	for i := range 5000 {
		fmt.Fprintf(&table, "A&B %04d;\"%d \"\"Zoll\"\"; schön\";%d,50 €\n", i, i%40, i)
	}
	upload := func(text string) stationtest.Response {
		var body bytes.Buffer
		form := multipart.NewWriter(&body)
		part, err := form.CreateFormFile("file", "articles.csv")
		if err == nil {
			_, err = part.Write([]byte(text))
		}
		if err != nil {
			t.Fatal(err)
		}
		if err := form.Close(); err != nil {
			t.Fatal(err)
		}
		header := maps.Clone(member)
		header["Content-Type"] = form.FormDataContentType()
		return stationtest.Send(t, c, "POST", site+"/articles.csv", body.String(), header)
	}
	excel := strings.NewReplacer("\n", "\r\n", "ö", "\xf6", "ß", "\xdf", "€", "\x80").Replace(table.String())
	if r := upload(excel); r.Status != http.StatusSeeOther {
		t.Fatalf("an upload gives %s", r)
	}
	if r := upload("Nummer\n1\n1\n"); r.Status != http.StatusUnprocessableEntity || !strings.Contains(r.Body, "Row 3 has no number of its own.") {
		t.Errorf("a table with a number twice gives %s", r)
	}
	if r := stationtest.Send(t, c, "GET", site+"/articles.csv", "", member); r.Body != "\ufeff"+table.String() {
		t.Errorf("the download is not what was uploaded: %d bytes instead of %d: %.200s", len(r.Body), table.Len(), r.Body)
	}

	link := regexp.MustCompile(`<a href="/edit\?([^"]*)">`)
	found := link.FindAllStringSubmatch(stationtest.Send(t, c, "GET", site+"/?q=SCH%C3%96N+4321", "", member).Body, -1)
	if len(found) != 1 || found[0][1] != "number=A%26B%204321" {
		t.Errorf("a search finds %q", found)
	}
	seen, next := map[string]bool{}, "q=zoll"
	for next != "" {
		page := stationtest.Send(t, c, "GET", site+"/?"+next, "", member).Body
		for _, article := range link.FindAllStringSubmatch(page, -1) {
			seen[article[1]] = true
		}
		more := regexp.MustCompile(`<a href="\?([^"]*)">`).FindStringSubmatch(page)
		if next = ""; more != nil {
			next = strings.ReplaceAll(more[1], "&amp;", "&")
		}
	}
	if len(seen) != 5000 {
		t.Errorf("all pages together have %d articles", len(seen))
	}
	article := url.Values{"number": {"A&B 4321"}, "field1": {"A&B 4321"}, "field2": {"new"}, "field3": {"1"}}
	stationtest.Send(t, c, "POST", site+"/edit", article.Encode(), member)
	if r := stationtest.Send(t, c, "GET", site+"/?q=4321+new", "", member); !strings.Contains(r.Body, "4321") {
		t.Errorf("an article that was changed is not found: %s", r)
	}
}
