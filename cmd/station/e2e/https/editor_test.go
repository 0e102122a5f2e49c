//go:build slow

package https_test

import (
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

const editorScript = teamScript + `
local admin, login = require "station.admin", require "station.login"
admin.collection("news", { fields = { "picture" }, rules = { picture = { format = "image" } } })
route("PUT /ann", function(_, call) login.add("ann", nil, "admin") login.enter(call, "ann") end)
route("PUT /token", function() return login.issue("ann") end)
route("GET /first", function() return state.list{ prefix = "news:" }[1].value.picture end)`

// TestEditorOnDomain uses a tenant's editor on the tenant's own domain, and checks that a picture follows its entry through repairs.
func TestEditorOnDomain(t *testing.T) {
	t.Parallel()
	names, work := startNameServer(t), stationtest.WorkDirWith(t, "team", editorScript)
	names.records.Store("acme.com", "ada.teams.example.com")
	if err := stationtest.WriteNew(filepath.Join(work, "station.hcl"), names.setting+publicListener); err != nil {
		t.Fatal(err)
	}
	s := stationtest.LaunchIn(t, work)
	run(s, "station create team:ada && station create team:bob")
	claim(s, "ada", "acme.com")
	awaitPage(t, s.PublicURL, "acme.com", "team:ada")
	send := func(method, host, path, body string, header map[string]string, want int) stationtest.Response {
		t.Helper()
		site := strings.Replace(s.PublicURL, "127.0.0.1", host, 1)
		r := stationtest.Send(t, stationtest.LoopbackClient(), method, site+path, body, header)
		if r.Status != want {
			t.Fatalf("%s %s%s: got %s, want %d", method, host, path, r, want)
		}
		return r
	}
	cookie, _, _ := strings.Cut(send("PUT", "acme.com", "/ann", "", nil, http.StatusNoContent).Header.Get("Set-Cookie"), ";")
	media, form := stationtest.FormWithFile("picture", "a.png", stationtest.GrayPNG(8, 8))
	ann := map[string]string{"Cookie": cookie, "Content-Type": media, "X-Request-Id": "upload"}
	send("POST", "bob.teams.example.com", "/admin/news/new", form, ann, http.StatusUnauthorized)
	list := send("POST", "acme.com", "/admin/news/new", form, ann, http.StatusSeeOther).Header.Get("Location")
	send("GET", "acme.com", list, "", ann, http.StatusOK)
	token := map[string]string{"Authorization": "Bearer " + send("PUT", "acme.com", "/token", "", nil, http.StatusOK).Body}
	for _, session := range []map[string]string{ann, token} {
		send("GET", "ACME.com", list, "", session, http.StatusOK)
		send("GET", "ada.teams.example.com", list, "", session, http.StatusUnauthorized)
	}
	ann["Origin"] = "http://evil.example"
	send("POST", "acme.com", "/admin/news/new", form, ann, http.StatusUnauthorized)

	picture := send("GET", "acme.com", "/first", "", nil, http.StatusOK).Body
	send("GET", "bob.teams.example.com", picture, "", nil, http.StatusNotFound)
	for _, step := range []struct {
		command, host string
		want          int
	}{
		{"station backup create team:ada --to ada.tar", "acme.com", http.StatusOK},
		{"station undo 'team:*' --request upload --prefix news: --yes", "acme.com", http.StatusNotFound},
		{"station restore team:ada --from ada.tar --yes", "ada.teams.example.com", http.StatusOK},
		{"station restore team:ada --from ada.tar --as team:ida --yes", "ida.teams.example.com", http.StatusOK},
		{"station rm team:ada --yes", "ada.teams.example.com", http.StatusNotFound},
	} {
		run(s, step.command)
		for range 3 { // until the response is cached
			send("GET", step.host, picture, "", nil, step.want)
		}
	}
}
