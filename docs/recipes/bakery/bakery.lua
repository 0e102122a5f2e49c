-- scripts/bakery.lua
object.access = { GET = "public", POST = "public" } -- the editor checks the login
object.error_page = embed "lib/error.html"
route("GET /site.css", embed "lib/site.css")

local admin = require "station.admin"
admin.title = "Ann's Bakery"
admin.collection("news", {
  fields = { "title", "date", "text", "picture", "tags", "published" },
  rules = {
    title = { max = 120 },
    date = { type = "date" },
    text = { format = "markdown", max = 8000 },
    picture = { format = "image", optional = true },
    tags = { type = "list", each = { max = 30 }, max = 5 },
    published = { type = "boolean", default = true, help = "Turn this off to keep a draft." },
  },
  columns = { "date", "published" }, sort = "date", reverse = true,
  picture = { width = 1200, height = 675, fit = "cover" },
})

local news = route("GET /news", function()
  local rows = state.find{ prefix = "news:", where = { "published", "=", true }, sort = "date", reverse = true, limit = 20 }
  for _, row in ipairs(rows) do row.html = html.markdown(row.value.text) end
  return html.render(embed "news.html", { rows = rows }), 200, "text/html"
end)

function GET() return html.render(embed "page.html", { news = news() }), 200, "text/html" end

function test_only_the_owner_publishes()
  local entry = { form = { title = "Rye", date = "2026-12-01", text = "**New**", published = "on" }, visitor = true }
  assert(test.request("POST /admin/news/new", entry).status == 401)
  require("station.login").add("ann", "correct horse", "admin")
  test.request("POST /login", { form = { name = "ann", password = "correct horse" }, visitor = true })
  assert(test.request("POST /admin/news/new", entry).status == 303)
  assert(test.request("GET /", { visitor = true }).body:find("<strong>New"))
end
