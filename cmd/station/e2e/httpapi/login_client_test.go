//go:build slow || external || browser || soak

package httpapi_test

import (
	_ "embed"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pquerna/otp/totp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

//go:embed testdata/accounts.lua
var accountsScript string

const memberPassword = "correct horse"

// launchAccounts starts a station with accountsScript as the object "club", and returns the site's public URL.
func launchAccounts(t *testing.T, env ...string) (*stationtest.Station, string) {
	t.Helper()
	s := launchWithServer(t, map[string]string{"club.lua": accountsScript}, fakeGitHub, env...)
	return s, stationtest.ExampleSite("club", s.PublicURL)
}

// fakeGitHub needs no state, because its codes and tokens contain the parameter "user" of /authorize. That is a numeric ID, a colon and
// an optional verified address. Every user also has an unverified address, and the same login name.
func fakeGitHub(_ *stationtest.Station, w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	user, hasToken := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer gho_")
	id, email, _ := strings.Cut(user, ":")
	switch {
	case r.URL.Path == "/authorize":
		query := url.Values{"code": {r.FormValue("redirect_uri") + " " + r.FormValue("user")}, "state": {r.FormValue("state")}}
		http.Redirect(w, r, r.FormValue("redirect_uri")+"?"+query.Encode(), http.StatusFound)
	case r.URL.Path == "/token":
		owner, isValid := strings.CutPrefix(r.PostFormValue("code"), r.PostFormValue("redirect_uri")+" ")
		if !isValid || r.PostFormValue("client_secret") != "a-client-secret-for-tests" {
			fmt.Fprint(w, `{"error":"bad_verification_code"}`) // GitHub sends this with the status 200
			return
		}
		fmt.Fprintf(w, `{"access_token":%q,"token_type":"bearer"}`, "gho_"+owner)
	case !hasToken:
		w.WriteHeader(http.StatusUnauthorized)
	case r.URL.Path == "/user":
		fmt.Fprintf(w, `{"id":%s,"login":"octocat","email":"unverified@example.com"}`, id)
	default:
		const list = `[{"email":"unverified@example.com","primary":true,"verified":false},{"email":%q,"verified":%t}]`
		fmt.Fprintf(w, list, email, email != "")
	}
}

// device is a visitor's browser or API client. Each has its own IP address, so that devices share no rate limit.
type device struct {
	t       *testing.T
	site    string
	ip      string
	cookies map[string]string
	bearer  string
	crashes bool // precedes each request with a copy that fails, because only failed calls are recorded in full
	last    stationtest.Response
}

var deviceCount atomic.Int64

func newDevice(t *testing.T, site string) *device {
	n := deviceCount.Add(1)
	return &device{t: t, site: site, ip: fmt.Sprintf("10.2.%d.%d", n/256%256, n%256), cookies: map[string]string{}}
}

// send sends a form, given as pairs of name and value. A rate limit or a server error fails the test, so neither passes for a refusal.
func (d *device) send(method, path string, fields ...string) *device {
	d.t.Helper()
	form, header := url.Values{}, map[string]string{"X-Forwarded-For": d.ip}
	for i := 0; i < len(fields); i += 2 {
		form.Set(fields[i], fields[i+1])
	}
	for name, value := range d.cookies {
		header["Cookie"] += name + "=" + value + "; "
	}
	if d.bearer != "" {
		header["Authorization"] = "Bearer " + d.bearer
	}
	if d.crashes {
		header["X-Crash"] = "yes"
		d.last = stationtest.Send(d.t, stationtest.LoopbackClient(), method, d.site+path, form.Encode(), header)
		d.want(http.StatusInternalServerError)
		delete(header, "X-Crash")
	}
	d.last = stationtest.Send(d.t, stationtest.LoopbackClient(), method, d.site+path, form.Encode(), header)
	if d.last.Status >= http.StatusTooManyRequests {
		d.t.Errorf("%s %s: %s", method, path, d.last)
	}
	for _, cookie := range (&http.Response{Header: d.last.Header}).Cookies() {
		d.cookies[cookie.Name] = cookie.Value
		if cookie.MaxAge < 0 {
			delete(d.cookies, cookie.Name)
		}
	}
	return d
}

func (d *device) post(path string, fields ...string) *device {
	d.t.Helper()
	return d.send("POST", path, fields...)
}

// want checks the status of the last response.
func (d *device) want(status int) *device {
	d.t.Helper()
	if d.last.Status != status {
		d.t.Fatalf("got %s, want %d", d.last, status)
	}
	return d
}

// find returns the first match of a pattern in the last response.
func (d *device) find(pattern string) string {
	d.t.Helper()
	found := regexp.MustCompile(pattern).FindString(d.last.Body)
	if found == "" {
		d.t.Fatalf("%s does not match %s", pattern, d.last)
	}
	return found
}

// user returns the results of login.user, separated by a space.
func (d *device) user() string {
	d.t.Helper()
	return d.send("GET", "/").want(http.StatusOK).last.Body
}

func (d *device) wantUser(want string) {
	d.t.Helper()
	before := d.last
	if got := d.user(); got != want {
		d.t.Errorf("the user is %q, want %q, after %s", got, want, before)
	}
}

func (d *device) logIn(name, password string) *device {
	d.t.Helper()
	return d.post("/login", "name", name, "password", password)
}

// check exchanges memberPassword and a code for a token, if login.check accepts them.
func (d *device) check(name, code string) *device {
	d.t.Helper()
	if d.post("/check", "name", name, "password", memberPassword, "otp", code).last.Status == http.StatusOK {
		d.bearer = d.last.Body
	}
	return d
}

// record returns an account's stored record as JSON.
func (d *device) record(name string) string {
	d.t.Helper()
	return d.post("/record", "name", name).want(http.StatusOK).last.Body
}

func (d *device) createKey() string {
	d.t.Helper()
	return d.post("/login/keys", "action", "create", "name", "deploy").find(`key_[\w-]+\.[\w-]+`)
}

// viaGitHub presses the provider's button and, unless the site refuses, logs in to fakeGitHub and follows the redirects back to the site.
func (d *device) viaGitHub(method, user string, fields ...string) *device {
	d.t.Helper()
	if d.send(method, "/login/with/github", fields...).last.Status != http.StatusSeeOther {
		return d
	}
	next := d.last.Header.Get("Location") + "&user=" + url.QueryEscape(user)
	for {
		r := stationtest.Send(d.t, stationtest.LoopbackClient(), "GET", next, "", nil)
		to, err := (&http.Response{Header: r.Header}).Location()
		if err != nil {
			d.t.Fatalf("%s: got %s, %v", next, r, err)
		}
		site := "http://" + to.Hostname() + d.site[strings.LastIndex(d.site, ":"):] // this station has neither HTTPS nor port 443
		if site == d.site {
			return d.send("GET", to.RequestURI())
		}
		next = site + to.RequestURI()
	}
}

// secondFactor holds the secrets of an enrollment.
type secondFactor struct {
	seed     string
	used     string // the code that turned the factor on
	recovery []string
}

// code returns the code for the current time step plus an offset. A site accepts one step in either direction, so the offsets 0 and 1
// work in that order, even if a step ends in between.
func (f secondFactor) code(t *testing.T, offset int) string {
	t.Helper()
	code, err := totp.GenerateCode(f.seed, time.Now().Add(time.Duration(offset)*30*time.Second))
	if err != nil {
		t.Fatal(err)
	}
	return code
}

// enroll turns on or replaces the second factor of the device's user.
func (d *device) enroll() (f secondFactor) {
	d.t.Helper()
	f.seed = strings.ReplaceAll(d.post("/login/factor", "action", "replace").find(`([A-Z2-7]{4} ){7}[A-Z2-7]{4}`), " ", "")
	f.used = f.code(d.t, 0)
	f.recovery = strings.Fields(d.post("/login/factor", "action", "enable", "otp", f.used).find(`(\w{4}(-\w{4}){5}\s*){10}`))
	return f
}
