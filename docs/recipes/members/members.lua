-- scripts/members.lua
object.access = { GET = "public", POST = "public" } -- web.route checks that the user is logged in

local login = require "station.login"
local web = require "station.web"
local page = embed "page.html"
route("GET /site.css", embed "lib/site.css")

local NOTE = { text = { max = 3000, label = "Your note" } }

web.route("GET /{$}", { access = "user" }, function(_, call)
  local notes = state.list{ prefix = "note:", reverse = true, limit = 50 }
  return html.render(page, { name = call.account.name, notes = notes }), 200, "text/html"
end)

web.route("POST /{$}", { access = "user", input = NOTE }, function(note, call)
  local key = string.format("note:%08d", state.incr("notes"))
  state.set(key, { from = call.account.name, text = note.text })
  return nil, 303, { Location = "/" }
end)

function test_only_members_can_post()
  local note = { form = { text = "Tea at five" }, visitor = true }
  assert(test.request("POST /", note).status == 401)
  assert(state.get("notes") == nil)

  login.add("Ada", "correct horse")
  test.request("POST /login", { form = { name = "Ada", password = "correct horse" }, visitor = true })
  assert(test.request("POST /", note).status == 303)
  assert(test.request("GET /", { visitor = true }).body:find("Tea at five", 1, true))
end
