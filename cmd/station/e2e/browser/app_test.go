//go:build browser

package browser_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"mime/multipart"
	"net/http"
	"net/textproto"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
	"github.com/dbbasic/station/sdk/testenv"
)

// appSource is a typical Vite app. Each of its source files contains the build name.
var appSource = map[string]string{
	"index.html": `<!doctype html><html lang="en"><title>BUILD</title><h1></h1><p></p>
<script>addEventListener("error", e =>
  document.querySelector("h1").textContent = "failed: " + (e.message ?? e.target.outerHTML), true)</script>
<img src="/src/logo.svg" alt="Logo"><script type="module" src="/src/main.js"></script></html>`,
	"src/logo.svg": `<svg xmlns="http://www.w3.org/2000/svg" width="24" height="24">` +
		`<title>BUILD</title><circle cx="12" cy="12" r="9"/></svg>`,
	"src/style.css":  `h1 { --build: BUILD; color: navy }`,
	"src/words.json": `{ "welcome": "BUILD" }`,
	"src/empty.wasm": "\x00asm\x01\x00\x00\x00",
	"src/page.js":    `export const build = "BUILD"`,
	"src/main.js": `import "./style.css"
import { welcome } from "./words.json"
import wasm from "./empty.wasm?url"
const { build } = await import("./page.js")
await WebAssembly.instantiateStreaming(fetch(wasm))
await document.querySelector("img").decode()
const style = getComputedStyle(document.querySelector("h1")).getPropertyValue("--build").trim()
document.querySelector("p").textContent = location.pathname
document.querySelector("h1").textContent = [document.title, "BUILD", welcome, build, style].join(" ")`,
	"vite.config.mjs": `export default { build: { assetsInlineLimit: 0, sourcemap: true, target: "esnext" } }`,
}

// buildApp builds the app with Vite once per build name. It returns a folder that has one subfolder per build.
func buildApp(t *testing.T, builds ...string) string {
	t.Helper()
	folder := npmInstall(t, "vite@6.4.1", "rollup@4.60.4", "esbuild@0.25.12")
	for _, build := range builds {
		for name, text := range appSource {
			file := filepath.Join(folder, name)
			source := []byte(strings.ReplaceAll(text, "BUILD", build))
			if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, source, 0o600)); err != nil {
				t.Fatal(err)
			}
		}
		vite := exec.CommandContext(t.Context(), "node_modules/.bin/vite", "build", "--outDir", build)
		vite.Dir = folder
		if out, err := vite.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", vite, err, out)
		}
	}
	return folder
}

// TestBuiltApp serves an app with web.app while new builds are deployed. Every page that a visitor opens must work and must
// load all of its assets from the same build. A visitor's upload must not replace any of the app's files.
func TestBuiltApp(t *testing.T) {
	t.Parallel()
	ctx := browser(t)
	builds := buildApp(t, "one", "two")
	s := launchSites(t, map[string]string{"shop": `
local web = require "station.web"
object.access = "public"
route("GET /{path...}", web.app "app")
route("POST /upload", function(_, call)
  for _, upload in ipairs(call.uploads) do files.put(upload.name, upload) end
end)`})
	site := stationtest.SiteURL("shop", s.PublicURL)
	stationtest.Shell(t, builds, s.URL, "station files put shop one/ app/")
	openAppPage(t, ctx, site+"/", "one")
	checkAppFiles(t, site)

	var uploads atomic.Int64
	stopping, stop := context.WithCancel(t.Context())
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		for stopping.Err() == nil {
			n := uploads.Add(1)
			out, err := stationtest.RunCommands(t, s, builds, "station files put shop "+[]string{"one", "two"}[n%2]+" app --force")
			if err != nil && t.Context().Err() == nil {
				t.Errorf("upload %d: %v %s", n, err, out)
			}
		}
	}()
	t.Cleanup(func() { <-stopped })
	seen := map[string]int{}
	for i := 0; i < 30 || uploads.Load() < 10 || len(seen) < 2; i++ {
		seen[openAppPage(t, ctx, fmt.Sprintf("%s/orders/%d", site, i), "one", "two")]++
	}
	stop()
	<-stopped
	t.Logf("pages opened during %d uploads, by build: %v", uploads.Load(), seen)

	uploadToApp(t, s, site)
	s.Shutdown()
}

// openAppPage opens a page of the app, checks that it comes from one of builds, and returns that build.
func openAppPage(t *testing.T, ctx context.Context, address string, builds ...string) (build string) {
	t.Helper()
	do(t, ctx, navigate(address))
	var heading string
	testenv.Until(t, address+" shows its heading", func() bool {
		var err error
		heading, err = chromedp.Run(ctx, chromedp.Evaluate[string]("document.querySelector('h1').textContent"))
		return err == nil && heading != ""
	})
	i := slices.IndexFunc(builds, func(b string) bool { return heading == strings.TrimSpace(strings.Repeat(b+" ", 5)) })
	if i < 0 {
		t.Fatalf("%s shows %q, want five parts from one of the builds %v", address, heading, builds)
	}
	path, err := chromedp.Run(ctx, chromedp.Evaluate[string]("location.origin + document.querySelector('p').textContent"))
	if err != nil || path != address {
		t.Errorf("%s reports its address as %s, %v", address, path, err)
	}
	return builds[i]
}

// checkAppFiles checks the status and caching headers of the app's files.
func checkAppFiles(t *testing.T, site string) {
	t.Helper()
	c := stationtest.LoopbackClient()
	page := stationtest.Send(t, c, "GET", site+"/cart", "", map[string]string{"Accept": "text/html"})
	tag := page.Header.Get("ETag")
	r := stationtest.Send(t, c, "GET", site+"/", "", map[string]string{"If-None-Match": tag})
	if tag == "" || r.Status != http.StatusNotModified || r.Header.Get("Cache-Control") != "private, no-cache" {
		t.Errorf("conditional GET of the page: got %s %v, want 304 with no-cache", r, r.Header)
	}
	_, script, _ := strings.Cut(page.Body, `src="/assets/`)
	script, _, _ = strings.Cut(script, `"`)
	for path, media := range map[string]string{
		"/assets/" + script:          "text/javascript; charset=utf-8",
		"/assets/" + script + ".map": "application/json",
	} {
		r := stationtest.Send(t, c, "GET", site+path, "", nil)
		immutable := strings.Contains(r.Header.Get("Cache-Control"), "immutable")
		if r.Status != http.StatusOK || r.Header.Get("Content-Type") != media || !immutable {
			t.Errorf("%s: %d %v", path, r.Status, r.Header)
		}
	}
	for _, path := range []string{"/none.js", "/assets/none", "/assets/", "/assets/..%2Findex.html", "/..%2Fshop.lua"} {
		if r := stationtest.Send(t, c, "GET", site+path, "", nil); r.Status != http.StatusNotFound {
			t.Errorf("%s: %s", path, r)
		}
	}
}

// uploadToApp uploads files as a visitor who tries to overwrite the app's page.
func uploadToApp(t *testing.T, s *stationtest.Station, site string) {
	t.Helper()
	before := appFiles(t, s)
	for _, name := range []string{
		`filename="app/index.html"`, `filename="../app/index.html"`, `filename="/app/index.html"`, `filename="..\\app\\index.html"`,
		`filename=..\app\index.html`, `filename="app\index.html"`, `filename="./app//index.html"`, `filename="app%2Findex.html"`,
		`filename*=utf-8''app%2Findex.html`, `filename*=utf-8''app%5Cindex.html`,
	} {
		var body bytes.Buffer
		form := multipart.NewWriter(&body)
		part, err := form.CreatePart(textproto.MIMEHeader{"Content-Disposition": {"form-data; name=f; " + name}})
		if err == nil {
			_, err = part.Write([]byte("<script>alert(1)</script>"))
		}
		if err := errors.Join(err, form.Close()); err != nil {
			t.Fatal(err)
		}
		header := map[string]string{"Content-Type": form.FormDataContentType()}
		r := stationtest.Send(t, stationtest.LoopbackClient(), "POST", site+"/upload", body.String(), header)
		if r.Status != http.StatusNoContent {
			t.Errorf("upload with %s: got %s, want 204", name, r)
		}
	}
	if after := appFiles(t, s); !maps.Equal(before, after) || len(after) < 10 {
		t.Errorf("a visitor changed the app from %v to %v", before, after)
	}
}

// appFiles returns the hashes of the app's files.
func appFiles(t *testing.T, s *stationtest.Station) map[string]string {
	t.Helper()
	all := map[string]string{}
	for line := range strings.Lines(stationtest.Shell(t, ".", s.URL, "station files ls shop app/ -o tsv")) {
		cells := strings.Split(strings.TrimSpace(line), "\t")
		all[cells[0]] = cells[len(cells)-1]
	}
	return all
}
