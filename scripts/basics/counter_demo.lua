-- A page that uses another object: open http://basics_counter_demo.localhost:8001 in a browser.
-- Each page view increments basics_counter, and the buttons set or reset that counter.
--
-- A page can only send requests to its own object, so the forms post to this object, which
-- calls basics_counter on the server.

object = {
  name = "counter demo",
  description = "A website that counts its visits in basics_counter",
  version = "1.0.0",
  author = "dbbasic",
}

local page = embed "page.html" -- html.render escapes every {{value}}
route("GET /site.css", embed "lib/site.css")

-- forward calls the counter and renders the page with either the count or an error message.
local function forward(method, request)
  local response, status = objects.call("basics_counter", method, request)
  if type(response) ~= "table" then response = { message = "The counter responded with status " .. status .. "." } end
  if response.status == "ok" then
    -- Redirect after a change, so that reloading the page does not submit the form again.
    if method ~= "GET" then return nil, 303, { Location = "/" } end
    return html.render(page, { count = tostring(response.count) }), 200, "text/html"
  end
  return html.render(page, { message = response.message or response.error }), 200, "text/html"
end

function GET() return forward("GET") end

function POST(request) return forward("POST", { value = request.value }) end

route("POST /reset", function() return forward("DELETE") end)

-- Tests cannot call other objects, so the page shows an error.
function test_reports_a_missing_counter()
  local body, status, kind = GET()
  assert(status == 200 and kind == "text/html" and body:find('role="alert">[^<]*basics_counter'))
  assert(POST({ value = "5" }):find('role="alert"', 1, true))
end

function test_escapes()
  local body = html.render(page, { count = "1", message = "<script>\"'&" })
  assert(body:find("&lt;script&gt;&#34;&#39;&amp;", 1, true) and not body:find("<script", 1, true))
  assert(body:find("Visits: 1", 1, true))
end
