-- A hit counter: an image that shows how many times it has been viewed. Any site can embed it.
-- Open http://basics_counter_image.localhost:8001 for the HTML snippet.
--
-- SVG is a text format, so a script can generate the image from a template.

object = {
  name = "hit counter",
  description = "An embeddable image that counts its views",
  version = "1.0.0",
  author = "dbbasic",
  access = { GET = "public" }, -- requests from other sites are anonymous
}

local page, image = embed "page.html", embed "image.svg"
route("GET /site.css", embed "lib/site.css")

function GET(_, call)
  local address = (call.secure and "https://" or "http://") .. call.host
  return html.render(page, { address = address }), 200, "text/html"
end

local show = route("GET /hits.svg", function()
  local count = string.format("%06d", state.incr("count"))
  return html.render(image, { count = count, width = 24 + 9 * #(count .. " hits") }), 200, {
    ["Content-Type"] = "image/svg+xml; charset=utf-8",
    ["Cache-Control"] = "no-store", -- otherwise, views served from a cache would not be counted
  }
end)

function test_counts()
  for i = 1, 3 do
    local body, status, headers = show()
    assert(status == 200 and headers["Cache-Control"] == "no-store")
    assert(body:find(">00000" .. i .. " hits</text>", 1, true))
  end
end

function test_grows()
  state.set("count", 12345678)
  assert(show():find('width="141"', 1, true), "13 characters at 9 pixels each, plus 24 pixels of padding")
end
