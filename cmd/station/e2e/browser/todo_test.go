//go:build browser

package browser_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

const todoRecipe = "docs/recipes/built-app"

// TestTodoApp follows the single-page app recipe from its source files to a deployed build.
func TestTodoApp(t *testing.T) {
	project := t.TempDir()
	stationtest.Shell(t, project, "", "station init --recipe built-app")
	local := stationtest.LaunchIn(t, project)
	web := filepath.Join(project, "web")
	installFrontend(t, web, local.URL)
	stationtest.Shell(t, web, local.URL, "npm run types")

	t.Run("OpenAPI", func(t *testing.T) { checkOpenAPI(t, web, local) })
	t.Run("type errors", func(t *testing.T) { checkTypeErrors(t, web) })
	t.Run("development", func(t *testing.T) { useTodoApp(newVisitor(t, completeChromium(t)), local, startVite(t, web)) })
	t.Run("deployed", func(t *testing.T) {
		server := launchSites(t, map[string]string{"other": "function GET() end"})
		for _, b := range stationtest.CodeBlocks(t, todoRecipe) {
			if b.Language == "sh" && strings.Contains(b.Text, "station deploy") { // the build also runs tsc
				stationtest.Shell(t, project, server.URL, "set -e\n"+withStation(b.Text, server.URL))
			}
		}
		useTodoApp(newVisitor(t, completeChromium(t)), server, stationtest.SiteURL("todo", server.PublicURL))
	})
}

// withStation replaces the default station address in text.
func withStation(text, url string) string {
	return strings.ReplaceAll(text, "http://127.0.0.1:8001", url)
}

// repositoryFile returns the contents of a file whose name is relative to the module's root.
func repositoryFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(stationtest.Root, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// installFrontend points the frontend in the folder web at a station, and installs its packages.
func installFrontend(t *testing.T, web, stationURL string) {
	t.Helper()
	for _, name := range []string{"package.json", "vite.config.ts"} {
		text := withStation(repositoryFile(t, todoRecipe+"/web/"+name), stationURL)
		if err := os.WriteFile(filepath.Join(web, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	var manifest struct{ Dependencies, DevDependencies map[string]string }
	if err := json.Unmarshal([]byte(repositoryFile(t, todoRecipe+"/web/package.json")), &manifest); err != nil {
		t.Fatal(err)
	}
	maps.Copy(manifest.Dependencies, manifest.DevDependencies)
	packages := []string{"@seriousme/openapi-schema-validator@2.11.0", "rollup@4.60.4", "esbuild@0.25.12"}
	for name, version := range manifest.Dependencies {
		packages = append(packages, name+"@"+version)
	}
	if err := os.Rename(filepath.Join(npmInstall(t, packages...), "node_modules"), filepath.Join(web, "node_modules")); err != nil {
		t.Fatal(err)
	}
}

// checkOpenAPI validates the recipe's OpenAPI document, and that of a script that uses more kinds of rules.
func checkOpenAPI(t *testing.T, web string, local *stationtest.Station) {
	other := launchSites(t, map[string]string{
		"api":        repositoryFile(t, "framework/luahost/testdata/web/api.lua"),
		"lib/client": repositoryFile(t, "framework/luahost/testdata/web/lib/client.lua"),
	})
	for _, url := range []string{local.URL + "/objects/todo/api/openapi.json", other.URL + "/objects/api/openapi.json"} {
		r := stationtest.Send(t, stationtest.LoopbackClient(), "GET", url, "", nil)
		if !strings.Contains(r.Body, `"openapi":"3.1.`) {
			t.Fatalf("%s: got %s, want an OpenAPI 3.1 document", url, r)
		}
		file := filepath.Join(t.TempDir(), "openapi.json")
		if err := stationtest.WriteNew(file, r.Body); err != nil {
			t.Fatal(err)
		}
		validator := exec.CommandContext(t.Context(), filepath.Join(web, "node_modules/.bin/validate-api"), file)
		if out, err := validator.CombinedOutput(); err != nil {
			t.Errorf("%s is invalid: %v\n%s", url, err, out)
		}
	}
	other.Shutdown()
}

// typeMistakes lists statements that compile if $ is replaced by right, but not if it is replaced by wrong.
var typeMistakes = []struct{ name, code, right, wrong string }{
	{"path", `api.GET("/api/$")`, "session", "sesion"},
	{"body-type", `api.POST("/api/todos", { body: { title: $ } })`, `"Tea"`, "7"},
	{"response-field", `(await api.GET("/api/session")).data?.$`, "name", "names"},
	{"live-path", `useLive("/api/$")`, "session", "sesion"},
	{"live-path-without-get", `useLive("/api/$")`, "session", "users"},
	{"live-missing-argument", `useLive("/api/lists/{list}"$)`, `, { path: { list: "all" } }`, ""},
	{"live-missing-parameter", `useLive("/api/lists/{list}", { path: { $ } })`, `list: "all"`, ""},
	{"live-parameter-type", `useLive("/api/lists/{list}", { path: { list: $ } })`, `"all"`, `"some"`},
	{"live-response-type", `const name: $ = useLive("/api/session").data!.name`, "string", "number"},
	{"live-response-field", `useLive("/api/lists/{list}", { path: { list: "all" } }).data?.[0].$`, "title", "titel"},
}

// checkTypeErrors compiles the app with a right and a wrong file for each mistake. Exactly the wrong files must have errors.
func checkTypeErrors(t *testing.T, web string) {
	folder := filepath.Join(web, "src", "mistakes")
	if err := os.Mkdir(folder, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, m := range typeMistakes {
		for suffix, text := range map[string]string{".right.ts": m.right, ".wrong.ts": m.wrong} {
			code := "import { api, useLive } from '../api';\n" + strings.Replace(m.code, "$", text, 1)
			if err := stationtest.WriteNew(filepath.Join(folder, m.name+suffix), code); err != nil {
				t.Fatal(err)
			}
		}
	}
	out := stationtest.Shell(t, web, "", "node_modules/.bin/tsc --pretty false; rm -r src/mistakes")
	for _, m := range typeMistakes {
		if !strings.Contains(out, "/"+m.name+".wrong.ts(2,") {
			t.Errorf("tsc accepts the mistake %s:\n%s", m.name, out)
		}
	}
	for _, line := range regexp.MustCompile(`.*error TS.*`).FindAllString(out, -1) {
		if !strings.Contains(line, ".wrong.ts(") {
			t.Errorf("tsc rejects correct code: %s", line)
		}
	}
}

// startVite starts the development server and returns the app's URL.
func startVite(t *testing.T, web string) string {
	t.Helper()
	// Vite reloads the page if it discovers a dependency late, so bundle them all before it starts.
	stationtest.Shell(t, web, "", "node_modules/.bin/vite optimize")
	address := stationtest.FreeAddress(t)
	_, port, _ := strings.Cut(address, ":")
	vite := exec.Command("node_modules/.bin/vite", "--port", port) // killing "npm run dev" would leave Vite running
	vite.Dir = web
	stationtest.RunProxy(t, vite)
	site := stationtest.SiteURL("todo", "http://"+address)
	testenv.Until(t, "Vite serves the app", func() bool {
		return stationtest.Get(t.Context(), stationtest.LoopbackClient(), site).Status == http.StatusOK
	})
	return site
}

// useTodoApp uses the app in two tabs. Its last step shuts down the station.
func useTodoApp(v visitor, s *stationtest.Station, site string) {
	v.open(site)
	v.waitForText("Open your list")
	v.press("Create an account")
	v.waitForText("Start your list")
	submitTodoLogin(v, "short")
	v.waitForText("at least 8 characters")
	v.checkAccessibility()
	submitTodoLogin(v, "correct horse")
	v.waitForText("There is nothing here.")

	second := v
	second.ctx = newTab(v.t, v.ctx, chromedp.Evaluate[chromedp.Void](`void open("about:blank", "", "noopener")`))
	second.open(site + "/open") // a deep link
	second.waitForText("There is nothing here.")
	do(v.t, second.ctx, chromedp.Evaluate[chromedp.Void]("void (window.neverReloaded = true)"))
	if _, err := chromedp.Call(v.ctx, page.BringToFront, cdp.Empty{}); err != nil {
		commandFailed(v.t, err)
	}

	v.fill("New item", " \r")
	v.waitForText("Title can't be blank.")
	v.checkAccessibility()
	for _, title := range []string{"Buy tea", "Call Bob", "Water the plants"} {
		v.fill("New item", title+"\r")
		v.waitForText(title)
		waitForCondition(v.t, v.ctx, "the form is cleared", `document.querySelector("form input").value == ""`)
	}
	waitForTodos(second, "Buy tea, Call Bob, Water the plants")
	v.fill("Buy tea", " ") // checks the box
	waitForTodos(second, "Call Bob, Water the plants")
	v.press("Delete Call Bob")
	waitForTodos(second, "Water the plants")
	waitForTodos(v, "Buy tea, Water the plants")
	v.checkAccessibility()

	v.press("Log out")
	second.waitForText("Open your list")
	waitForCondition(v.t, second.ctx, "the second tab has never reloaded", "window.neverReloaded === true")
	v.waitForText("Open your list")
	submitTodoLogin(v, "wrong horse")
	v.waitForText("Incorrect name or password.")
	submitTodoLogin(v, "correct horse")
	waitForTodos(v, "Buy tea, Water the plants")
	v.press("Done")
	waitForTodos(v, "Buy tea")

	s.Shutdown()
	v.waitForText("Reconnecting")
	v.press("Delete Buy tea")
	v.waitForText("Cannot reach the server.")
	v.checkAccessibility()
}

func submitTodoLogin(v visitor, password string) {
	v.t.Helper()
	v.fill("Name", "Ada")
	v.fill("Password", password+"\r")
}

// waitForTodos waits until the page lists exactly the given comma-separated titles.
func waitForTodos(v visitor, want string) {
	v.t.Helper()
	const titles = `[...document.querySelectorAll("li label")].map(label => label.textContent).join(", ")`
	waitForCondition(v.t, v.ctx, "the page lists "+want, fmt.Sprintf("%s == %q", titles, want))
}
