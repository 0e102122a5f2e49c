//go:build browser

package browser_test

import (
	"strings"
	"testing"

	"github.com/dbbasic/station/cmd/station/e2e/stationtest"
)

// TestWatch runs the reference's example, and checks when watch reconnects, backs off, gives up and uses an event stream.
func TestWatch(t *testing.T) {
	t.Parallel()
	ctx := browser(t)
	blocks := stationtest.CodeBlocks(t, "docs/reference/lua/live-queries.md")
	s := stationtest.StartWithScripts(t, "score", blocks[0].Text+`
route("GET /views", function() return state.incr("views") end)
route("GET /secret", function()
  return state.get("goals") and fail(403, "banned", "No.") or "secret", 200, { ["Cache-Control"] = "max-age=3600" }
end)
route("GET /example", function() return [[`+blocks[1].Text+`]], 200, "text/html" end)
route("GET /page", function() return [[<script type="module">
  import { watch } from "/_station/events.js"
  const wait = setTimeout
  Math.random = () => 1
  Object.assign(window, { seen: [], delays: [] })
  window.setTimeout = (f, ms) => wait(f, ms < 60000 && delays.push(ms) ? 50 : ms)
  // watch must not mistake a response in the browser's cache for the refusal.
  if (location.search == "?/secret") await (await fetch("/secret")).text()
  if (location.hash == "#blocked") window.WebSocket = class extends WebSocket { constructor() { super("/missing") } }
  watch(location.search.slice(1), result => seen.push(result), { refused: response => seen.push(response.status) })
</script>]], 200, "text/html" end)`)
	site := stationtest.SiteURL("score", s.URL)
	do(t, ctx, navigate(site+"/page?/secret"))
	waitForCondition(t, ctx, "the result is shown", `window.seen?.join() == "secret"`)
	s.Fetch("POST", "/objects/score", nil, 204)
	waitForCondition(t, ctx, "the page is refused", `seen.join() == "secret,403"`)

	do(t, ctx, navigate(site+"/example"))
	waitForCondition(t, ctx, "the score is shown", `document.body.innerText == "1"`)
	s.Fetch("POST", "/objects/score", nil, 204)
	waitForCondition(t, ctx, "the score is updated", `document.body.innerText == "2"`)

	do(t, ctx, navigate(site+"/page?/"))
	waitForCondition(t, ctx, "the result is shown", `window.seen?.length == 1`)
	for _, goals := range []string{"3", "4"} {
		s.Fetch("PUT", "/api/objects/score/state?key=goals", strings.NewReader(goals), 200)
		waitForCondition(t, ctx, "the page reconnects promptly", `delays.at(-1) == 1000 && seen.at(-1).goals == `+goals)
	}

	do(t, ctx, navigate(site+"/page?/views"))
	waitForCondition(t, ctx, "the page backs off", `window.delays?.join().startsWith("1000,2000,4000") && seen.join().startsWith("1,2,3")`)

	do(t, ctx, navigate(site+"/page?/#blocked"))
	waitForCondition(t, ctx, "the result is shown without a WebSocket", `window.seen?.[0]?.goals == 4`)
	s.Fetch("POST", "/objects/score", nil, 204)
	waitForCondition(t, ctx, "the result is updated without a WebSocket", `seen.at(-1).goals == 5`)
	s.Shutdown()
}
