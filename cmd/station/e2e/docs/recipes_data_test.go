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

// checkBooking checks that exactly one of 20 concurrent visitors gets a slot, and that only staff can see or cancel the booking.
func checkBooking(t *testing.T, s *stationtest.Station) {
	site, c := stationtest.SiteURL("booking", s.PublicURL), stationtest.LoopbackClient()
	at := stationtest.FreeTime(t, site)
	got := map[int]int{}
	var wg sync.WaitGroup
	var mu sync.Mutex
	for i := range 20 {
		wg.Go(func() {
			form := fmt.Sprintf("at=%s&name=Ada+%d&phone=030", at, i)
			status, _ := stationtest.DeliverWebhook(t, site, "application/x-www-form-urlencoded", form, nil)
			mu.Lock()
			defer mu.Unlock()
			got[status]++
		})
	}
	wg.Wait()
	want := map[int]int{http.StatusOK: 1, http.StatusUnprocessableEntity: 19} // the client follows the redirect
	if !maps.Equal(got, want) {
		t.Errorf("status counts: got %v, want %v", got, want)
	}

	for _, method := range []string{"GET", "POST"} {
		r := stationtest.Send(t, c, method, site+"/bookings", "cancel="+at, nil)
		if r.Status != http.StatusUnauthorized || strings.Contains(r.Body, "Ada") {
			t.Errorf("%s /bookings as a visitor: got %s, want 401 without customer names", method, r)
		}
	}
	staff := map[string]string{"Cookie": stationtest.AddMember(t, c, s, "booking", "ben")}
	if r := stationtest.Send(t, c, "GET", site+"/bookings", "", staff); strings.Count(r.Body, "Ada") != 1 {
		t.Errorf("GET /bookings as staff: got %s, want one booking", r)
	}
	stationtest.Send(t, c, "POST", site+"/bookings", "cancel="+at, staff)
	if free := stationtest.FreeTime(t, site); free != at {
		t.Errorf("last free slot after canceling: got %s, want %s", free, at)
	}
}

// checkInventory imports 5,000 items in Excel's CSV format, and then exports, searches and edits them.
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
		t.Fatalf("import: got %s, want 303", r)
	}
	r := upload("Nummer\n1\n1\n")
	if r.Status != http.StatusUnprocessableEntity || !strings.Contains(r.Body, "Row 3 has a missing or duplicate item number.") {
		t.Errorf("import with a duplicate number: got %s, want 422 for row 3", r)
	}
	if r := stationtest.Send(t, c, "GET", site+"/articles.csv", "", member); r.Body != "\ufeff"+table.String() {
		t.Errorf("the export differs from the import: got %d bytes, want %d plus a BOM: %.200s", len(r.Body), table.Len(), r.Body)
	}

	link := regexp.MustCompile(`<a href="/edit\?([^"]*)">`)
	found := link.FindAllStringSubmatch(stationtest.Send(t, c, "GET", site+"/?q=SCH%C3%96N+4321", "", member).Body, -1)
	if len(found) != 1 || found[0][1] != "number=A%26B%204321" {
		t.Errorf("search: got %q, want only item A&B 4321", found)
	}
	seen, next := map[string]bool{}, "q=zoll"
	for next != "" {
		page := stationtest.Send(t, c, "GET", site+"/?"+next, "", member).Body
		for _, item := range link.FindAllStringSubmatch(page, -1) {
			seen[item[1]] = true
		}
		more := regexp.MustCompile(`<a href="\?([^"]*)">`).FindStringSubmatch(page)
		next = ""
		if more != nil {
			next = strings.ReplaceAll(more[1], "&amp;", "&")
		}
	}
	if len(seen) != 5000 {
		t.Errorf("got %d items across all pages, want 5000", len(seen))
	}
	item := url.Values{"number": {"A&B 4321"}, "field1": {"A&B 4321"}, "field2": {"new"}, "field3": {"1"}}
	stationtest.Send(t, c, "POST", site+"/edit", item.Encode(), member)
	if r := stationtest.Send(t, c, "GET", site+"/?q=4321+new", "", member); !strings.Contains(r.Body, "4321") {
		t.Errorf("search does not find the edited item: %s", r)
	}
}
