//go:build slow || soak

package docs_test

import (
	"bytes"
	"fmt"
	"html"
	"maps"
	"mime/multipart"
	"net/http"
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

// inventory is a logged-in client of the inventory recipe.
type inventory struct {
	t            *testing.T
	site, cookie string
}

func (v inventory) send(method, path, body string) stationtest.Response {
	v.t.Helper()
	return stationtest.Send(v.t, stationtest.LoopbackClient(), method, v.site+path, body, map[string]string{"Cookie": v.cookie})
}

func (v inventory) upload(text string) stationtest.Response {
	v.t.Helper()
	var body bytes.Buffer
	form := multipart.NewWriter(&body)
	part, err := form.CreateFormFile("file", "items.csv")
	if err == nil {
		_, err = part.Write([]byte(text))
	}
	if err != nil {
		v.t.Fatal(err)
	}
	if err := form.Close(); err != nil {
		v.t.Fatal(err)
	}
	header := map[string]string{"Cookie": v.cookie, "Content-Type": form.FormDataContentType()}
	return stationtest.Send(v.t, stationtest.LoopbackClient(), "POST", v.site+"/items.csv", body.String(), header)
}

var (
	itemLink = regexp.MustCompile(`<a href="/edit\?id=\d+">([^<]*)`)
	nextLink = regexp.MustCompile(`<a href="\?([^"]*)">Next`)
)

// list returns the item numbers on a page, and the page itself.
func (v inventory) list(query string) (numbers []string, page string) {
	v.t.Helper()
	r := v.send("GET", "/?"+query, "")
	if r.Status != http.StatusOK {
		v.t.Fatalf("GET /?%.50s: got %.300s, want 200", query, r)
	}
	for _, link := range itemLink.FindAllStringSubmatch(r.Body, -1) {
		numbers = append(numbers, html.UnescapeString(link[1]))
	}
	return numbers, r.Body
}

// checkInventory imports 2,000 items in Excel's CSV format and then exports, lists and edits them.
func checkInventory(t *testing.T, s *stationtest.Station) {
	cookie := stationtest.AddMember(t, stationtest.LoopbackClient(), s, "inventory", "ada")
	v := inventory{t, stationtest.SiteURL("inventory", s.PublicURL), cookie}
	const header = "number;name;category;price;stock\n"
	var table strings.Builder
	table.WriteString(header)
	for i := range 2000 {
		fmt.Fprintf(&table, "A&B %04d;\"%d \"\"Zoll\"\"; schön\";%s;%d,29;3\n", i, i%40, []string{"Tea", "Coffee"}[i%2], i)
	}
	excel := strings.NewReplacer("\n", "\r\n", "ö", "\xf6").Replace(table.String())
	for range 2 { // the second import updates the same items
		if r := v.upload(excel); r.Status != http.StatusSeeOther {
			t.Fatalf("import: got %s, want 303", r)
		}
	}
	for rows, want := range map[string]string{
		"x;A;Tea;1;1\nX;B;Tea;1;1\n":           "Row 3: An earlier row has the same item number.",
		"x;A;Tea;1,000;1\n":                    "Row 2: Please enter a price",
		"x;A\n":                                "valid CSV",
		strings.Repeat("x;A;Tea;1;1\n", 10001): "Please split the list",
	} {
		if r := v.upload(header + rows); r.Status != http.StatusUnprocessableEntity || !strings.Contains(r.Body, want) {
			t.Errorf("importing %.30q: got %s, want 422 with %q", rows, r, want)
		}
	}
	if r := v.send("GET", "/items.csv", ""); r.Body != "\ufeff"+table.String() {
		t.Errorf("the export differs from the import: got %d bytes, want %d plus a BOM: %.200s", len(r.Body), table.Len(), r.Body)
	}
	checkInventoryList(v)

	const item = "&number=a%26b+1234&name=Sencha&category=Tea&price=1&stock=1"
	for id, want := range map[string]int{
		"":         http.StatusUnprocessableEntity, // the number is taken
		"00000001": http.StatusUnprocessableEntity,
		"00001235": http.StatusSeeOther,
		"99999999": http.StatusNotFound,
	} {
		if r := v.send("POST", "/edit", "id="+id+item); r.Status != want {
			t.Errorf("saving item %q with the number of item 00001235: got %.300s, want %d", id, r, want)
		}
	}
	for _, body := range []string{"number=%FF&name=%FF", "id=%FF", "{\"number\": \"\xff\", \"name\": \"\\ud800\"}"} {
		if r := v.send("POST", "/edit", body); r.Status >= http.StatusInternalServerError {
			t.Errorf("saving %q, which is not valid UTF-8: got %s", body, r)
		}
	}
	if numbers, _ := v.list("q=sencha"); len(numbers) != 1 {
		t.Errorf("search for the edited item: got %q, want one item", numbers)
	}
}

// checkInventoryList checks searching, filtering, sorting, totals and pagination, with valid and invalid parameters.
func checkInventoryList(v inventory) {
	for _, c := range []struct{ query, first, text string }{
		{"q=SCHON+1234", "A&B 1234", "Page 1 of 1<"},
		{"sort=price&order=descending", "A&B 1999", "<td>Tea<td>1000<td>3000"},
		{"sort=price&page=2&category=Coffee", "A&B 0101", "Page 2 of 20<"},
		{"sort=number&page=1e300", "A&B 1950", "Page 40 of 40<"},
		{"sort=number&page=2.5", "A&B 0050", "Page 2 of 40<"},
		{"page=-1&sort=a..b&order=x&category=x", "A&B 0000", "<td>2000<td>6000"},
		{"page=nan&sort=%FF&category=%FF", "A&B 0000", "Page 1 of 40<"},
	} {
		numbers, page := v.list(c.query)
		if len(numbers) == 0 || numbers[0] != c.first || !strings.Contains(page, c.text) {
			v.t.Errorf("GET /?%s: want %s first and the text %q; got %s", c.query, c.first, c.text, page)
		}
	}
	for _, q := range []string{"%FF", "%00", strings.Repeat("x+", 2000)} {
		v.list("q=" + q)
	}

	seen := map[string]bool{}
	for query := "q=39+zoll&category=Coffee&sort=stock"; query != ""; {
		numbers, page := v.list(query)
		for _, number := range numbers {
			seen[number] = true
		}
		query = ""
		if next := nextLink.FindStringSubmatch(page); next != nil {
			query = html.UnescapeString(next[1])
		}
	}
	want := 0
	for i := 1; i < 2000; i += 2 {
		if i%40 == 39 || strings.Contains(fmt.Sprint(i), "39") {
			want++
		}
	}
	if len(seen) != want {
		v.t.Errorf("got %d items across all pages, want %d", len(seen), want)
	}
}
