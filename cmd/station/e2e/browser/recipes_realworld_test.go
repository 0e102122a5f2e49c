//go:build browser

package browser_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// realWorldFrontend logs in and posts an article. It shows the article's address, or the API's error.
const realWorldFrontend = `<!doctype html><title>Conduit</title>
<form><label>Password <input type="password"></label></form><output></output>
<script>
  async function post(path, body, headers) {
    headers = { "Content-Type": "application/json", ...headers }
    const response = await fetch("BACKEND/api" + path, { method: "POST", headers, body: JSON.stringify(body) })
    if (!response.ok) throw new Error(response.status + " " + await response.text())
    return response.json()
  }
  async function publish(password) {
    const { user } = await post("/users/login", { user: { email: "ada@example.com", password } })
    const draft = { title: "Green tea", description: "A guide", body: "Do not boil it.", tagList: ["tea"] }
    const { article } = await post("/articles", { article: draft }, { Authorization: "Token " + user.token })
    return article.author.username + " published " + article.slug
  }
  document.querySelector("form").onsubmit = async event => {
    event.preventDefault()
    document.querySelector("output").textContent = await publish(document.querySelector("input").value).catch(String)
  }
</script>`

// useRealWorld uses the RealWorld backend from a page on another origin.
func useRealWorld(v visitor, _, public string) {
	const user = `{"user": {"username": "ada", "email": "ada@example.com", "password": "correct horse"}}`
	status, response := stationtest.DeliverWebhook(v.t, public+"/api/users", "application/json", user, nil)
	if status != http.StatusCreated {
		v.t.Fatalf("registering: got %d %s, want 201", status, response)
	}
	frontend := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/html")
		_, _ = io.WriteString(w, strings.Replace(realWorldFrontend, "BACKEND", public, 1)) // the browser may have disconnected
	}))
	defer frontend.Close()

	v.open(frontend.URL)
	v.fill("Password", "wrong\r")
	v.waitForText(`401 {"errors":{"credentials":["invalid"]}}`)
	v.open(frontend.URL)
	v.fill("Password", "correct horse\r")
	v.waitForText("ada published green-tea-1")
}
