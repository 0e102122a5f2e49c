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

// next gives a request by chance, for which it uses what earlier answers have said.
func (v *tries) next() *attempt {
	moves := []func() attempt{
		v.hello, v.counter, v.demo, v.calculator, v.users, v.tasks, v.profile, v.gallery, v.gallery, v.account, v.account, v.blog, v.blog, v.night, v.night,
	}
	a := moves[v.chance.IntN(len(moves))]()
	a.draft, a.visitor = v.chance.IntN(5) == 0, v.chance.IntN(5) == 0
	if a.header == nil {
		a.header = map[string]string{}
	}
	if v.chance.IntN(3) == 0 {
		a.header["Accept"] = "text/html"
	}
	if tag := v.known["tag of "+a.object+a.path]; tag != "" && v.chance.IntN(2) == 0 {
		a.header["If-None-Match"] = tag
	}
	if v.chance.IntN(10) == 0 {
		a.method = v.one("HEAD", "OPTIONS", "PATCH")
	}
	return &a
}

// learn keeps what later requests may need.
func (v *tries) learn(a *attempt, r stationtest.Response) {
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

func (v *tries) one(of ...string) string { return of[v.chance.IntN(len(of))] }

// key gives what is behind the prefix in one of the keys of an object, 0 if there is none.
func (v *tries) key(object, prefix string) string {
	var found []string
	for key := range maps.Keys(v.keys) {
		if rest, ok := strings.CutPrefix(key, object+" "+prefix); ok && rest != "mended" {
			found = append(found, rest)
		}
	}
	slices.Sort(found)
	return v.one(append(found, "0")...)
}

// withJSON and withForm give a request fields: a name, a value, and so on.
func withJSON(a attempt, fields ...any) attempt {
	values := map[string]any{}
	for i := 0; i < len(fields); i += 2 {
		values[fields[i].(string)] = fields[i+1] //nolint:forcetypeassert // it is a constant
	}
	a.body, _ = json.Marshal(values) // texts and numbers
	a.header = map[string]string{"Content-Type": "application/json"}
	return a
}

func withForm(a attempt, fields ...string) attempt {
	values := url.Values{}
	for i := 0; i < len(fields); i += 2 {
		values.Set(fields[i], fields[i+1])
	}
	a.method, a.body = "POST", []byte(values.Encode())
	a.header = map[string]string{"Content-Type": "application/x-www-form-urlencoded"}
	return a
}

func (v *tries) hello() attempt {
	return attempt{object: v.one("tutorial_01_hello", "tutorial_02_hello_with_logging", "tutorial_03_counter"), method: v.one("GET", "POST"), path: "/"}
}

func (v *tries) counter() attempt {
	a := attempt{object: "basics_counter", method: v.one("GET", "GET", "DELETE", "POST"), path: "/"}
	if a.method == "POST" {
		return withJSON(a, "value", v.one("5", "-7", "many"))
	}
	return a
}

func (v *tries) demo() attempt {
	switch v.chance.IntN(5) {
	case 0:
		return withForm(attempt{object: "basics_counter_demo", path: "/"}, "value", v.one("3", "x"))
	case 1:
		return withForm(attempt{object: "basics_counter_demo", path: "/reset"})
	case 2:
		return attempt{object: "basics_counter_image", method: "GET", path: v.one("/", "/hits.svg", "/site.css")}
	}
	return attempt{object: "basics_counter_demo", method: "GET", path: v.one("/", "/site.css")}
}

func (v *tries) calculator() attempt {
	return attempt{object: "tutorial_04_calculator", method: v.one("GET", "GET", "POST"), path: "/?a=1&b=" + v.one("2", "0", "x") + "&operation=" + v.one("add", "divide", "power")}
}

func (v *tries) users() attempt {
	user := v.one("ada", "bob", "cid")
	a := attempt{object: "tutorial_05_user_registry", method: v.one("GET", "POST", "POST", "PUT", "DELETE"), path: "/"}
	if a.method == "GET" {
		a.path += v.one("", "?user_id="+user)
		return a
	}
	return withJSON(a, "user_id", user, "email", user+v.one("@example.com", "@example.org", ""), "name", v.one("A", "B"))
}

func (v *tries) tasks() attempt {
	a := attempt{object: "tutorial_06_task_queue", method: v.one("GET", "POST", "POST", "PUT", "DELETE"), path: "/"}
	id, _ := strconv.Atoi(v.key(a.object, "task:")) // it is one
	switch a.method {
	case "GET":
		return a
	case "POST":
		return withJSON(a, "title", "Sweep", "priority", v.one("HIGH", "LOW", "NO"))
	}
	return withJSON(a, "task_id", id, "status", v.one("COMPLETED", "IN_PROGRESS"))
}

func (v *tries) profile() attempt {
	a := attempt{object: "basics_user_profile", method: v.one("GET", "POST", "PUT", "DELETE"), path: "/"}
	return withJSON(a, "username", v.one("ada", "bob", "?"), "email", "a@example.com", "bio", v.one("x", "y"))
}

func (v *tries) gallery() attempt {
	a := attempt{object: "basics_image_gallery", method: "GET", path: "/"}
	switch id := v.key(a.object, ""); v.chance.IntN(6) {
	case 0:
		return a
	case 1, 2:
		a.path = "/images/" + id
		a.header = map[string]string{"Range": v.one("bytes=0-4", "bytes=90-", "bytes=3-")}
		return a
	case 3:
		a.path = "/remove"
		return withForm(a, "id", id)
	}
	var body bytes.Buffer
	form := multipart.NewWriter(&body)
	_ = form.WriteField("title", v.one("Sea", "Wood", "")) // a buffer takes all
	part, _ := form.CreateFormFile("image", "a.gif")
	fmt.Fprintf(part, "%s%d", v.one("GIF89a", "GIF89a", "text"), v.chance.Int())
	_ = form.Close()
	a.method, a.body, a.header = "POST", body.Bytes(), map[string]string{"Content-Type": form.FormDataContentType()}
	return a
}

const annsPassword = "correct horse"

// account adds the author ann, who chooses a password and logs in.
func (v *tries) account() attempt {
	a := attempt{object: "advanced_blog", path: "/login/accounts"}
	link := v.known["link"]
	switch n := v.chance.IntN(6); {
	case link == "":
		return withForm(a, "action", v.one("add", "add", "link"), "name", "ann")
	case n == 0:
		return withForm(a, "action", v.one("role", "link", "add"), "name", v.one("ann", "bob"), "role", v.one("admin", "x"))
	case n <= 2:
		a.path = link
		return withForm(a, "password", v.one(annsPassword, "short"))
	}
	a.path = "/login"
	return withForm(a, "name", "ann", "password", v.one(annsPassword, annsPassword, "wrong horse"), "back", "/write")
}

func (v *tries) blog() (a attempt) {
	a = attempt{object: "advanced_blog", method: "GET", path: "/"}
	id, _ := strconv.Atoi(v.key(a.object, "post:"))
	post := fmt.Sprintf("/posts/%d", id)
	switch v.chance.IntN(5) {
	case 0:
		a.path = v.one("/", "/write", "/login", "/login/accounts", "/nowhere", post, post+"/edit")
	case 1:
		a = withForm(attempt{object: a.object, path: v.one("/logout", post+"/delete")})
	case 2:
		a = withForm(attempt{object: a.object, path: post + "/edit"}, "title", "Lake", "text", "Sweet.")
	default:
		a = withForm(attempt{object: a.object, path: "/write"}, "title", v.one("Sea", ""), "text", "Salt.")
	}
	if a.header == nil {
		a.header = map[string]string{}
	}
	a.header["Cookie"] = v.known["cookie of "+a.object]
	return a
}

func (v *tries) night() attempt {
	return attempt{object: "night", method: v.one("GET", "POST", "POST", "DELETE"), path: "/"}
}
