//go:build slow || soak

package httpapi_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"mime/multipart"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// next returns a random request, which may use values from earlier responses.
func (v *dryRunTester) next() *siteRequest {
	moves := []func() siteRequest{
		v.hello, v.counter, v.demo, v.calculator, v.users, v.tasks, v.profile, v.gallery, v.gallery, v.account, v.account, v.blog, v.blog,
		v.night, v.night,
	}
	a := moves[v.random.IntN(len(moves))]()
	a.draft, a.visitor = v.random.IntN(5) == 0, v.random.IntN(5) == 0
	if a.header == nil {
		a.header = map[string]string{}
	}
	if v.random.IntN(3) == 0 {
		a.header["Accept"] = "text/html"
	}
	if tag := v.known["tag of "+a.object+a.path]; tag != "" && v.random.IntN(2) == 0 {
		a.header["If-None-Match"] = tag
	}
	if v.random.IntN(10) == 0 {
		a.method = v.pick("HEAD", "OPTIONS", "PATCH")
	}
	return &a
}

// learn saves the values from a response that later requests may need.
func (v *dryRunTester) learn(a *siteRequest, r stationtest.Response) {
	if tag := r.Header.Get("ETag"); tag != "" {
		v.known["tag of "+a.object+a.path] = tag
	}
	if cookie, _, _ := strings.Cut(r.Header.Get("Set-Cookie"), ";"); cookie != "" {
		v.known["cookie of "+a.object] = cookie
	}
	if link := passwordLink.FindString(r.Body); link != "" {
		v.known["link"] = link
	}
}

var passwordLink = regexp.MustCompile(`/login/ann/[\w-]{20,}`)

func (v *dryRunTester) pick(of ...string) string { return of[v.random.IntN(len(of))] }

// key picks one of the object's keys that start with prefix, and returns it without the prefix. It sometimes returns the missing key "0".
func (v *dryRunTester) key(object, prefix string) string {
	var found []string
	for key := range maps.Keys(v.keys) {
		if rest, ok := strings.CutPrefix(key, object+" "+prefix); ok && rest != "patched" {
			found = append(found, rest)
		}
	}
	slices.Sort(found)
	return v.pick(append(found, "0")...)
}

// withJSON and withForm set a request's body from alternating names and values.
func withJSON(a siteRequest, fields ...any) siteRequest {
	values := map[string]any{}
	for i := 0; i < len(fields); i += 2 {
		values[fields[i].(string)] = fields[i+1] //nolint:forcetypeassert // names are string constants
	}
	a.body, _ = json.Marshal(values) // cannot fail for strings and numbers
	a.header = map[string]string{"Content-Type": "application/json"}
	return a
}

func withForm(a siteRequest, fields ...string) siteRequest {
	values := url.Values{}
	for i := 0; i < len(fields); i += 2 {
		values.Set(fields[i], fields[i+1])
	}
	a.method, a.body = "POST", []byte(values.Encode())
	a.header = map[string]string{"Content-Type": "application/x-www-form-urlencoded"}
	return a
}

func (v *dryRunTester) hello() siteRequest {
	object := v.pick("tutorial_01_hello", "tutorial_02_hello_with_logging", "tutorial_03_counter")
	return siteRequest{object: object, method: v.pick("GET", "POST"), path: "/"}
}

func (v *dryRunTester) counter() siteRequest {
	a := siteRequest{object: "basics_counter", method: v.pick("GET", "GET", "DELETE", "POST"), path: "/"}
	if a.method == "POST" {
		return withJSON(a, "value", v.pick("5", "-7", "many"))
	}
	return a
}

func (v *dryRunTester) demo() siteRequest {
	switch v.random.IntN(5) {
	case 0:
		return withForm(siteRequest{object: "basics_counter_demo", path: "/"}, "value", v.pick("3", "x"))
	case 1:
		return withForm(siteRequest{object: "basics_counter_demo", path: "/reset"})
	case 2:
		return siteRequest{object: "basics_counter_image", method: "GET", path: v.pick("/", "/hits.svg", "/site.css")}
	}
	return siteRequest{object: "basics_counter_demo", method: "GET", path: v.pick("/", "/site.css")}
}

func (v *dryRunTester) calculator() siteRequest {
	return siteRequest{
		object: "tutorial_04_calculator",
		method: v.pick("GET", "GET", "POST"),
		path:   "/?a=1&b=" + v.pick("2", "0", "x") + "&operation=" + v.pick("add", "divide", "power"),
	}
}

func (v *dryRunTester) users() siteRequest {
	user := v.pick("ada", "bob", "cid")
	a := siteRequest{object: "tutorial_05_user_registry", method: v.pick("GET", "POST", "POST", "PUT", "DELETE"), path: "/"}
	if a.method == "GET" {
		a.path += v.pick("", "?user_id="+user)
		return a
	}
	return withJSON(a, "user_id", user, "email", user+v.pick("@example.com", "@example.org", ""), "name", v.pick("A", "B"))
}

func (v *dryRunTester) tasks() siteRequest {
	a := siteRequest{object: "tutorial_06_task_queue", method: v.pick("GET", "POST", "POST", "PUT", "DELETE"), path: "/"}
	id, _ := strconv.Atoi(v.key(a.object, "task:")) // task keys are numeric
	switch a.method {
	case "GET":
		return a
	case "POST":
		return withJSON(a, "title", "Sweep", "priority", v.pick("HIGH", "LOW", "NO"))
	}
	return withJSON(a, "task_id", id, "status", v.pick("COMPLETED", "IN_PROGRESS"))
}

func (v *dryRunTester) profile() siteRequest {
	a := siteRequest{object: "basics_user_profile", method: v.pick("GET", "POST", "PUT", "DELETE"), path: "/"}
	return withJSON(a, "username", v.pick("ada", "bob", "?"), "email", "a@example.com", "bio", v.pick("x", "y"))
}

func (v *dryRunTester) gallery() siteRequest {
	a := siteRequest{object: "basics_image_gallery", method: "GET", path: "/"}
	switch id := v.key(a.object, ""); v.random.IntN(6) {
	case 0:
		return a
	case 1, 2:
		a.path = "/images/" + id
		a.header = map[string]string{"Range": v.pick("bytes=0-4", "bytes=90-", "bytes=3-")}
		return a
	case 3:
		a.path = "/remove"
		return withForm(a, "id", id)
	}
	var body bytes.Buffer
	form := multipart.NewWriter(&body)
	_ = form.WriteField("title", v.pick("Sea", "Wood", "")) // writing to a buffer cannot fail
	part, _ := form.CreateFormFile("image", "a.gif")
	fmt.Fprintf(part, "%s%d", v.pick("GIF89a", "GIF89a", "text"), v.random.Int())
	_ = form.Close()
	a.method, a.body, a.header = "POST", body.Bytes(), map[string]string{"Content-Type": form.FormDataContentType()}
	return a
}

const annsPassword = "correct horse"

// account adds the author ann, who chooses a password and logs in.
func (v *dryRunTester) account() siteRequest {
	a := siteRequest{object: "advanced_blog", path: "/login/accounts"}
	link := v.known["link"]
	switch n := v.random.IntN(6); {
	case link == "":
		return withForm(a, "action", v.pick("add", "add", "link"), "name", "ann")
	case n == 0:
		return withForm(a, "action", v.pick("role", "link", "add"), "name", v.pick("ann", "bob"), "role", v.pick("admin", "x"))
	case n <= 2:
		a.path = link
		return withForm(a, "password", v.pick(annsPassword, "short"))
	}
	a.path = "/login"
	return withForm(a, "name", "ann", "password", v.pick(annsPassword, annsPassword, "wrong horse"), "back", "/write")
}

func (v *dryRunTester) blog() (a siteRequest) {
	a = siteRequest{object: "advanced_blog", method: "GET", path: "/"}
	id, _ := strconv.Atoi(v.key(a.object, "post:"))
	post := fmt.Sprintf("/posts/%d", id)
	switch v.random.IntN(5) {
	case 0:
		a.path = v.pick("/", "/write", "/login", "/login/accounts", "/nowhere", post, post+"/edit")
	case 1:
		a = withForm(siteRequest{object: a.object, path: v.pick("/logout", post+"/delete")})
	case 2:
		a = withForm(siteRequest{object: a.object, path: post + "/edit"}, "title", "Lake", "text", "Sweet.")
	default:
		a = withForm(siteRequest{object: a.object, path: "/write"}, "title", v.pick("Sea", ""), "text", "Salt.")
	}
	if a.header == nil {
		a.header = map[string]string{}
	}
	a.header["Cookie"] = v.known["cookie of "+a.object]
	return a
}

func (v *dryRunTester) night() siteRequest {
	return siteRequest{object: "night", method: v.pick("GET", "POST", "POST", "DELETE"), path: "/"}
}
